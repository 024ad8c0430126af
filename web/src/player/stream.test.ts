/** The pushed stream's connection, engine and splicer, against a scripted WebSocket. */
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { openEarly, playerId, UNCLAIMED_MS } from './early-socket';
import { StreamEngine } from './stream-engine';
import { FIRST_OPEN_MS, GIVE_UP_MS, SILENCE_MS, StreamSocket } from './stream-socket';
import { Splicer } from './stream-splicer';

vi.mock('./stream-buffer');

const part = (start: number, bytes = 1) => ({ t: 'part', start, end: start + 200, key: true, date: 0, sent: 0, bytes }) as const;

class Scripted {
  static all: Scripted[] = [];
  onopen: (() => void) | null = null;
  onmessage: ((event: { data: unknown }) => void) | null = null;
  onclose: ((event: { code: number; reason: string }) => void) | null = null;
  readonly send = vi.fn();
  readonly close = vi.fn();

  constructor(readonly url: string) {
    Scripted.all.push(this);
  }

  say(...messages: (object | number)[]): void {
    for (const it of messages) this.onmessage?.({ data: typeof it === 'number' ? new ArrayBuffer(it) : JSON.stringify(it) });
  }
}
const newest = () => Scripted.all.at(-1)!;

describe('the connection', () => {
  const events = { query: () => ({ from: 200 }), opened: vi.fn(), renditions: vi.fn(), media: vi.fn(), progress: vi.fn(), ended: vi.fn(), fault: vi.fn() };
  let socket: StreamSocket;

  beforeEach(() => {
    vi.useFakeTimers();
    vi.clearAllMocks();
    vi.stubGlobal('WebSocket', Scripted);
    Scripted.all = [];
    socket = new StreamSocket('wss://e1/live/c/stream', 'one', events);
    socket.open();
  });

  afterEach(() => {
    socket.close();
    vi.useRealTimers();
    vi.unstubAllGlobals();
  });

  function play(): Scripted {
    newest().onopen?.();
    newest().say({ t: 'hello', edges: ['https://e2/'] }, { t: 'later' }, part(0, 3), 2, 1);
    return newest();
  }

  describe('that the page has opened early', () => {
    const URL = 'wss://e1/live/c/stream';
    const takeOver = (token: string | null, more = {}) => {
      socket = new StreamSocket(URL, token, { ...events, query: () => ({ bps: 5_000, ...more }) });
      socket.open();
    };

    beforeEach(() => {
      socket.close();
      Scripted.all = [];
      vi.stubGlobal('tidewaterEarly', undefined);
    });

    test('is taken over with its ID and what has arrived', () => {
      openEarly(URL, 'auto', null);
      newest().onopen?.();
      newest().say(part(0, 3), 3, part(200, 2), 1);
      takeOver(null, { tw_player: playerId() });
      newest().say(1);
      vi.advanceTimersByTime(SILENCE_MS - 1);
      expect(events.media.mock.calls.map(([{ start }]) => start)).toEqual([0, 200]);
      expect([Scripted.all.length, events.opened.mock.calls.length]).toEqual([1, 1]);
    });

    test('is closed for another token', () => {
      openEarly(URL, 'auto', 'one');
      takeOver('two');
      expect(Scripted.all.map(({ url, close }) => [url.split('?')[1], close.mock.calls.length])).toEqual([['bps=0&token=one', 1], ['bps=5000&token=two', 0]]);
    });

    test('is closed if no player comes', () => {
      openEarly(URL, 'auto', 'one');
      vi.advanceTimersByTime(UNCLAIMED_MS);
      expect(newest().close).toHaveBeenCalledOnce();
    });

    test('is not opened after the player', () => {
      playerId();
      openEarly(URL, 'auto', 'one');
      expect(Scripted.all).toEqual([]);
    });
  });

  test('delivers a part when its pieces are there', () => {
    play();
    expect(events.media.mock.calls).toEqual([[part(0, 3), new Uint8Array(3)]]);
  });

  test('continues at the next edge when its own goes away, with the newest token', () => {
    const first = play();
    socket.setToken('two');
    expect(first.send.mock.calls).toEqual([['{"t":"token","token":"two"}']]);
    first.onclose?.({ code: 1001, reason: '' });
    vi.advanceTimersByTime(2_000);
    expect(newest().url).toBe('wss://e2/live/c/stream?from=200&token=two');
  });

  test('keeps a silent connection until its successor is open', () => {
    const first = play();
    vi.advanceTimersByTime(SILENCE_MS + 200);
    expect([Scripted.all.length, first.close.mock.calls.length]).toEqual([2, 0]);
    newest().onopen?.();
    expect([first.close.mock.calls.length, events.opened.mock.lastCall]).toEqual([1, [true]]);
  });

  test('restarts at the same edge, and keeps its round trip although the queue delays the handshake', () => {
    const first = play();
    socket.restart();
    expect([Scripted.all.length, first.close.mock.calls.length]).toEqual([1, 1]);
    vi.advanceTimersByTime(900);
    newest().onopen?.();
    expect([Scripted.all.length, newest().url.split('?')[0], socket.roundTripMs]).toEqual([2, 'wss://e1/live/c/stream', 0]);
  });

  test('gives up after a minute without a connection', () => {
    play();
    vi.advanceTimersByTime(GIVE_UP_MS - 1_000);
    expect(events.fault).not.toHaveBeenCalled();
    vi.advanceTimersByTime(6_000);
    expect(events.fault.mock.calls).toMatchObject([[{ kind: 'network' }]]);
  });

  test('is unsupported where a network swallows WebSockets', () => {
    vi.advanceTimersByTime(FIRST_OPEN_MS + 200);
    expect(events.fault.mock.calls).toMatchObject([[{ kind: 'unsupported' }]]);
  });

  test.each([
    [4401, 'denied'],
    [4403, 'denied'],
    [4404, 'not-found'],
    [4400, 'unsupported'],
  ])('takes the close code %i as %s', (code, kind) => {
    play().onclose?.({ code, reason: 'why' });
    expect(events.fault.mock.calls).toMatchObject([[{ kind }]]);
  });

  test('refuses bytes that were not announced', () => {
    play().say(1);
    expect(events.fault.mock.calls).toMatchObject([[{ kind: 'unsupported' }]]);
  });
});

