// @vitest-environment jsdom
import { afterEach, expect, test, vi } from 'vitest';
import { Stage } from './stage';

afterEach(() => vi.useRealTimers());

test('the controls stay through a long stall, and leave after it', () => {
  vi.useFakeTimers();
  const frame = document.createElement('div');
  let isStalled = true;
  new Stage(frame, document.createElement('video'), () => isStalled, () => undefined);
  vi.advanceTimersByTime(10_000);
  expect(frame.className).toBe('');
  isStalled = false;
  vi.advanceTimersByTime(3_000);
  expect(frame.className).toBe('idle');
});
