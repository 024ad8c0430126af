/** Fits the player page to the viewer's device: its language, and the part of the screen that a keyboard leaves. */
import { byId } from '../page/element';
import { store } from '../page/storage';

/** Below this height, in pixels, only video and message box have room. */
const SHORT_PX = 300;

/** Lets the viewer change the language in the settings. */
export function offerLanguages(current: string): void {
  const choice = byId('language', HTMLSelectElement);
  choice.value = current;
  choice.addEventListener('change', () => {
    store('language', choice.value);
    const address = new URL(location.href);
    address.searchParams.set('lang', choice.value);
    location.replace(address);
  });
}

/** Safari lays its keyboard over the page and scrolls it; only the visual viewport says what is left. */
export function followViewport(): void {
  const [view, root] = [window.visualViewport, document.documentElement];
  if (!view) return;
  const fit = (): void => {
    // A zoomed page keeps its layout.
    if (view.scale > 1.01) return;
    root.style.setProperty('--view-height', `${view.height}px`);
    root.style.setProperty('--view-top', `${view.offsetTop}px`);
    root.classList.toggle('short', view.height < SHORT_PX);
  };
  view.addEventListener('resize', fit);
  view.addEventListener('scroll', fit);
  fit();
}
