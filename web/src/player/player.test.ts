// @vitest-environment jsdom
/** The life cycle of the player, with the native engine, since jsdom has no MediaSource. `e2e/access.ts` has the others. */
import { afterEach, beforeEach, expect, test, vi } from 'vitest';

import { Playback } from '../recording/playback';
import { faultSentence } from './fault';
import { Player, type PlayerEvents } from './player';

const PLAYLISTS = '#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=1\nc/main.m3u8\n';

let video: HTMLVideoElement;
let requests: { url: string; signal: AbortSignal; respond(response: Response): void }[];

beforeEach(() => {
  vi.useFakeTimers();
  requests = [];
  vi.stubGlobal('fetch', (url: string, { signal }: { signal: AbortSignal }) => new Promise((respond) => requests.push({ url, signal, respond })));
  video = Object.assign(document.createElement('video'), { play: vi.fn(async () => undefined), pause: vi.fn(), load: vi.fn() });
  Object.defineProperty(video, 'error', { value: null });
});

afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
});

async function started(events: Partial<PlayerEvents> = {}, stream = false): Promise<Player> {
  const abilities = { hlsJs: false, nativeHls: true, mpegtsJs: false, stream };
  const player = new Player(video, { app: 'live', name: 'c' }, 'https://e', abilities, 'hls', { changed: vi.fn(), leaving: vi.fn(), ...events }, 'one');
  player.start({ qoe: false });
  await vi.advanceTimersByTimeAsync(0);
  return player;
}

/** Playback fails, and the player looks the room up. */
async function lookUp(): Promise<void> {
  video.dispatchEvent(new Event('error'));
  await vi.advanceTimersByTimeAsync(2_000);
  expect(requests).toHaveLength(1);
}

async function respond(body: string, status = 200): Promise<void> {
  const response = new Response(body, { status, headers: { 'content-type': status === 200 ? 'text/plain' : 'application/problem+json' } });
  requests.at(-1)?.respond(response);
  await vi.advanceTimersByTimeAsync(10);
}

test('destroy cancels a look-up, and its result starts nothing', async () => {
  const player = await started();
  await lookUp();
  player.destroy();
  expect(requests[0]?.signal.aborted).toBe(true);
  await respond(PLAYLISTS);
  await respond(PLAYLISTS);
  expect([video.src, vi.getTimerCount()]).toEqual(['', 0]);
});

test('no call revives a destroyed player, but start does', async () => {
  const changed = vi.fn();
  const player = await started({ changed });
  player.destroy();
  changed.mockClear();
  player.setToken('two');
  player.setProtocol('llhls');
  player.setQuality('480p');
  player.retry();
  player.togglePlay();
  player.goLive();
  await vi.advanceTimersByTimeAsync(60_000);
  expect([video.src, requests, changed.mock.calls, vi.mocked(video.pause).mock.calls]).toEqual(['', [], [], []]);
  player.start({ qoe: false });
  player.start({ qoe: false });
  await vi.advanceTimersByTimeAsync(0);
  expect([video.src, vi.getTimerCount()]).toEqual(['https://e/live/c/480p.m3u8?token=two', 1]);
  video.dispatchEvent(new Event('volumechange'));
  expect(changed).toHaveBeenCalledTimes(3);
});

test('a refused autoplay does not mute the element after destroy', async () => {
  let refuse: (error: Error) => void = () => undefined;
  vi.mocked(video.play).mockImplementation(() => new Promise((_, reject) => (refuse = reject)));
  (await started()).destroy();
  refuse(new DOMException('', 'NotAllowedError'));
  await vi.advanceTimersByTimeAsync(0);
  expect(video.muted).toBe(false);
});

test('handlers that throw break nothing', async () => {
  const reported = vi.spyOn(globalThis, 'reportError').mockImplementation(() => undefined);
  const fail = (): void => expect.unreachable();
  const player = await started({ changed: fail, leaving: fail });
  expect(video.src).not.toBe('');
  player.destroy();
  expect([video.src, reported.mock.calls.length]).toEqual(['', 2]);
});

test('a handler may destroy the player between two engines', async () => {
  const player: Player = await started({ leaving: () => player.destroy() });
  player.setQuality('480p');
  await vi.advanceTimersByTimeAsync(0);
  expect(video.src).toBe('');
});

test('a 403 stops the player with its reason, and a renewed token does not restart it', async () => {
  const player = await started();
  await lookUp();
  await respond('{"detail":"too many sessions"}', 403);
  player.renewToken('two');
  await vi.advanceTimersByTimeAsync(600_000);
  expect(player.state.name === 'failed' && faultSentence(player.state.fault)).toBe('The server refused playback. Too many sessions.');
  expect(requests).toHaveLength(1);
  player.setToken('paid');
  expect(player.state.name).toBe('loading');
});

