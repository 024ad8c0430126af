// @vitest-environment jsdom
/** The Chinese dictionary against the pages' own markup, and the choice of language. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, expect, test } from 'vitest';
import { explain } from '../recording/api';
import { CHINESE as REPLAY } from '../recording/chinese';
import { CHINESE as ROOMS } from '../rooms/chinese';
import { CHINESE as STUDIO } from '../studio/chinese';
import { chooseLanguage } from './choose-language';
import { t } from './language';
import { store } from './storage';

/** Names and examples, which read the same in every language. */
const NAMES = /Tidewater|LL-HLS|RTMP|MP4|English|live\/name|\bmine\b/g;

function visit(query: string, own = {}): string {
  history.replaceState(null, '', `/${query}`);
  return chooseLanguage(own);
}

beforeEach(() => {
  localStorage.clear();
  sessionStorage.clear();
});

test.each([['watch', {}], ['replay', REPLAY], ['index', ROOMS], ['studio', STUDIO]])('%s.html has no English left in Chinese', (name, own) => {
  document.documentElement.innerHTML = readFileSync(join(import.meta.dirname, `../../${name}.html`), 'utf8');
  for (const element of document.querySelectorAll('noscript')) element.remove();
  visit('?lang=zh', own);
  const labels = [...document.body.querySelectorAll('*')].flatMap((element) => ['aria-label', 'title', 'placeholder'].map((label) => element.getAttribute(label)));
  expect([document.body.textContent, ...labels].join(' ').replace(NAMES, '').match(/[a-z]{3,}/gi)).toBeNull();
});

test('failures of a recording are translated', () => {
  visit('?lang=zh', REPLAY);
  for (const status of [401, 404, 503]) expect(t(explain(status))).not.toMatch(/[a-z]/i);
});

test('the language of a link lasts for the tab and overrides the setting', () => {
  expect(visit('')).toBe('en');
  store('language', 'zh');
  expect(['', '?lang=en', '', '?lang=zh', ''].map((query) => visit(query))).toEqual(['zh', 'en', 'en', 'zh', 'zh']);
});
