/**
 * The table of the worst links. It is refreshed on its own schedule: a request reaches every node and may take
 * seconds, and its failure must not hide nodes and rooms.
 */
import { byId, make } from '../page/element';
import { Problem, links, type Link } from './api';
import { Table, type Row } from './tables';
import { count, linkNotes, milliseconds, rate, seconds } from './words';

const REFRESH_MS = 10_000;
const MAX_ROWS = 20;

export class LinkTable {
  private readonly table = new Table(byId('links', HTMLElement), [3, 4, 5, 6, 7, 8, 9]);
  private readonly note = byId('links-note', HTMLElement);
  private dueMs = 0;

  /** Requests the links, unless the last request is recent or still waits. */
  async refresh(): Promise<void> {
    if (performance.now() < this.dueMs) return;
    this.dueMs = Infinity;
    try {
      const found = await links(MAX_ROWS);
      this.table.show(found.links.map(linkRow));
      this.note.textContent = linkNotes(found);
    } catch (error) {
      this.table.show([]);
      this.note.textContent = `Links are unavailable: ${error instanceof Problem ? error.message : 'this node does not respond'}`;
    } finally {
      this.dueMs = performance.now() + REFRESH_MS;
    }
  }
}

function linkRow(link: Link): Row {
  const suspended = link.suspended_rooms;
  return {
    id: `${link.from} ${link.to}`,
    state: link.rooms === 0 ? 'idle' : '',
    cells: [
      link.from,
      link.via ? `${link.to} via ${link.via}` : link.to,
      link.from_region === link.to_region ? link.from_region : `${link.from_region} → ${link.to_region}`,
      milliseconds(link.rtt_us),
      `${(link.loss_ppm / 1e4).toFixed(1)} %`,
      rate(link.send_bps),
      milliseconds(link.queue_delay_us),
      count(link.rooms),
      { key: `suspended ${suspended}`, make: () => make('span', suspended > 0 ? 'alarm' : '', count(suspended)) },
      seconds(link.skipped_ms),
    ],
  };
}
