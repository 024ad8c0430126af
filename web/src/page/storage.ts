/** Settings that a browser keeps. Without storage they last until the page is left. */

/** `sessionStorage` keeps a setting for this tab alone. */
type Area = 'localStorage' | 'sessionStorage';

/** The value of a setting; empty if there is none. */
export function stored(name: string, area: Area = 'localStorage'): string {
  try {
    return globalThis[area].getItem(`tidewater-${name}`) ?? '';
  } catch {
    return '';
  }
}

export function store(name: string, value: string, area: Area = 'localStorage'): void {
  try {
    globalThis[area].setItem(`tidewater-${name}`, value);
  } catch {
    // Private windows and embedded frames may have no storage.
  }
}
