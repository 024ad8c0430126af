import { expect, test } from 'vitest';

import { outlookOf, reasonOf, waitOf, type Pause } from './pause';

const lost: Pause = { until: 10_000, code: 1006, way: 'socket', isOffline: false };

test('each pause says why and for how long', () => {
  for (const [pause, words] of [
    [lost, 'The chat connection was lost. Next try in 8 s.'],
    [{ ...lost, until: 2_000 }, 'The chat connection was lost. Connecting…'],
    [{ ...lost, way: 'http' }, 'The chat connection does not get through. Trying another way. Next try in 8 s.'],
    [{ ...lost, until: null, code: 4003, isGuest: true }, 'This chat admits no guests. Open it with a token. '],
    [{ ...lost, isOffline: true }, 'You are offline. What you write is sent when you are back.'],
    [{ ...lost, code: 4012, way: 'http' }, 'The server is restarting. Next try in 8 s.'],
  ] as const) {
    expect(`${reasonOf(pause)} ${outlookOf(pause, 2_000)}`).toBe(words);
  }
});

test('a refusal says how long it lasts', () => {
  const waits = [undefined, 900, 4_200, 600_000].map((retryMs) => waitOf(retryMs));
  expect(waits).toEqual(['', '', ' Try again in 5 s.', ' Try again in 10 minutes.']);
});

test('every close code has words', () => {
  const general = reasonOf(lost);
  for (const code of [4001, 4002, 4003, 4005, 4014]) {
    const final = { ...lost, until: null, code };
    expect(reasonOf(final)).not.toBe(reasonOf({ ...final, code: 0 }));
    expect(outlookOf(final, 0)).toBe('');
  }
  for (const code of [4003, 4004, 4008, 4010, 4012, 4013]) expect(reasonOf({ ...lost, code })).not.toBe(general);
});
