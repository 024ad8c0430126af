/** The messages between the custom element and the watch page in its frame, besides those that renew tokens. */

/** What the embedding page can do for the viewer. */
export type Handler = 'order' | 'buy';

export type FromFrame =
  | { readonly type: 'tidewater:ready' }
  | { readonly type: 'tidewater:call'; readonly id: number; readonly handler: Handler; readonly argument: unknown };

export type ToFrame =
  | { readonly type: 'tidewater:handlers'; readonly handlers: readonly Handler[] }
  | { readonly type: 'tidewater:result'; readonly id: number; readonly value?: unknown; readonly error?: string };