describe('the splicer', () => {
  const TYPE = 'video/mp4; codecs="avc1.42c01e,mp4a.40.2"';
  let splicer: Splicer;
  const init = (q: string, type = TYPE) => splicer.takeInit({ t: 'init', q, type }, Uint8Array.of(q.length));
  const take = (start: number) => {
    const splice = splicer.takePart(part(start), Uint8Array.of(0));
    return splice && [splice.media.length, splice.replacesFromS];
  };

  beforeEach(() => {
    splicer = new Splicer();
    init('main');
    [20_000, 20_200].forEach(take);
  });

  test('drops what a new connection repeats', () => {
    expect(splicer.position).toEqual({ q: 'main', from: 20_400 });
    init('main');
    expect([20_200, 20_400].map(take)).toEqual([[0, null], [1, null]]);
  });

  test('holds another rendition until it reaches beyond the buffer', () => {
    init('72p');
    expect([20_000, 20_200, 20_400].map(take)).toEqual([[0, null], [0, null], [4, 20]]);
  });

  test('tells the next broadcast from repeated parts by its date', () => {
    const dated = (start: number, date: number) => splicer.takePart({ ...part(start), date }, Uint8Array.of(0));
    expect(dated(20_400, 60_000)?.media).toHaveLength(1);
    expect(dated(18_000, 57_600)?.media).toHaveLength(0);
    expect(dated(18_000, 70_000)).toBeNull();
  });

  test('cannot continue with another timeline or other tracks', () => {
    expect(take(0)).toBeNull();
    init('audio', 'audio/mp4; codecs="mp4a.40.2"');
    expect(take(20_400)).toBeNull();
  });
});

describe('an urgent step down', () => {
  afterEach(() => {
    vi.useRealTimers();
    vi.unstubAllGlobals();
  });

  function playing(): StreamEngine {
    vi.useFakeTimers();
    vi.stubGlobal('WebSocket', Scripted);
    vi.stubGlobal('MediaSource', { isTypeSupported: () => true });
    Scripted.all = [];
    const video = new EventTarget() as HTMLVideoElement;
    const options = { url: 'wss://e1/live/c/stream', token: null, player: null, quality: null, startBps: null };
    const engine = new StreamEngine(video, options, { fault: (fault) => expect.unreachable(fault.detail), ended: vi.fn(), steered: vi.fn() });
    engine.attach();
    newest().onopen?.();
    newest().say({ t: 'init', q: 'main', type: 'video/mp4', bytes: 1 }, 1, part(0), 1);
    return engine;
  }

  /** The first connection, after a step that follows its last part by `lateMs`. */
  function stepDown(lateMs: number): Scripted {
    const engine = playing();
    vi.advanceTimersByTime(lateMs);
    engine.setCeiling('360p', true);
    vi.advanceTimersByTime(100);
    engine.destroy();
    return Scripted.all[0]!;
  }

  test('uses the connection while little is queued', () => {
    expect(stepDown(300).send).toHaveBeenCalledWith('{"t":"switch","q":"360p","now":true}');
    expect(Scripted.all).toHaveLength(1);
  });

  test.each([
    [200, 1],
    [1_000, 2],
  ])('is not needed to leave a backlog: with a part every %i ms, there are %i connections', (everyMs, connections) => {
    const engine = playing();
    for (let start = 200; start <= 1_200; start += 200) {
      vi.advanceTimersByTime(everyMs);
      Scripted.all[0]?.say({ ...part(start), sent: start }, 1);
    }
    engine.destroy();
    expect(Scripted.all).toHaveLength(connections);
  });

  test('leaves a long backlog for a new connection', () => {
    expect(stepDown(1_500).send).not.toHaveBeenCalled();
    expect(newest().url).toBe('wss://e1/live/c/stream?q=360p');
  });
});
