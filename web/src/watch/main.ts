/**
 * The player page, assembled: finds the room in the address, builds the player and the parts of the page,
 * and connects the two.
 *
 * In: `/watch/{app}/{name}`, optionally `?protocol=auto|stream|llhls|hls|flv|wsflv|webrtc`, `?q=480p`, `?embed`, `#token=…`, and
 * `#renew=…` or `#embedder=…`. Out: the page, and `window.tidewater.stats()`. The layout leaves a column for a side panel (`.side` in
 * the style sheet).
 */
import './watch.css';
import { detectAbilities } from '../player/abilities';
import { earlyChoice } from '../player/early-socket';
import { Player } from '../player/index';
import { DEFAULT_PROTOCOL, parseProtocol, type Choice } from '../player/protocol';
import { parseQuality, type Quality } from '../player/renditions';
import { endpoints, roomFromPath, roomLabel, serverBase, type Room } from '../player/room';
import type { Stats } from '../player/stats';
import { t } from '../page/language';
import { chooseLanguage } from '../page/choose-language';
import { copyText, thank } from '../page/copy';
import { byId } from '../page/element';
import { keepAccess, type Access } from '../page/renewal';
import { followShape } from '../page/shape';
import { setDocumentTitle, showSite } from '../page/site';
import { SeekBar } from '../recording/dvr';
import { Absence } from './absence';
import { CaptionButton } from './caption-button';
import { AWAITING_VIDEO, Card, messageOf } from './card';
import { Controls } from './controls';
import { followViewport, offerLanguages } from './device';
import { elsewhereRows } from './elsewhere';
import { commandOf, type Command } from './keys';
import { Overlay } from './overlay';
import { ProtocolMenu } from './protocol-menu';
import { QualityMenu } from './quality-menu';
import { recallSound, rememberSound } from './sound';
import { Stage } from './stage';
import { openPanel } from '../talk/panel';
import { Still } from './still';
import './phone.css';
import './portrait.css';

declare global {
  interface Window {
    /** For tests and for people with the console open. */
    tidewater?: { stats(): Stats<Choice> };
  }
}

const VOLUME_STEP = 0.05;
/** Time for which playback waits for the operator's settings. */
const SITE_WAIT_MS = 3_000;
/** A start that is quicker needs no poster, and is not delayed by one. */
const POSTER_AFTER_MS = 1_000;

offerLanguages(chooseLanguage());
followViewport();
document.documentElement.classList.toggle('embedded', new URLSearchParams(location.search).has('embed'));
const server = serverBase(location);
const site = showSite(server);
const protocol = chooseProtocol();
const room = roomFromPath(location.pathname);
if (room === null) showBadName();
else void Promise.all([keepAccess(room, server), protocol]).then(([access, wanted]) => watch(room, access, wanted));

/** The protocol in the page's address, or else the operator's. */
async function chooseProtocol(): Promise<Choice> {
  const named = parseProtocol(new URLSearchParams(location.search).get('protocol'));
  const late = new Promise<null>((resolve) => setTimeout(() => resolve(null), SITE_WAIT_MS));
  return named ?? earlyChoice() ?? parseProtocol((await Promise.race([site, late]))?.protocol ?? null) ?? DEFAULT_PROTOCOL;
}

