/** Chooses the language of a viewer's page. */
import { CHINESE } from './chinese';
import { preferredLanguage, translatePage } from './language';

/** Applies the preferred language. `own` has the Chinese texts that only this page needs. */
export function chooseLanguage(own: Readonly<Record<string, string>> = {}): 'en' | 'zh' {
  const language = preferredLanguage();
  if (language === 'zh') translatePage('zh-Hans', { ...CHINESE, ...own });
  return language;
}
