/**
 * The replay page: a room's broadcasts, one of them with its chat, and clips of it.
 *
 * In: `/{app}/{name}/replay`, optionally `?broadcast=…&from=…&to=…` or `?clip=…`, `#token=…`, and `#renew=…`
 * or `#embedder=…`. Without a query, the newest.
 */
import './replay.css';
import { chooseLanguage } from '../page/choose-language';
import { copyText, thank } from '../page/copy';
import { daysOf } from '../page/days';
import { byId, make } from '../page/element';
import { locale, t } from '../page/language';
import { keepAccess } from '../page/renewal';
import { followShape } from '../page/shape';
import { setDocumentTitle, showSite } from '../page/site';
import type { TokenKeeper } from '../page/token-keeper';
import { withEmotes } from '../talk/emotes';
import { contentOf, giftLabel } from '../talk/line';
import { clipId, clock, pathOf, queryOf, Recordings, type AppEvent, type Message, type Replay, type Source, type Span } from './api';
import { ChatReplay } from './chat';
import { CHINESE } from './chinese';
import { offerDownload } from './download';
import { ReplayList } from './list';
import { Playback } from './playback';

const CHAT_INTERVAL_MS = 200;
const CHAT_RETRY_MS = 3_000;
/** Notices shown in the chat; older ones leave. */
const MAX_NOTICES = 20;
/** The server's limit for a playlist. */
const MAX_PLAYLIST_MS = 3 * 86_400_000;

const [app = '', name = ''] = location.pathname.split('/').slice(-3);
const server = location.origin + location.pathname.split('/').slice(0, -3).join('/');
const recordings = new Recordings(`${server}/${app}/${name}`, null);
const query = new URLSearchParams(location.search);
const clip = /^\d+-\d+-\d+$/.exec(query.get('clip') ?? '')?.[0];
const span: Span = { fromMs: timeOf('from'), toMs: timeOf('to') };
const spanQuery = queryOf({ from: span.fromMs, to: span.toMs });
const video = byId('video', HTMLVideoElement);
let current = parseInt(clip ?? query.get('broadcast') ?? '', 10);

chooseLanguage(CHINESE);
followShape(video);
setDocumentTitle(`${app}/${name} · ${t('Replays')}`);
void showSite(server);
byId('title', HTMLElement).textContent = `${app}/${name}`;
byId('watch', HTMLAnchorElement).href = `../../watch/${app}/${name}`;
const share = byId('share', HTMLButtonElement);
share.onclick = async () => thank(share, (await copyText(location.href)) ? 'Link copied' : 'Copy it from the address bar');
void keepAccess({ app, name }, server).then(({ keeper: access }) => {
  if (access.token !== null) recordings.setToken(access.token);
  access.subscribe((token) => recordings.setToken(token));
  if (!Number.isNaN(current)) play(access);
  const list = new ReplayList(recordings, access, (newest) => {
    if (Number.isNaN(current)) {
      current = newest.broadcast;
      history.replaceState(null, '', `?broadcast=${current}`);
      play(access);
    }
    return current;
  });
  return list.load(null);
});

function timeOf(name: string): number | undefined {
  const text = query.has('broadcast') ? (query.get(name) ?? '') : '';
  return /^\d{1,15}$/.test(text) ? Number(text) : undefined;
}

function note(text: string): void {
  byId('note', HTMLElement).textContent = t(text);
}

function play(access: TokenKeeper): void {
  video.hidden = false;
  const source: Source = clip === undefined ? { broadcast: current, ...span } : { clip };
  let isUnauthorized = false;
  const playback = new Playback(video, recordings.url(pathOf(source, 'm3u8')), null, (why, status) => {
    note(why);
    isUnauthorized = status === 401;
    if (isUnauthorized) access.rejected();
  });
  if (clip !== undefined) byId('kind', HTMLElement).textContent = t('Clip');
  else if (spanQuery !== '') byId('download', HTMLElement).textContent = t('Download this part as MP4');
  const renewDownload = offerDownload(recordings, source, () => access.rejected());
  let isDescribed = false;
  const describe = async (): Promise<void> => {
    // The list need not have it: it may be on a later page. A failure costs only the title and the choice of a day.
    const page = isDescribed ? null : await recordings.replays(current + 1).catch(() => null);
    const replay = page?.replays.find(({ broadcast }) => broadcast === current);
    if (replay === undefined) return;
    isDescribed = true;
    showTitle(replay);
    if (clip === undefined) offerDays(replay);
  };
  access.subscribe((token) => {
    if (isUnauthorized) note('');
    isUnauthorized = false;
    playback.setToken(token);
    renewDownload();
    void describe();
  });
  void describe();
  offerClips(playback);
  void followChat(playback);
}

