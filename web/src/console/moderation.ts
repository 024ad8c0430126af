/** A room's bans, mutes, chat restrictions and keys, with the buttons that undo them; and the actions beside a report. */
import { make, makeButton } from '../page/element';
import { ask, type ChatState, type Penalty, type Sanction, type Sanctions } from './api';
import { confirm, type Question } from './confirm';
import { count } from './words';

/** Users and addresses on a page. */
const PAGE = 20;
/** Characters of a key's value that are shown. */
const MAX_VALUE = 80;
const TERMS = [['600', '10 minutes'], ['3600', 'an hour'], ['86400', 'a day'], ['', 'until a pardon']] as const;
const AUTHORS: Readonly<Record<string, string>> = { mod: ', by a moderator', host: ', by the host', api: ', by the API' };
const RESTRICTIONS = { followers: 'followers only', members: 'members only', emotes: 'emotes only', links: 'no links' } as const;

export class Moderation {
  private room = '';
  /** The cursors of the pages after the first, up to the one that is shown. */
  private cursors: string[] = [];
  private drawn = '';
  private requests = 0;
  private readonly search = Object.assign(make('input'), { type: 'search', placeholder: 'Find a user ID', ariaLabel: 'Find a user ID' });
  private readonly sanctions = make('div');
  private readonly state = make('div');

  constructor(holder: HTMLElement) {
    holder.append(make('h3', '', 'Bans and mutes'), this.search, this.sanctions, make('h3', '', 'Chat restrictions and keys'), this.state);
    this.search.addEventListener('input', () => this.turnTo([]));
  }

  async show(room: string): Promise<void> {
    if (room !== this.room) {
      [this.room, this.cursors, this.search.value] = [room, [], ''];
      this.fill('', [], []);
    }
    const [query, after, user] = [new URLSearchParams({ limit: String(PAGE) }), this.cursors.at(-1), this.search.value.trim()];
    if (after !== undefined) query.set('after', after);
    if (user !== '') query.set('user', user);
    const request = (this.requests += 1);
    try {
      const [page, state] = await Promise.all([ask<Sanctions>('GET', `rooms/${room}/sanctions?${query.toString()}`), ask<ChatState>('GET', `rooms/${room}/state`)]);
      if (request === this.requests) this.fill(JSON.stringify([page, state, after]), this.sanctionList(page), this.stateList(state));
    } catch (error) {
      if (request === this.requests) this.fill('', [make('p', 'dim', `Not available: ${error instanceof Error ? error.message : ''}`)], []);
    }
  }

  /** Content that has not changed stays, so that a refresh does not take the focus. */
  private fill(key: string, sanctions: readonly HTMLElement[], state: readonly HTMLElement[]): void {
    if (key !== '' && key === this.drawn) return;
    this.drawn = key;
    this.sanctions.replaceChildren(...sanctions);
    this.state.replaceChildren(...state);
  }

  private turnTo(cursors: string[]): void {
    this.cursors = cursors;
    void this.show(this.room);
  }

  private sanctionList({ sanctions, total, next }: Sanctions): HTMLElement[] {
    const pages = make('div', 'undo');
    pages.append(make('span', 'dim', total === 0 ? 'None' : `${count(total)} in all`));
    if (this.cursors.length > 0) pages.append(makeButton('quiet small', 'Previous', () => this.turnTo(this.cursors.slice(0, -1))));
    if (next !== null) pages.append(makeButton('quiet small', 'Next', () => this.turnTo([...this.cursors, next])));
    return [...sanctions.flatMap((sanction) => sanction.penalties.map((penalty) => this.penaltyRow(sanction, penalty))), pages];
  }

  private penaltyRow({ user, address }: Sanction, { kind, until_unix_ms: until, by, with_user: withUser }: Penalty): HTMLElement {
    const name = user ?? `${address ?? ''}${withUser === null ? '' : ` (${withUser})`}`;
    const terms = `${kind === 'ban' ? 'Banned' : 'Muted'}${until === null ? '' : ` until ${new Date(until).toLocaleString()}`}${AUTHORS[by ?? ''] ?? ''}`;
    const question = { title: `Lift the ${kind} of ${name}`, text: `${kind === 'ban' ? 'A mute' : 'A ban'}, if there is one, stays in force.`, yes: `Lift the ${kind}` };
    return this.row(name, terms, 'Pardon…', question, { action: `un${kind}`, user, address });
  }

  private stateList({ mode, keys }: ChatState): HTMLElement[] {
    const switches = Object.entries(RESTRICTIONS).filter(([name]) => Reflect.get(mode, name) === true);
    const active = [...(mode.slow_s ? [`slow mode, ${mode.slow_s} s`] : []), ...switches.map(([, text]) => text)];
    const lift = { title: 'Lift the chat restrictions', text: 'Bans and mutes stay in force.', yes: 'Lift the restrictions' };
    const rows = keys.map(({ key, value }) => {
      const question = { title: `Remove the key ${key}`, text: 'Members see the change at once.', yes: 'Remove the key', harm: true };
      const body = key === 'pin' ? { action: 'pin', text: '' } : { action: 'set', key, value: '' };
      return this.row(key, value.length > MAX_VALUE ? `${value.slice(0, MAX_VALUE)}…` : value, 'Remove…', question, body);
    });
    if (active.length > 0) rows.unshift(this.row('Restrictions', active.join('; '), 'Lift…', lift, { action: 'mode' }));
    return rows.length === 0 ? [make('p', 'dim', 'None')] : rows;
  }

  private row(name: string, detail: string, label: string, question: Omit<Question, 'act'>, body: object): HTMLElement {
    const [row, about, room] = [make('div', 'undo'), make('span'), this.room];
    about.append(make('bdi', '', name), make('small', 'dim', detail));
    row.append(about, button(label, { ...question, act: () => moderate(room, body) }, () => void this.show(this.room)));
    return row;
  }
}

/** Buttons that delete a reported message and ban its author, as far as the report names them. */
export function reportActions(room: string, message: string | null, author: string | null, changed: () => void): HTMLElement {
  const actions = make('div', 'actions');
  if (message !== null) {
    const act = (): Promise<void> => moderate(room, { action: 'delete', ids: [message] });
    actions.append(button('Delete…', { title: 'Delete the message', text: 'It is removed for all viewers and from the history.', yes: 'Delete the message', harm: true, act }, changed));
  }
  if (author !== null) {
    const act = async (seconds: string): Promise<void> => {
      await moderate(room, { action: 'ban', user: author, seconds: seconds === '' ? null : Number(seconds) });
      await moderate(room, { action: 'clear', user: author });
    };
    const text = 'The user is removed from the chat, and their messages are deleted.';
    actions.append(button('Ban…', { title: `Ban ${author}`, text, yes: 'Ban the user', harm: true, choice: { label: 'For', options: TERMS }, act }, changed));
  }
  return actions;
}

function moderate(room: string, body: object): Promise<void> {
  return ask('POST', `rooms/${room}/moderation`, body);
}

function button(label: string, question: Question, changed: () => void): HTMLElement {
  return makeButton('quiet small', label, () => void confirm(question).then((done) => done && changed()));
}
