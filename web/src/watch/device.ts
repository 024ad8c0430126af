/** Fits the player page to the viewer's device: its language, and the part of the screen that a keyboard leaves. */
import { byId } from '../page/element';
import { translatePage } from '../page/language';
import { store, stored } from '../page/storage';
import { CHINESE } from './chinese';

/** Below this height, in pixels, only video and message box have room. */
const SHORT_PX = 300;

/** The language is that of `?lang=`, of the settings, or of the browser. */
export function chooseLanguage(): void {
  const address = new URL(location.href);
  const isChinese = (address.searchParams.get('lang') ?? (stored('language') || navigator.language)).startsWith('zh');
  if (isChinese) translatePage('zh-Hans', CHINESE);
  const choice = byId('language', HTMLSelectElement);
  choice.value = isChinese ? 'zh' : 'en';
  choice.addEventListener('change', () => {
    store('language', choice.value);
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
