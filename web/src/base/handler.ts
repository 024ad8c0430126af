/** Calls into the application. Uses no global that mini programs lack. */

/** Runs a handler of the application. Its exception is reported like an uncaught one and never reaches the caller. */
export function callHandler(handler: () => void): void {
  try {
    handler();
  } catch (error) {
    if (typeof reportError === 'function') reportError(error);
    else console.error(error);
  }
}
