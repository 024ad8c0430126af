import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { daysOf, parseDay } from './days';

beforeEach(() => void vi.stubEnv('TZ', 'Europe/Berlin'));
afterEach(() => void vi.unstubAllEnvs());

test('a date input names a local day', () => {
  expect(parseDay('2026-03-01')).toEqual({ fromMs: Date.parse('2026-02-28T23:00Z'), toMs: Date.parse('2026-03-01T23:00Z') });
  expect(['', '0002-03-01'].map(parseDay)).toEqual([null, null]);
});

test('the days of a span follow daylight saving time', () => {
  const days = daysOf(Date.parse('2026-03-28T12:00+01:00'), Date.parse('2026-03-31T00:00+02:00'));
  expect(days.map(({ fromMs, toMs }) => (toMs - fromMs) / 3_600_000)).toEqual([24, 23, 24]);
});