test('a 401 counts only for the newest token, and the next one ends it', async () => {
  const player = await started();
  await lookUp();
  player.renewToken('two');
  await respond('{}', 401);
  expect([player.state.name, requests.at(-1)?.url]).toEqual(['reconnecting', 'https://e/live/c.m3u8?token=two']);
  await respond('{}', 401);
  expect(player.state.name).toBe('failed');
  player.renewToken('three');
  await vi.advanceTimersByTimeAsync(0);
  expect(video.src).toBe('https://e/live/c.m3u8?token=three');
});

test('a closed recording neither reports nor touches the element', () => {
  const failed = vi.fn();
  const playback = new Playback(video, 'https://e/live/c/dvr.m3u8?token=one', 5_000, failed);
  playback.close();
  Object.assign(video, { src: 'https://e/next.m3u8', currentTime: 7 });
  for (const name of ['error', 'loadedmetadata']) video.dispatchEvent(new Event(name));
  playback.seek(0);
  playback.close();
  expect([failed.mock.calls, video.src, video.currentTime]).toEqual([[], 'https://e/next.m3u8', 7]);
});

/** Plays for a second, and then stands still. */
async function stalls(reconnected: () => void): Promise<Player> {
  Object.defineProperty(video, 'paused', { value: false });
  const player = await started({ reconnected });
  await advancePlayhead();
  expect(player.state.name).toBe('playing');
  return player;
}

async function advancePlayhead(): Promise<void> {
  for (let step = 0; step < 10; step++) {
    video.currentTime += 0.1;
    await vi.advanceTimersByTimeAsync(100);
  }
}

test('the page hears once of a silent connection, although the video gets no other', async () => {
  const reconnected = vi.fn();
  await stalls(reconnected);
  await vi.advanceTimersByTimeAsync(7_000);
  expect(reconnected).toHaveBeenCalledOnce();
  await vi.advanceTimersByTimeAsync(40_000);
  expect(reconnected).toHaveBeenCalledOnce();
});

test('the page hears of a stream that froze while new requests worked', async () => {
  const reconnected = vi.fn();
  let head = 0;
  vi.stubGlobal('fetch', async (url: string) => new Response(url.includes('main.m3u8') ? `#EXTM3U\ns${head++}.m4s\n` : PLAYLISTS));
  const player = await stalls(reconnected);
  await vi.advanceTimersByTimeAsync(5_500);
  expect(player.state).toMatchObject({ name: 'reconnecting', fault: { kind: 'frozen' } });
  await advancePlayhead();
  expect(reconnected).toHaveBeenCalledOnce();
});

/** HLS from another origin has stood still for 6 s, and no request has had a response. Returns the WebSockets. */
async function silent(): Promise<{ player: Player; sockets: { url: string; isClosed: boolean; onclose?(event: object): void }[] }> {
  const sockets: { url: string; isClosed: boolean }[] = [];
  vi.stubGlobal('WebSocket', class {
    isClosed = false;
    constructor(readonly url: string) {
      sockets.push(this);
    }
    close = () => (this.isClosed = true);
  });
  vi.stubGlobal('MediaSource', EventTarget);
  vi.stubGlobal('fetch', (url: string, { signal }: { signal: AbortSignal }) => new Promise((respond, fail) => {
    requests.push({ url, signal, respond });
    signal.addEventListener('abort', fail);
  }));
  Object.assign(URL, { createObjectURL: () => 'blob:stream', revokeObjectURL: vi.fn() });
  Object.defineProperty(video, 'paused', { value: false });
  const player = await started({}, true);
  await advancePlayhead();
  await vi.advanceTimersByTimeAsync(6_000);
  return { player, sockets };
}

test('a WebSocket stands in until HTTP responds again', async () => {
  const { player, sockets } = await silent();
  expect(sockets.map(({ url }) => url)).toEqual(['wss://e/live/c/stream?bps=0&token=one']);
  expect(player.stats()).toMatchObject({ protocol: 'hls', engine: null, detour: true });
  await respond(PLAYLISTS);
  await respond(PLAYLISTS);
  expect([video.src, sockets[0]?.isClosed, player.stats().detour]).toEqual(['https://e/live/c.m3u8?token=one', true, undefined]);
});

test('a detour that fails is tried again, and ends no playback', async () => {
  const { player, sockets } = await silent();
  sockets[0]?.onclose?.({ code: 1006, reason: '' });
  await vi.advanceTimersByTimeAsync(60_000);
  expect([player.state.name, player.stats().fallback]).toEqual(['reconnecting', undefined]);
  expect(sockets.length).toBeGreaterThan(3);
  // Retries have jitter, so the last request may have been given up.
  const given = requests.length;
  for (let waitedMs = 0; requests.length === given && waitedMs < 30_000; waitedMs += 10) await vi.advanceTimersByTimeAsync(10);
  await respond(PLAYLISTS);
  await respond(PLAYLISTS);
  expect(video.src).toBe('https://e/live/c.m3u8?token=one');
});

test('the end of a detour does not resume a paused player', async () => {
  const { player, sockets } = await silent();
  player.pause();
  await respond(PLAYLISTS);
  await respond(PLAYLISTS);
  expect([player.state.name, sockets[0]?.isClosed]).toEqual(['paused', true]);
});
