/**
 * The replay page: a room's broadcasts, one of them with its chat, and clips of it.
 *
 * In: `/{app}/{name}/replay`, optionally `?broadcast=…` or `?clip=…`, `#token=…`, and `#renew=…` or
 * `#embedder=…`. Without a query, the newest.
 */
import './replay.css';
import { copyText, thank } from '../page/copy';
import { byId, make } from '../page/element';
import { keepAccess } from '../page/renewal';
import type { TokenKeeper } from '../page/token-keeper';
import { clipId, clock, RecordingError, Recordings, type Message, type Replay } from './api';
import { ChatReplay } from './chat';
import { Playback } from './playback';

const CHAT_INTERVAL_MS = 200;
const CHAT_RETRY_MS = 3_000;

const [app = '', name = ''] = location.pathname.split('/').slice(-3);
const server = location.origin + location.pathname.split('/').slice(0, -3).join('/');
const recordings = new Recordings(`${server}/${app}/${name}`, null);
const query = new URLSearchParams(location.search);
const clip = /^\d+-\d+-\d+$/.exec(query.get('clip') ?? '')?.[0];
const video = byId('video', HTMLVideoElement);
let current = parseInt(clip ?? query.get('broadcast') ?? '', 10);

document.title = `${app}/${name} · Replays · Tidewater`;
byId('title', HTMLElement).textContent = `${app}/${name}`;
byId('watch', HTMLAnchorElement).href = `../../watch/${app}/${name}`;
const share = byId('share', HTMLButtonElement);
share.onclick = async () => thank(share, (await copyText(location.href)) ? 'Link copied' : 'Copy it from the address bar');
void keepAccess({ app, name }, server).then((access) => {
  if (access.token !== null) recordings.setToken(access.token);
  access.subscribe((token) => recordings.setToken(token));
  if (!Number.isNaN(current)) play(access);
  return list(access, null);
});

function note(text: string): void {
  byId('note', HTMLElement).textContent = text;
}

async function list(access: TokenKeeper, after: number | null): Promise<void> {
  const more = byId('more', HTMLButtonElement);
  more.hidden = true;
  try {
    const { replays, next } = await recordings.replays(after);
    if (Number.isNaN(current)) {
      if (replays[0] === undefined) return next === null ? note('This room has no replays.') : list(access, next);
      current = replays[0].broadcast;
      history.replaceState(null, '', `?broadcast=${current}`);
      play(access);
    }
    byId('replays', HTMLElement).append(...replays.map(replayRow));
    more.hidden = next === null;
    more.onclick = () => list(access, next);
  } catch (error) {
    note(error instanceof Error ? error.message : String(error));
    if (!(error instanceof RecordingError && error.status === 401)) return;
    const unsubscribe = access.subscribe(() => {
      unsubscribe();
      note('');
      void list(access, after);
    });
    access.rejected();
  }
}

function replayRow(replay: Replay): HTMLElement {
  const link = make('a', '', new Date(replay.start_ms).toLocaleString());
  link.href = recordings.page(`?broadcast=${replay.broadcast}`);
  link.setAttribute('aria-current', String(replay.broadcast === current));
  link.append(make('span', '', clock(replay.duration_ms)));
  const row = make('li');
  row.append(link);
  return row;
}

function play(access: TokenKeeper): void {
  video.hidden = false;
  const path = clip === undefined ? `replay/${current}` : `clips/${clip}`;
  let isUnauthorized = false;
  const playback = new Playback(video, recordings.url(`${path}.m3u8`), null, (why, status) => {
    note(why);
    isUnauthorized = status === 401;
    if (isUnauthorized) access.rejected();
  });
  const download = byId('download', HTMLAnchorElement);
  if (clip !== undefined) {
    byId('kind', HTMLElement).textContent = 'Clip';
    Object.assign(download, { href: recordings.url(`${path}.mp4`), hidden: false });
  }
  access.subscribe((token) => {
    if (isUnauthorized) note('');
    isUnauthorized = false;
    playback.setToken(token);
    if (clip !== undefined) download.href = recordings.url(`${path}.mp4`);
  });
  offerClips(playback);
  void followChat(playback);
}

function offerClips(playback: Playback): void {
  const marks: { start: number | null; end: number | null } = { start: null, end: null };
  const open = byId('cut-open', HTMLAnchorElement);
  byId('cut', HTMLElement).hidden = false;
  for (const mark of ['start', 'end'] as const) {
    const button = byId(`cut-${mark}`, HTMLButtonElement);
    button.onclick = () => {
      marks[mark] = playback.timeMs;
      button.textContent = `${mark === 'start' ? 'Start' : 'End'}: ${clock(video.currentTime * 1000)}`;
      if (marks.start === null || marks.end === null) return;
      const id = clipId(current, marks.start, marks.end);
      byId('cut-span', HTMLElement).textContent = id === null ? 'A clip ends within an hour after its start.' : '';
      open.hidden = id === null;
      open.href = recordings.page(`?clip=${id}`);
    };
  }
}

async function followChat(playback: Playback): Promise<void> {
  const chat = new ChatReplay((fromMs) => recordings.chat(current, fromMs));
  const rows = byId('chat', HTMLElement);
  let newest: Message | undefined;
  for (;;) {
    const { timeMs } = playback;
    const messages = timeMs === null ? [] : await chat.at(timeMs).catch(() => null);
    if (messages !== null && messages[messages.length - 1] !== newest) {
      newest = messages[messages.length - 1];
      rows.replaceChildren(...messages.map(messageRow));
      rows.scrollTop = rows.scrollHeight;
    }
    await new Promise((resolve) => setTimeout(resolve, messages === null ? CHAT_RETRY_MS : CHAT_INTERVAL_MS));
  }
}

function messageRow({ user, name, text, gift, count }: Message): HTMLElement {
  const row = make('li', gift === undefined ? '' : 'gift');
  row.append(make('b', '', name ?? user), ' ', text ?? `sent ${gift} × ${count}`);
  return row;
}
