/**
 * The list of messages: follows the newest unless the viewer has scrolled back, and offers actions on the line that
 * is chosen by a tap or by the arrow keys. Only so many lines are kept: a page that is open for a day does not grow.
 */
import { byId, make } from '../page/element';
import type { Item } from './frames';
import { contentOf, quoteOf } from './line';
import { setting } from './settings';

/** Lines kept while the list follows the newest, and while the viewer reads older ones. */
const MAX_LINES = 200;
const MAX_READ_LINES = 1_000;
/** So near its end, in pixels, the list follows. */
const NEAR_END_PX = 40;

interface Line {
  readonly item: Item;
  readonly element: HTMLElement;
}

export class MessageList {
  /** The viewer, for replies and mentions. */
  readonly viewer = { id: '', name: '' };
  private readonly list = byId('talk-list', HTMLOListElement);
  private readonly scroll = byId('talk-scroll', HTMLElement);
  private readonly news = byId('talk-new', HTMLButtonElement);
  private readonly actions = make('span', 'talk-acts');
  private lines: Line[] = [];
  private follows = true;
  private lastTop = 0;

  constructor(private readonly actionsOf: (item: Item) => HTMLElement[]) {
    setting('announce', ({ checked }) => this.scroll.setAttribute('aria-live', checked ? 'polite' : 'off'));
    this.news.addEventListener('click', () => this.toEnd());
    this.list.addEventListener('keydown', (event) => this.step(event));
    this.scroll.addEventListener('scroll', () => {
      const { scrollHeight, scrollTop, clientHeight } = this.scroll;
      this.follows = scrollHeight - scrollTop - clientHeight < NEAR_END_PX || (this.follows && scrollTop >= this.lastTop);
      this.lastTop = scrollTop;
      if (this.follows) this.news.hidden = true;
    });
    new ResizeObserver(() => this.follows && this.toEnd()).observe(this.scroll);
  }

  /** The oldest message, unless the list has no room for older ones. */
  get oldest(): Item | undefined {
    return this.lines.length < MAX_READ_LINES ? this.lines.find(({ item }) => item.t === 'chat')?.item : undefined;
  }

  find(id: string | undefined): Item | undefined {
    return this.lines.find(({ item }) => item.id === id)?.item;
  }

  append(item: Item): void {
    if (item.combo !== undefined) this.remove((old) => old.combo === item.combo);
    if (item.u?.id === this.viewer.id) this.viewer.name = item.u.n ?? '';
    const line = this.line(item);
    if (line === null) return;
    this.lines.push(line);
    this.list.append(line.element);
    while (this.lines.length > (this.follows ? MAX_LINES : MAX_READ_LINES)) this.lines.shift()?.element.remove();
    if (item.t !== 'join') this.news.hidden = this.follows;
  }

  /** Adds a page of history; the lines in view stay where they are. */
  prepend(items: readonly Item[]): void {
    const fromEnd = this.scroll.scrollHeight - this.scroll.scrollTop;
    const older = items.flatMap((item) => this.line(item) ?? []);
    this.lines.unshift(...older);
    this.list.prepend(...older.map(({ element }) => element));
    this.quoteAnew(items);
    this.scroll.scrollTop = this.scroll.scrollHeight - fromEnd;
  }

  /** Removes items, from the replies that quote them too, and returns them. */
  remove(isMeant: (item: Item) => boolean): Item[] {
    const gone = this.lines.filter(({ item }) => isMeant(item));
    this.lines = this.lines.filter(({ item }) => !isMeant(item));
    for (const { element } of gone) element.remove();
    const items = gone.map(({ item }) => item);
    this.quoteAnew(items);
    return items;
  }

  /** Scrolls to what was appended, unless the viewer reads older lines. */
  follow(): void {
    if (this.follows) this.toEnd();
  }

  toEnd(): void {
    this.follows = this.news.hidden = true;
    this.scroll.scrollTop = this.scroll.scrollHeight;
    this.lastTop = this.scroll.scrollTop;
  }

  private quoteAnew(changed: readonly Item[]): void {
    for (const { item, element } of this.lines) {
      if (changed.some(({ id }) => id === item.re)) element.querySelector('.talk-quote')?.replaceChildren(...quoteOf(this.find(item.re)));
    }
  }

  private line(item: Item): Line | null {
    const content = contentOf(item);
    if (content.length === 0 || this.find(item.id) !== undefined) return null;
    const [element, quoted, { id, name }] = [make('li', `talk-line ${item.t}`), this.find(item.re), this.viewer];
    if (item.re !== undefined) element.appendChild(make('span', 'talk-quote')).append(...quoteOf(quoted));
    element.append(...content);
    element.classList.toggle('mention', quoted?.u?.id === id || (name !== '' && (item.x ?? '').includes(`@${name}`)));
    element.tabIndex = -1;
    if (item.t === 'wait' || item.t === 'report') element.appendChild(make('span', 'talk-acts')).append(...this.actionsOf(item));
    element.addEventListener('focus', () => {
      if (item.t !== 'chat' || this.actions.parentElement === element) return;
      element.appendChild(this.actions).replaceChildren(...this.actionsOf(item));
    });
    return { item, element };
  }

  private step(event: KeyboardEvent): void {
    if (event.key !== 'ArrowUp' && event.key !== 'ArrowDown') return;
    event.preventDefault();
    const lines = this.lines.filter(({ item }) => item.t !== 'join');
    const at = lines.findIndex(({ element }) => element.contains(document.activeElement));
    lines[at < 0 ? lines.length - 1 : at + (event.key === 'ArrowUp' ? -1 : 1)]?.element.focus();
  }
}
