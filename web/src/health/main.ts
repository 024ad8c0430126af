/**
 * The streamer's page, `/{app}/{name}/health#token=…`: what is wrong with the stream, and what to change.
 *
 * In: `health.json` beside it, once a second. Narrow enough for a phone, or a dock of OBS.
 */
import './health.css';
import type { Room } from '../console/openapi';
import { bitrate, count, rate, streamFacts } from '../page/figures';
import { barChart } from '../page/chart';
import { byId, make } from '../page/element';
import { factList, warningBox } from '../page/facts';
import { takeToken } from '../player/access';

const REFRESH_MS = 1_000;
const TIMEOUT_MS = 5_000;
const BARS = 90;
/** Changes of health that are listed. */
const MAX_CHANGES = 20;
const HEADLINES = { offline: 'No stream', good: 'The stream is healthy', degraded: 'The stream could be better', bad: 'Viewers have trouble', unknown: 'Health unknown' };

type Report = Pick<Room, 'stream' | 'uplink' | 'encoder' | 'viewers'> & Required<Pick<Room, 'health' | 'warnings'>>;

const [app = '', name = ''] = location.pathname.split('/').slice(-3);
// Under a name of its own, so that the player page does not take it for a viewer's.
const token = takeToken({ app, name: `${name}/health` });
const rates = Array.from({ length: BARS }, () => ({ label: '', value: 0 }));
const changes: [string, string][] = [];

async function refresh(): Promise<void> {
  const abort = new AbortController();
  setTimeout(() => abort.abort(), TIMEOUT_MS);
  try {
    const headers = token === null ? {} : { authorization: `Bearer ${token}` };
    const response = await fetch(`health.json${location.search}`, { headers, signal: abort.signal });
    const answer: unknown = JSON.parse(await response.text(), (_, value: unknown) => value ?? undefined);
    if (response.ok) show(answer as Report);
    else announce('unknown', [make('p', 'warning', (answer as { detail?: string }).detail)]);
    if (response.status === 401) return;
  } catch {
    announce('unknown', [make('p', 'warning', 'The server is not responding. Check your connection.')]);
  }
  setTimeout(() => void refresh(), REFRESH_MS);
}

function show(report: Report): void {
  const [time, codes] = [new Date().toTimeString().slice(0, 8), report.warnings.map(({ code }) => code)];
  const summary = [report.health, ...codes].join(' · ');
  if (changes[0]?.[1] !== summary) changes.unshift([time, summary]);
  changes.splice(MAX_CHANGES);
  const isOffline = report.health === 'offline';
  const isSilent = isOffline || codes.includes('starved') || codes.includes('disconnected');
  rates.shift();
  rates.push({ label: time, value: isSilent ? 0 : (bitrate(report) ?? 0) });
  announce(report.health, report.warnings.map(warningBox));
  byId('facts', HTMLElement).replaceChildren(
    isOffline ? '' : factList('Stream', [...streamFacts(report), ['Encoder', report.encoder ?? '–'], ['Viewers', count(report.viewers)]]),
    barChart('Bit rate', rates, rate),
    factList('Since this page was opened', changes),
  );
}

/** Leaves what has not changed alone: screen readers would say it again. */
function announce(health: keyof typeof HEADLINES, boxes: readonly HTMLElement[]): void {
  const [status, warnings] = [byId('status', HTMLElement), byId('warnings', HTMLElement)];
  if (status.dataset['health'] !== health) status.textContent = HEADLINES[health];
  status.dataset['health'] = health;
  if (warnings.textContent !== boxes.map((box) => box.textContent).join('')) warnings.replaceChildren(...boxes);
}

byId('room', HTMLElement).textContent = `${app}/${name}`;
// A link with a newer token differs in its fragment alone.
addEventListener('hashchange', () => location.reload());
void refresh();
