/**
 * The studio, `/studio/{app}/{name}#token=…`: publishes a camera or a screen, and shows the stream's health and chat.
 *
 * The query goes to the WHIP endpoint, so signed URLs work too. `#chat=…` is a token for the chat, where the publisher's
 * does not allow it.
 */
import './studio.css';
import { chooseLanguage } from '../page/choose-language';
import { copyText, thank } from '../page/copy';
import { byId, make } from '../page/element';
import { t } from '../page/language';
import { setDocumentTitle, showSite } from '../page/site';
import { claimsOf } from '../base/claims';
import { keepToken, takeToken } from '../player/access';
import { sentenceOf } from '../player/fault';
import { parseRoom, roomLabel, watchPath, type Room } from '../player/room';
import type { RoomClient } from '../talk/client';
import { openPanel } from '../talk/panel';
import { offerLanguages } from '../watch/device';
import { Broadcast } from './broadcast';
import { Capture, captureProblem } from './capture';
import { CHINESE } from './chinese';
import { followHealth } from './health';
import { offerTools } from './show';

const STUDIO_PATH = /\/studio\/([^/]+\/[^/]+)\/?$/;
const LABELS = { stopped: 'Preview', connecting: 'Connecting…', live: 'Live', reconnecting: 'Reconnecting', failed: 'Stopped' };

offerLanguages(chooseLanguage(CHINESE));
const server = location.origin + location.pathname.replace(STUDIO_PATH, '');
const problem = byId('problem', HTMLElement);
const site = showSite(server);
/** Whether the room has a stream, by its chat. */
let isRoomLive = false;
const named = parseRoom(STUDIO_PATH.exec(location.pathname)?.[1] ?? '');
if (named === null) problem.textContent = t('No such room');
else if (!window.isSecureContext) problem.textContent = t('Browsers allow the camera only over HTTPS or on localhost.');
else if (typeof RTCPeerConnection !== 'function') problem.textContent = t('This browser cannot publish over WebRTC.');
else open(named);

function open(room: Room): void {
  // Under a name of its own, so that the player page does not take it for a viewer's.
  const token = takeToken({ app: room.app, name: `${room.name}/studio` });
  const query = new URLSearchParams(location.search);
  query.delete('lang');
  if (token !== null) query.set('token', token);
  const followCapture = (): void => {
    broadcast.followTracks().catch(() => undefined);
    // Not earlier: an element with an empty stream keeps the page loading.
    if (capture.source !== null) byId('video', HTMLVideoElement).srcObject ??= capture.stream;
    show(capture, broadcast);
    void listDevices(capture);
  };
  const capture = new Capture(followCapture, () => void attempt('Microphone', () => capture.useMicrophone()));
  const broadcast = new Broadcast(`${server}/whip/${roomLabel(room)}?${query}`, capture.stream, () => {
    const { status } = broadcast;
    problem.textContent = 'reason' in status ? t(sentenceOf(status.reason)) : '';
    show(capture, broadcast);
    keepAwake(broadcast);
  });
  connectControls(capture, broadcast);
  describe(room);
  followHealth(`${server}/${roomLabel(room)}`, () => broadcast.sessionId);
  openChat(room, chatToken(room) ?? (claimsOf(token)['role'] === 'host' ? token : null), () => show(capture, broadcast));
  addEventListener('beforeunload', (event) => broadcast.isOn && event.preventDefault());
  // A link with a newer token differs in its fragment alone.
  addEventListener('hashchange', () => location.reload());
  addEventListener('pagehide', () => broadcast.stop());
  document.addEventListener('visibilitychange', () => keepAwake(broadcast));
}

/** `changed` is called when the room's stream begins or ends. */
function openChat(room: Room, token: string | null, changed: () => void): void {
  const note = (isLive = isRoomLive): void => {
    isRoomLive = isLive;
    changed();
  };
  const client: RoomClient = openPanel(room, {
    server,
    token,
    site,
    events: {
      ...(claimsOf(token)['role'] === 'host' && offerTools(() => client)),
      welcome: ({ state }) => note(state?.live),
      items: (items) => items.forEach((item) => item.t === 'stream' && note(item.s === 'live')),
    },
  });
}

/** Takes `chat` out of the fragment, and keeps it for a reload. */
function chatToken({ app, name }: Room): string | null {
  const [given, owner] = [new URLSearchParams(location.hash.slice(1)).get('chat'), { app, name: `${name}/studio/chat` }];
  if (given !== null) keepToken(owner, given);
  history.replaceState(null, '', location.pathname + location.search);
  return given ?? takeToken(owner);
}

/** Opens the device `what`, and shows why if that fails. */
async function attempt(what: string, action: () => Promise<void>): Promise<void> {
  await action().catch((error: unknown) => (problem.textContent = `${t(what)}: ${t(captureProblem(error))}`));
}

