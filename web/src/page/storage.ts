/** Settings that a browser keeps. Without storage they last until the page is left. */

/** The value of a setting; empty if there is none. */
export function stored(name: string): string {
  try {
    return localStorage.getItem(`tidewater-${name}`) ?? '';
  } catch {
    return '';
  }
}

export function store(name: string, value: string): void {
  try {
    localStorage.setItem(`tidewater-${name}`, value);
  } catch {
    // Private windows and embedded frames may have no storage.
  }
}
