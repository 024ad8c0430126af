/** The dialog in which moderators set slow mode, and list and lift bans and mutes. */
import { byId, make, makeButton } from '../page/element';
import { t } from '../page/language';
import type { Act, Item, ListedSanction, Mode } from './frames';
import { refusalOf } from './moderation';
import type { Answer } from './outbox';

/** Intervals of slow mode on offer, in seconds. */
const SLOW_S = [0, 5, 10, 30, 60, 120];
/** Names that are remembered for the list; beyond, the oldest is dropped. */
const MAX_NAMES = 2_000;
const AUTHORS: Readonly<Record<string, string>> = { mod: 'by a moderator', host: 'by the host', api: 'by the application' };

export class SanctionDialog {
  readonly opener = byId('talk-moderation', HTMLButtonElement);
  private readonly list = byId('sanctions', HTMLUListElement);
  private readonly more = byId('sanctions-more', HTMLButtonElement);
  private readonly slow = byId('slow-mode', HTMLSelectElement);
  private readonly note = byId('moderation-note', HTMLElement);
  /** The server lists only ids, and the messages of banned users are gone. */
  private readonly names = new Map<string, string>();
  private shown: readonly ListedSanction[] = [];
  private mode: Mode = {};

  constructor(private readonly moderate: (act: Act) => Promise<Answer>) {
    this.opener.addEventListener('click', () => {
      this.list.replaceChildren();
      byId('moderation', HTMLDialogElement).showModal();
      void this.load();
    });
    this.slow.addEventListener('change', () => {
      void this.send({ a: 'mode', mode: { ...this.mode, slow_s: Number(this.slow.value) } }).then(({ ok }) => ok || this.showMode(this.mode));
    });
  }

  remember(items: readonly Item[]): void {
    for (const { u } of items) {
      if (u?.n !== undefined) this.names.set(u.id, u.n);
      if (this.names.size > MAX_NAMES) this.names.delete(this.names.keys().next().value ?? '');
    }
  }

  showMode(mode: Mode): void {
    this.mode = mode;
    const current = mode.slow_s ?? 0;
    const offered = [...new Set([...SLOW_S, current])].sort((a, b) => a - b);
    this.slow.replaceChildren(...offered.map((s) => new Option(t(s === 0 ? 'Off' : `${s} seconds`), String(s), false, s === current)));
  }

  /** Loads the first page, or appends the one after a user. */
  private async load(after?: string): Promise<void> {
    this.more.hidden = true;
    const answer = await this.send({ a: 'list', ...(after === undefined ? {} : { uid: after }) });
    if (!answer.ok) return;
    const { all = [], next } = answer.sanctions ?? {};
    this.more.hidden = next === undefined;
    this.more.onclick = () => void this.load(next);
    this.show([...(after === undefined ? [] : this.shown), ...all]);
  }

  private show(sanctions: readonly ListedSanction[]): void {
    this.shown = sanctions;
    this.list.replaceChildren(...(sanctions.length === 0 ? [make('li', 'talk-times', t('Nobody is banned or muted.'))] : sanctions.map((one) => this.row(one))));
  }

  private row({ uid, a, until, by }: ListedSanction): HTMLElement {
    const end = until === undefined ? t('No end') : new Date(until).toLocaleString(document.documentElement.lang, { dateStyle: 'short', timeStyle: 'short' });
    const terms = [t(a === 'ban' ? 'Banned' : 'Silenced'), end, t(AUTHORS[by ?? ''] ?? '')].filter((text) => text !== '');
    const about = make('span');
    about.title = uid;
    about.append(make('bdi', '', this.names.get(uid) ?? uid), make('small', '', terms.join(' · ')));
    const lift = async (): Promise<void> => {
      const { ok } = await this.send({ a: a === 'ban' ? 'unban' : 'unmute', uid });
      if (ok) this.show(this.shown.filter((one) => one.uid !== uid || one.a !== a));
    };
    const row = make('li');
    row.append(about, makeButton('quiet small', t('Pardon'), () => void lift()));
    return row;
  }

  private async send(act: Act): Promise<Answer> {
    const answer = await this.moderate(act);
    this.note.textContent = answer.ok ? '' : t(refusalOf(answer.code));
    return answer;
  }
}
