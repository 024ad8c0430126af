/**
 * The language of a page. Texts are written in English and looked up sentence by sentence, with `#` for a number.
 * A sentence without a translation stays as it is.
 */
import { store, stored } from './storage';

let dictionary: ReadonlyMap<string, string> = new Map();

const NUMBER = /\d+(?:[.,]\d+)*/;

/** The language of `?lang=`, which lasts for the tab, else that of the settings, else the browser's. */
export function preferredLanguage(): 'en' | 'zh' {
  const requested = new URLSearchParams(location.search).get('lang') ?? stored('language', 'sessionStorage');
  store('language', requested, 'sessionStorage');
  return (requested || stored('language') || navigator.language).startsWith('zh') ? 'zh' : 'en';
}

/** A text in the page's language. */
export function t(english: string): string {
  return english.replace(/\S.*?(?:\.(?= )|(?=\s*$))/g, (sentence) => {
    const translated = dictionary.get(sentence.replace(NUMBER, '#'));
    return translated?.replace('#', NUMBER.exec(sentence)?.[0] ?? '') ?? sentence;
  });
}

/** The locale for dates and numbers: the browser's, unless the page is in another language. */
export function locale(): string {
  const { lang } = document.documentElement;
  return navigator.language.startsWith(lang.slice(0, 2)) ? navigator.language : lang;
}

/** Translates the page's markup, and all later texts. To be called before anything of a user is on the page. */
export function translatePage(language: string, texts: Readonly<Record<string, string>>): void {
  dictionary = new Map(Object.entries(texts));
  document.documentElement.lang = language;
  document.title = t(document.title);
  for (const element of document.body.querySelectorAll('*')) {
    for (const node of element.childNodes) if (node instanceof Text) node.data = t(node.data);
    for (const name of ['aria-label', 'title', 'placeholder']) {
      const text = element.getAttribute(name);
      if (text !== null) element.setAttribute(name, t(text));
    }
  }
}
