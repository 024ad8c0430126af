/** Chooses the language of a viewer's page. Apart from `language.ts`, so that the console does not load the dictionary. */
import { CHINESE } from './chinese';
import { translatePage } from './language';
import { store, stored } from './storage';

/** Applies the language of `?lang=`, which lasts for the tab, else that of the settings, else the browser's. */
export function chooseLanguage(): 'en' | 'zh' {
  const requested = new URLSearchParams(location.search).get('lang') ?? stored('language', 'sessionStorage');
  store('language', requested, 'sessionStorage');
  if (!(requested || stored('language') || navigator.language).startsWith('zh')) return 'en';
  translatePage('zh-Hans', CHINESE);
  return 'zh';
}
