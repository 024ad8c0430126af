/** The stream's health as the server sees it, below the preview. */
import type { Room } from '../console/openapi';
import { count, streamFacts } from '../page/figures';
import { byId } from '../page/element';
import { factList, warningBox } from '../page/facts';
import { t } from '../page/language';

const REFRESH_MS = 2_000;

type Report = Pick<Room, 'stream' | 'uplink' | 'viewers' | 'warnings'>;

/** Shows the health of the room at `roomUrl` whenever there is a session, whose id is the credential. */
export function followHealth(roomUrl: string, sessionId: () => string | null): void {
  const [warnings, facts] = [byId('warnings', HTMLElement), byId('facts', HTMLElement)];
  const refresh = async (): Promise<void> => {
    const id = sessionId();
    const report = id === null ? null : await read(`${roomUrl}/health.json?session=${id}`).catch(() => null);
    const boxes = report?.warnings.map(warningBox) ?? [];
    // Screen readers would repeat a box that is replaced.
    if (warnings.textContent !== boxes.map((box) => box.textContent).join('')) warnings.replaceChildren(...boxes);
    const rows = report === null ? [] : [...streamFacts(report), [t('Viewers'), count(report.viewers)] as const];
    facts.replaceChildren(report === null ? '' : factList(t('Stream health'), rows));
    setTimeout(() => void refresh(), REFRESH_MS);
  };
  void refresh();
}

async function read(url: string): Promise<Report | null> {
  const abort = new AbortController();
  setTimeout(() => abort.abort(), 2 * REFRESH_MS);
  const response = await fetch(url, { signal: abort.signal });
  return response.ok ? (JSON.parse(await response.text(), (_, value: unknown) => value ?? undefined) as Report) : null;
}
