/**
 * `<tidewater-room>`: a room's player, chat and cards in one tag. Importing `tidewater-client/element` defines it.
 *
 * It shows the edge's watch page in a frame, so it needs no player library and always matches the server. The
 * application supplies tokens and takes payments through the element's handlers.
 */
import { claimsOf } from '../base/claims';
import { REQUEST, RESPONSE } from '../page/token-sources';
import type { Card } from '../show/cards';
import type { FromFrame, Handler, ToFrame } from './messages';

export type { Card };

export interface Handlers {
  /** Returns a token for the room, or null if the viewer gets none. Called when there is none, and before it expires. */
  readonly renew?: () => Promise<string | null> | string | null;
  /** Takes the payment for a gift, and returns its signed order, or null if the viewer has cancelled. */
  readonly order?: (wanted: { readonly gift: string; readonly count: number }) => Promise<string | null> | string | null;
  /** Sells the product of a card that has no link. */
  readonly buy?: (card: Card) => unknown;
}

const TAG = 'tidewater-room';
const STYLE = ':host{display:block;height:min(100dvh,44rem)}:host([hidden]){display:none}iframe{display:block;width:100%;height:100%;border:0}';

/** A server that renders the application imports this module without a DOM. */
const Base = typeof HTMLElement === 'undefined' ? (class {} as typeof HTMLElement) : HTMLElement;

/** Takes the attributes `edge`, `room`, and optionally `token`, `protocol`, `lang` and `title`. */
export class TidewaterRoom extends Base {
  static readonly observedAttributes = ['edge', 'room', 'token', 'protocol', 'lang', 'title'];

  private frame: HTMLIFrameElement | null = null;
  private given: Handlers = {};
  private isDue = false;
  private readonly listener = (event: MessageEvent): void => void this.receive(event);

  /** The message of an error that `order` or `buy` throws is shown to the viewer. */
  get handlers(): Handlers {
    return this.given;
  }

  set handlers(handlers: Handlers) {
    this.given = handlers;
    this.announce();
  }

  connectedCallback(): void {
    // A value that was assigned before the element was defined hides the setter.
    const early = Object.getOwnPropertyDescriptor(this, 'handlers');
    if (early !== undefined && Reflect.deleteProperty(this, 'handlers')) this.handlers = early.value as Handlers;
    if (this.shadowRoot === null) addStyle(this.attachShadow({ mode: 'open' }));
    window.addEventListener('message', this.listener);
    this.loadSoon();
  }

  disconnectedCallback(): void {
    window.removeEventListener('message', this.listener);
    this.unload();
  }

  attributeChangedCallback(name: string, before: string | null, value: string | null): void {
    if (before === value) return;
    if (name === 'title') this.frame?.setAttribute(name, value ?? '');
    // A newer token of the same user does not interrupt playback.
    else if (name === 'token' && value && userOf(value) === userOf(before) && this.frame !== null) this.post({ type: RESPONSE, token: value });
    else this.loadSoon();
  }

  /** Attributes and handlers that are set together cause one load. */
  private loadSoon(): void {
    this.unload();
    if (this.isDue) return;
    this.isDue = true;
    queueMicrotask(() => {
      this.isDue = false;
      if (this.isConnected) this.load();
    });
  }

  private load(): void {
    const [edge, room] = [this.getAttribute('edge'), this.getAttribute('room')];
    if (!edge || !room) return;
    const url = new URL(`${edge.replace(/\/$/, '')}/watch/${room.split('/').map(encodeURIComponent).join('/')}?embed`, location.href);
    if (!/^https?:$/.test(url.protocol)) throw new Error(`<${TAG}>: edge must be an HTTP(S) URL, not ${edge}`);
    const lang = this.closest('[lang]')?.getAttribute('lang');
    for (const [name, value] of [['protocol', this.getAttribute('protocol')], ['lang', lang]] as const) if (value) url.searchParams.set(name, value);
    url.hash = new URLSearchParams({ embedder: location.origin, token: this.getAttribute('token') ?? '' }).toString();
    const allow = 'autoplay; fullscreen; picture-in-picture; clipboard-write';
    this.frame = Object.assign(document.createElement('iframe'), { title: this.title || room, allow, src: url.href });
    this.shadowRoot?.append(this.frame);
  }

  private unload(): void {
    this.frame?.remove();
    this.frame = null;
  }

  private async receive({ source, origin, data }: MessageEvent<FromFrame | { type: typeof REQUEST } | null>): Promise<void> {
    const { frame } = this;
    if (frame === null || source !== frame.contentWindow || origin !== new URL(frame.src).origin) return;
    if (data?.type === 'tidewater:ready') {
      this.announce();
    } else if (data?.type === REQUEST) {
      // If this throws, the page asks again.
      const token = this.given.renew === undefined ? this.getAttribute('token') || null : await this.given.renew();
      if (frame === this.frame) this.post({ type: RESPONSE, token });
    } else if (data?.type === 'tidewater:call') {
      const result = await this.call(data.handler, data.argument);
      if (frame === this.frame) this.post({ type: 'tidewater:result', id: data.id, ...result });
    }
  }

  private async call(handler: Handler, argument: unknown): Promise<{ value?: unknown; error?: string }> {
    try {
      const value = await this.given[handler === 'order' ? 'order' : 'buy']?.(argument as never);
      return handler === 'order' ? { value } : {};
    } catch (error) {
      return { error: error instanceof Error ? error.message : '' };
    }
  }

  private announce(): void {
    this.post({ type: 'tidewater:handlers', handlers: (['order', 'buy'] as const).filter((name) => this.given[name] !== undefined) });
  }

  private post(message: ToFrame | { type: typeof RESPONSE; token: string | null }): void {
    this.frame?.contentWindow?.postMessage({ ...message, room: this.getAttribute('room') }, new URL(this.frame.src).origin);
  }
}

/** A strict content security policy allows only the first way, and Safari before 16.4 has only the second. */
function addStyle(root: ShadowRoot): void {
  try {
    const sheet = new CSSStyleSheet();
    sheet.replaceSync(STYLE);
    root.adoptedStyleSheets = [sheet];
  } catch {
    root.append(Object.assign(document.createElement('style'), { textContent: STYLE }));
  }
}

function userOf(token: string | null): unknown {
  return token ? (claimsOf(token)['sub'] ?? '') : null;
}

declare global {
  interface HTMLElementTagNameMap {
    'tidewater-room': TidewaterRoom;
  }
}

if (typeof customElements !== 'undefined' && customElements.get(TAG) === undefined) customElements.define(TAG, TidewaterRoom);
