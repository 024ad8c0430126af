/** Calendar days in the viewer's time zone, as spans of Unix milliseconds. Pure. */

export interface Day {
  readonly fromMs: number;
  readonly toMs: number;
}

/** The day that a date input names, as `2026-03-01`; null if it is empty. */
export function parseDay(text: string): Day | null {
  const startMs = new Date(`${text}T00:00`).getTime();
  // Also while a year is being typed, which begins as 0002.
  return startMs >= 0 ? dayOf(startMs) : null;
}

/** The days that a span touches, in order. */
export function daysOf(startMs: number, endMs: number): Day[] {
  const days = [];
  for (let day = dayOf(startMs); day.fromMs < endMs; day = dayOf(day.toMs)) days.push(day);
  return days;
}

/** A day has 23 or 25 hours when daylight saving time changes. */
function dayOf(timeMs: number): Day {
  const time = new Date(timeMs);
  const midnight = (days: number): number => new Date(time.getFullYear(), time.getMonth(), time.getDate() + days).getTime();
  return { fromMs: midnight(0), toMs: midnight(1) };
}