function showTitle({ title }: Replay): void {
  if (!title) return;
  setDocumentTitle(`${title} · ${app}/${name}`);
  byId('title', HTMLElement).replaceChildren(make('bdi', '', title), ' ', make('small', '', `${app}/${name}`));
}

/** Lets the viewer choose a day of a broadcast that is too long for one playlist. */
function offerDays({ start_ms: startMs, end_ms: endMs = startMs }: Replay): void {
  if (endMs - startMs <= MAX_PLAYLIST_MS) return;
  const days = daysOf(startMs, endMs).reverse();
  const options = days.map(({ fromMs, toMs }) => new Option(new Date(fromMs).toLocaleDateString(locale()), queryOf({ from: fromMs, to: toMs })));
  options.unshift(new Option(t('The last three days'), ''));
  // A link from another time zone names a span that is no day here.
  if (!options.some(({ value }) => value === spanQuery)) options.unshift(new Option(t('The part in this link'), spanQuery));
  const choice = byId('day', HTMLSelectElement);
  choice.replaceChildren(...options);
  choice.value = spanQuery;
  byId('days', HTMLElement).hidden = false;
  byId('day-play', HTMLButtonElement).onclick = () => location.assign(recordings.page(`?broadcast=${current}${choice.value.replace('?', '&')}`));
}

function offerClips(playback: Playback): void {
  const marks: { start: number | null; end: number | null } = { start: null, end: null };
  const open = byId('cut-open', HTMLAnchorElement);
  byId('cut', HTMLElement).hidden = false;
  for (const mark of ['start', 'end'] as const) {
    const button = byId(`cut-${mark}`, HTMLButtonElement);
    button.onclick = () => {
      marks[mark] = playback.timeMs;
      button.textContent = `${t(mark === 'start' ? 'Start' : 'End')}: ${clock(video.currentTime * 1000)}`;
      if (marks.start === null || marks.end === null) return;
      const id = clipId(current, marks.start, marks.end);
      byId('cut-span', HTMLElement).textContent = id === null ? t('A clip ends within an hour after its start.') : '';
      open.hidden = id === null;
      open.href = recordings.page(`?clip=${id}`);
    };
  }
}

async function followChat(playback: Playback): Promise<void> {
  let notices: readonly AppEvent[] = [];
  const keep = (events: readonly AppEvent[]): void => void (notices = events.filter((event) => contentOf(event).length > 0).slice(-MAX_NOTICES));
  const chat = new ChatReplay((fromMs) => recordings.chat(current, fromMs), { items: (items) => keep([...notices, ...items]), seeked: keep });
  const rows = byId('chat', HTMLElement);
  let drawn: readonly unknown[] = [];
  for (;;) {
    const { timeMs } = playback;
    const messages = timeMs === null ? [] : await chat.at(timeMs).catch(() => null);
    const newest = [messages?.[messages.length - 1], notices[notices.length - 1]];
    if (messages !== null && newest.some((line, at) => line !== drawn[at])) {
      drawn = newest;
      const lines = [...messages.map((message) => [message.at_ms, messageRow(message)] as const), ...notices.map((notice) => [notice.ts, noticeRow(notice)] as const)];
      rows.replaceChildren(...lines.sort(([one], [other]) => one - other).map(([, row]) => row));
      rows.scrollTop = rows.scrollHeight;
    }
    await new Promise((resolve) => setTimeout(resolve, messages === null ? CHAT_RETRY_MS : CHAT_INTERVAL_MS));
  }
}

function messageRow({ user, name, text, gift, count }: Message): HTMLElement {
  const row = make('li', gift === undefined ? '' : 'gift');
  row.append(make('bdi', 'talk-who', name ?? user), ' ', make('bdi', '', gift === undefined ? withEmotes(text ?? '') : `${t('sent')} ${giftLabel(gift)} ×${count}`));
  return row;
}

function noticeRow(notice: AppEvent): HTMLElement {
  const row = make('li', 'notice');
  row.append(...contentOf(notice));
  return row;
}
