import { afterEach, expect, test, vi } from 'vitest';
import { Absence, MAX_ABSENCE_MS } from './absence';

afterEach(() => vi.useRealTimers());

test('the publisher is away from a gap until its return, or until the gap expires', () => {
  vi.useFakeTimers();
  const states: boolean[] = [];
  const absence: Absence = new Absence(() => states.push(absence.isAway));
  absence.follow([{ t: 'stream', s: 'gap' }, { t: 'chat' }]);
  absence.follow([{ t: 'chat' }]);
  absence.follow([{ t: 'stream', s: 'gap' }, { t: 'stream', s: 'live' }]);
  absence.follow([{ t: 'stream', s: 'gap' }]);
  vi.advanceTimersByTime(MAX_ABSENCE_MS);
  expect(states).toEqual([true, false, true, false]);
});