function connectControls(capture: Capture, broadcast: Broadcast): void {
  const use = async (what: string, action: () => Promise<void>): Promise<void> => {
    problem.textContent = '';
    await attempt(what, action);
    if (capture.source !== null && !capture.has('microphone')) await attempt('Microphone', () => capture.useMicrophone());
  };
  const on = (id: string, type: string, listener: () => unknown): void => byId(id, HTMLElement).addEventListener(type, () => void listener());
  on('camera', 'click', () => use('Camera', () => capture.useCamera()));
  on('screen', 'click', () => use('Screen', () => capture.useScreen()));
  on('inset', 'click', () => (capture.has('camera') ? capture.removeCamera() : use('Camera', () => capture.addCamera())));
  on('cameras', 'change', () => use('Camera', () => capture.addCamera(byId('cameras', HTMLSelectElement).value)));
  on('microphones', 'change', () => attempt('Microphone', () => capture.useMicrophone(byId('microphones', HTMLSelectElement).value)));
  on('mute', 'click', () => capture.setMuted(!capture.isMuted));
  on('go', 'click', () => (broadcast.isOn ? broadcast.stop() : broadcast.start()));
  // Phones cannot share their screen.
  byId('screen', HTMLElement).hidden = !('getDisplayMedia' in navigator.mediaDevices);
  navigator.mediaDevices.addEventListener('devicechange', () => void listDevices(capture));
  byId('tools', HTMLElement).hidden = false;
}

function show(capture: Capture, { status, isOn }: Broadcast): void {
  const { source, isMuted } = capture;
  const [go, pill] = [byId('go', HTMLButtonElement), byId('pill', HTMLElement)];
  go.textContent = t(isOn ? 'End stream' : 'Go live');
  go.disabled = !isOn && source === null;
  go.classList.toggle('quiet', isOn);
  const lacksPicture = status.name === 'live' && source === null;
  pill.dataset['state'] = lacksPicture ? 'failed' : status.name;
  pill.textContent = t(lacksPicture ? 'No picture' : status.name === 'stopped' && isRoomLive ? 'An encoder is live' : LABELS[status.name]);
  const hint = byId('hint', HTMLElement);
  hint.hidden = source !== null;
  hint.textContent = t(isOn ? 'The camera or screen has stopped. Choose one to continue.' : 'Choose what to broadcast.');
  // The server would suspect the connection.
  byId('warnings', HTMLElement).hidden = lacksPicture;
  byId('inset', HTMLElement).hidden = source !== 'screen';
  const pressed = { camera: source === 'camera', screen: source === 'screen', inset: capture.has('camera'), mute: isMuted };
  for (const [id, isPressed] of Object.entries(pressed)) {
    byId(id, HTMLElement).setAttribute('aria-pressed', String(isPressed));
  }
}

/** Devices have names only once one of their kind is in use. */
async function listDevices(capture: Capture): Promise<void> {
  const devices = await navigator.mediaDevices.enumerateDevices();
  for (const [id, kind] of [['cameras', 'video'], ['microphones', 'audio']] as const) {
    const select = byId(id, HTMLSelectElement);
    const choices = devices.filter((device) => device.kind === `${kind}input` && device.label !== '');
    select.replaceChildren(...choices.map(({ label, deviceId }) => new Option(label, deviceId, false, deviceId === capture.device(kind))));
    select.hidden = choices.length < 2 || (kind === 'video' && capture.source === 'screen' && !capture.has('camera'));
  }
}

function describe(room: Room): void {
  setDocumentTitle(roomLabel(room));
  byId('title', HTMLElement).textContent = roomLabel(room);
  const share = byId('share', HTMLButtonElement);
  const url = `${server}/${watchPath(room)}?protocol=webrtc`;
  share.addEventListener('click', () => void copyText(url).then((copied) => thank(share, copied ? 'Link copied' : url)));
  // The studio's own token must not be shared, and the room may admit nobody without one.
  fetch(`${server}/${roomLabel(room)}/cover.jpg`, { method: 'HEAD' }).then(({ status }) => {
    if (status === 401) share.replaceWith(make('small', '', t('The room is private: its operator creates the links for viewers.')));
  }, console.error);
}

let wakeLock: Promise<WakeLockSentinel | null> | undefined;

/** A phone that locks its screen stops its camera. The browser releases the lock when the page is hidden. */
function keepAwake({ isOn }: Broadcast): void {
  void wakeLock?.then((lock) => lock?.release());
  wakeLock = isOn && 'wakeLock' in navigator ? navigator.wakeLock.request('screen').catch(() => null) : undefined;
}
