import { decodeCmcd, validateCmcdEvents } from '@svta/cml-cmcd';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { LivePlayerQoe, type QoeRequest } from './live-player';
import { QoeReporter } from './reporter';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

function started(statuses: number[] = []): { reporter: QoeReporter; bodies: string[] } {
  const bodies: string[] = [];
  const send = (body: string): Promise<number> => Promise.resolve(statuses[bodies.push(body) - 1] ?? 204);
  const reporter = new QoeReporter({ send, now: () => Date.now(), latencyMs: () => 612.4 });
  reporter.start('llhls');
  return { reporter, bodies };
}

test('a session is valid CMCD that has each figure once', () => {
  const { reporter, bodies } = started();
  for (const [ms, state] of [[100, 'stalled'], [700, 'playing'], [1000, 'stalled'], [50, 'playing'], [950, 'stalled'], [2000, 'playing'], [31_000, 'stalled'], [900, 'quit']] as const) {
    vi.advanceTimersByTime(ms);
    reporter.enter(state);
  }
  expect(validateCmcdEvents(bodies.join('\n')).issues).toEqual([]);
  const figures = bodies.map((body) => decodeCmcd(body)).map((record) => [record.msd, record['org.tidewater-played'], record.bsd, record.ltc]);
  expect(figures).toEqual([[800, '0', undefined, undefined], [undefined, '28000', [2000], 612], [undefined, '5000', [900], undefined]]);
  expect(vi.getTimerCount()).toBe(0);
});

test('429 and 5xx are sent again, 404 is not, and 410 ends the reports', async () => {
  const { reporter, bodies } = started([429, 503, 404, 410]);
  reporter.enter('playing');
  await vi.advanceTimersByTimeAsync(600_000);
  expect(bodies.map((body) => body.split('\n').map((line) => decodeCmcd(line).sn))).toEqual([[0], [0, 1], [0, 1, 2], [3]]);
});

test('a live-player reports to the edge of its stream', () => {
  const requests: QoeRequest[] = [];
  const qoe = new LivePlayerQoe({ request: (request) => requests.push(request) });
  qoe.start('https://e1.example/tv/live/r9.flv?token=t');
  for (const code of [2007, 2003, 2007, 2004]) {
    vi.advanceTimersByTime(500);
    qoe.stateChanged({ code });
  }
  qoe.netStatus({ info: { videoCache: 700 } });
  qoe.stop();
  expect(requests[0]?.url).toBe('https://e1.example/tv/qoe/live/r9?token=t');
  expect(requests.map(({ data }) => decodeCmcd(data))).toMatchObject([{ msd: 1000 }, { bsd: [500], ltc: 700 }]);
});
