/**
 * Union members by the release that added them. A program with an exhaustive `switch` or `Record` compiles only against
 * the members that it knows, so it can name its release (client/README.md).
 */

declare global {
  /** Programs for release 0.1 add `release: '0.1'`. */
  interface TidewaterCompat {}
}

/** `T`, except for programs of release 0.1. */
export type Since02<T> = TidewaterCompat extends { release: '0.1' } ? never : T;
