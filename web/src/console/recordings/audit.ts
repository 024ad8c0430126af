/** The audit trail of a recording in its panel, the newest entry first. It outlasts the recording. */
import { make, makeButton } from '../../page/element';
import { ask, type Recording, type RecordingAudit, type RecordingAuditEntry } from '../api';
import { auditAction, explain, time } from './words';

const PAGE = 20;

export class AuditTrail {
  private requests = 0;

  constructor(private readonly holder: HTMLElement) {}

  clear(): void {
    this.holder.replaceChildren();
  }

  /** Shows the first page, or appends the one after a cursor. */
  async show(recording: Recording, after?: string): Promise<void> {
    const request = (this.requests += 1);
    const query = new URLSearchParams({ room: recording.room, broadcast: String(recording.broadcast), limit: String(PAGE) });
    if (after !== undefined) query.set('after', after);
    const more = (text: string, cursor?: string): HTMLElement => makeButton('quiet small more', text, () => void this.show(recording, cursor));
    let lines: HTMLElement[];
    try {
      const { entries, next } = await ask<RecordingAudit>('GET', `recordings/audit?${query.toString()}`);
      lines = [...entries.map(line), ...(next === null ? [] : [more('Older', next)])];
    } catch (error) {
      lines = [make('p', 'dim more', `Not available: ${explain(error)}`), more('Try again', after)];
    }
    if (request !== this.requests) return;
    for (const old of this.holder.querySelectorAll(after === undefined ? ':scope > *' : '.more')) old.remove();
    this.holder.append(...lines);
    if (this.holder.childElementCount === 0) this.holder.append(make('p', 'dim', 'No entries'));
  }
}

function line(entry: RecordingAuditEntry): HTMLElement {
  const holder = make('div', 'report');
  holder.append(make('p', 'dim', `${time(entry.at_unix_ms)} · by ${entry.by}`), make('p', '', auditAction(entry)));
  if (entry.reason) holder.append(make('p', 'dim', `Reason: ${entry.reason}`));
  return holder;
}