function watch(room: Room, { keeper: access, embedder }: Access, wanted: Choice): void {
  const { token } = access;
  const video = byId('video', HTMLVideoElement);
  const abilities = detectAbilities(video);
  const query = new URLSearchParams(location.search);
  recallSound(video);
  followShape(video);

  let chat: ReturnType<typeof openPanel> | undefined;
  // The parts below are built before the player first reports, so `refresh` may use them all.
  const player = new Player<Choice>(video, room, server, abilities, wanted, {
    changed: () => refresh(),
    leaving: () => still.capture(video),
    reconnected: () => chat?.wake(true),
  }, token, parseQuality(query.get('q')));
  const still = new Still();
  const absence = new Absence(() => refresh());
  const card = new Card(() => player.retry());
  const overlay = new Overlay(() => player.stats());
  const menu = new ProtocolMenu(abilities, (protocol) => choose(protocol));
  const qualities = new QualityMenu((quality) => chooseQuality(quality));
  const captions = new CaptionButton(player, (protocol) => choose(protocol));
  const isBusy = (): boolean => menu.isOpen || qualities.isOpen;
  const seekBar = new SeekBar(player, `${server}/${roomLabel(room)}`, access, () => refresh());
  const isResting = (): boolean => seekBar.past?.paused ?? player.state.name !== 'playing';
  const stage = new Stage(byId('stage', HTMLElement), video, () => isBusy() || isResting(), () => seekBar.togglePlay());
  const help = byId('help', HTMLDialogElement);
  const run = (command: Command): void => obey(command, { player, seekBar, overlay, stage, help });
  const controls = new Controls(player, seekBar, absence, stage, run);

  function refresh(): void {
    const { state } = player;
    byId('stage', HTMLElement).dataset['state'] = state.name;
    card.show(player.awaitsVideo ? AWAITING_VIDEO : messageOf(state));
    controls.refresh();
    captions.refresh();
    menu.show(player.protocol);
    qualities.show(player.renditions, player.quality);
    if (state.name === 'playing') still.clear();
    else stage.wake();
    if (state.name === 'failed' && state.fault.status === 401) access.rejected();
    if (!player.soundBlocked) rememberSound(video);
  }

  function choose(protocol: Choice): void {
    const address = new URL(location.href);
    address.searchParams.set('protocol', protocol);
    history.replaceState(null, '', address);
    player.setProtocol(protocol);
    refresh();
  }

  function chooseQuality(quality: Quality): void {
    const address = new URL(location.href);
    if (quality === null) address.searchParams.delete('q');
    else address.searchParams.set('q', quality);
    history.replaceState(null, '', address);
    player.setQuality(quality);
    refresh();
  }

  document.addEventListener('keydown', (event) => {
    if (event.key === 'Escape') {
      menu.close();
      qualities.close();
    }
    const command = help.open ? null : commandOf(event, document.activeElement);
    if (command === null) return;
    event.preventDefault();
    stage.wake();
    run(command);
  });
  describe(room);
  window.tidewater = { stats: () => player.stats() };
  player.start();
  // A browser opens its WebSockets to one host in turn, and the video's is more urgent.
  const panel = { server, site, embedder, latencyS: () => player.stats().latency_s, events: { items: absence.follow.bind(absence) } };
  setTimeout(() => (chat = openPanel(room, { ...panel, token: access.token })));
  setTimeout(() => ['loading', 'paused'].includes(player.state.name) && still.showPoster(`${server}/${roomLabel(room)}`, access.token, video), POSTER_AFTER_MS);
  access.subscribe((newer, isRenewal) => (isRenewal ? player.renewToken(newer) : player.setToken(newer)));
  access.subscribe((newer) => chat?.setToken(newer));
}

interface Parts {
  readonly player: Player<Choice>;
  readonly seekBar: SeekBar;
  readonly overlay: Overlay;
  readonly stage: Stage;
  readonly help: HTMLDialogElement;
}

function obey(command: Command, { player, seekBar, overlay, stage, help }: Parts): void {
  switch (command) {
    case 'toggle-play':
      seekBar.togglePlay();
      break;
    case 'toggle-mute':
      player.setMuted(!player.video.muted);
      break;
    case 'toggle-fullscreen':
      stage.toggleFullscreen();
      break;
    case 'volume-up':
      player.setVolume(player.video.volume + VOLUME_STEP);
      break;
    case 'volume-down':
      player.setVolume(player.video.volume - VOLUME_STEP);
      break;
    case 'go-live':
      seekBar.goLive();
      break;
    case 'toggle-overlay':
      overlay.toggle();
      byId('info', HTMLInputElement).checked = overlay.shown;
      break;
    case 'toggle-danmaku':
      byId('danmaku-on', HTMLInputElement).click();
      break;
    case 'write':
      byId('talk-text', HTMLInputElement).focus();
      break;
    case 'help':
      help.showModal();
      break;
  }
}

/** Names the room on the page and to the system's media controls, and lists its URLs. */
function describe(room: Room): void {
  const label = roomLabel(room);
  setDocumentTitle(label);
  byId('title', HTMLElement).textContent = label;
  byId('elsewhere', HTMLElement).append(...elsewhereRows(endpoints(room, server)));
  const share = byId('share', HTMLButtonElement);
  share.addEventListener('click', () => {
    void copyText(location.href).then((copied) => thank(share, copied ? 'Link copied' : 'Copy it from the address bar'));
  });
  if ('mediaSession' in navigator) {
    navigator.mediaSession.metadata = new MediaMetadata({ title: label, artist: 'Tidewater' });
  }
}

function showBadName(): void {
  byId('stage', HTMLElement).dataset['state'] = 'failed';
  byId('title', HTMLElement).textContent = t('No such room');
  document.querySelector('.side')?.remove();
  for (const id of ['about', 'controls', 'pill', 'share']) byId(id, HTMLElement).hidden = true;
  new Card(() => location.assign(`${server}/`)).show({
    mark: 'trouble',
    title: 'This is not a room',
    text: 'A room is called app/name, in letters, digits, dots, dashes and underscores.',
    button: 'See who is live',
  });
}
