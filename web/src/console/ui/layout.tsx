/** The parts that all views are made of. */
import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import type { Warning } from '../api';
import { href, hrefWith, navigate, type Route } from '../route';
import { t, word, type Text } from '../text';
import type { Query } from './query';

export function Section({ title, actions, children }: { title: string; actions?: ComponentChildren; children: ComponentChildren }) {
  return (
    <section>
      <div class="title"><h2>{title}</h2><span class="actions">{actions}</span></div>
      {children}
    </section>
  );
}

export function Trouble({ error, isStale = false }: { error: Error; isStale?: boolean }) {
  return <p class="trouble" role="alert">{error.message}{isStale && ` ${t('What you see is from before.')}`}</p>;
}

export const Empty = ({ children }: { children: ComponentChildren }) => <p class="empty">{children}</p>;

/** The data of a query, or why there is none. */
export function Loaded<T>({ query: { data, error }, children }: { query: Query<T>; children: (data: T) => ComponentChildren }) {
  return (
    <>
      {error && <Trouble error={error} isStale={data !== undefined} />}
      {data === undefined ? !error && <p class="empty" aria-busy="true">{t('Loading…')}</p> : children(data)}
    </>
  );
}

export interface Column<Row> {
  /** That of actions needs none. */
  readonly name?: string;
  readonly cell: (row: Row) => ComponentChildren;
  readonly kind?: 'number' | 'actions';
}

/** On a phone, each row is a card with the names of its columns. */
export function Table<Row>({ label, rows, id, columns, empty }: { label: string; rows: readonly Row[]; id: (row: Row) => string; columns: readonly Column<Row>[]; empty: string }) {
  if (rows.length === 0) return <Empty>{empty}</Empty>;
  return (
    <div class="scroll" tabIndex={0} role="group" aria-label={label}>
      <table>
        <thead><tr>{columns.map(({ name = t('Actions'), kind }) => <th key={name} class={kind}>{kind === 'actions' ? <span class="unseen">{name}</span> : name}</th>)}</tr></thead>
        <tbody>
          {rows.map((row) => <tr key={id(row)}>{columns.map(({ name = t('Actions'), cell, kind }) => <td key={name} class={kind} data-name={name}><div>{cell(row)}</div></td>)}</tr>)}
        </tbody>
      </table>
    </div>
  );
}

export type Fact = readonly [name: string, value: ComponentChildren];

export function Facts({ rows }: { rows: readonly Fact[] }) {
  return <dl class="pairs">{rows.map(([name, value]) => <div key={name}><dt dir="auto">{name}</dt><dd>{value}</dd></div>)}</dl>;
}

export function Tiles({ rows }: { rows: readonly Fact[] }) {
  return <dl class="tiles">{rows.map(([name, value]) => <div key={name}><dt>{name}</dt><dd>{value}</dd></div>)}</dl>;
}

export const State = ({ state }: { state: string }) => <span class="state" data-state={state}>{word(state)}</span>;

export const Note = ({ text, severity = 'warning' }: Pick<Warning, 'text'> & Partial<Warning>) => <p class="note" data-severity={severity}>{text}</p>;

export const RoomLink = ({ room }: { room: string }) => (room.includes('*') ? <>{room}</> : <a href={href(`rooms/${room}`)}>{room}</a>);

/** Links to the parts of a view. The first is the one without a name in the address. */
export function Tabs({ base, current, tabs }: { base: string; current: string; tabs: Readonly<Record<string, { name: Text }>> }) {
  return (
    <nav class="tabs" aria-label={t('Sections')}>
      {Object.entries(tabs).map(([path, { name }], at) => <a key={path} href={href(at === 0 ? base : `${base}/${path}`)} aria-current={path === current ? 'page' : undefined}>{t(name)}</a>)}
    </nav>
  );
}

/** The name and the entry of the tab that an address names, or of the first. */
export function tabOf<Tab>(tabs: Readonly<Record<string, Tab>>, name: string | undefined): [string, Tab] {
  const all = Object.entries(tabs);
  return (all.find(([known]) => known === name) ?? all[0]) as [string, Tab];
}

/** Pages are in the browser's history, so Back leads to the previous one. */
export function Pager({ route, next }: { route: Route; next: string | number | null }) {
  if (next === null && !route.query.has('after')) return null;
  return (
    <p class="actions pager">
      {route.query.has('after') && <a href={hrefWith({})}>{t('First page')}</a>}
      {next !== null && <a href={hrefWith({ after: next })}>{t('Next page')}</a>}
    </p>
  );
}

/** A choice that is kept in the address as the parameter `name`. */
export function Parameter({ name, label, value, options }: { name: string; label: string; value: string; options: readonly (readonly [string, string])[] }) {
  return (
    <select aria-label={label} value={value} onChange={(event) => navigate(hrefWith({ [name]: event.currentTarget.value }))}>
      {options.map(([option, text]) => <option key={option} value={option}>{text}</option>)}
    </select>
  );
}

/** A form whose fields are kept in the address under their names. */
export function Search({ children }: { children: ComponentChildren }) {
  const submit = (event: Event): void => {
    event.preventDefault();
    const inputs = [...(event.currentTarget as HTMLFormElement).querySelectorAll('input')];
    navigate(hrefWith(Object.fromEntries(inputs.map((input) => [input.name, input.type === 'checkbox' && !input.checked ? '' : input.value.trim()]))));
  };
  const onChange = (event: Event): void => void ((event.target as HTMLInputElement).type === 'checkbox' && submit(event));
  return <form class="search" role="search" autocomplete="off" onSubmit={submit} onChange={onChange}>{children}<button class="quiet small">{t('Search')}</button></form>;
}

/** A field of a {@link Search}. It follows the address, as after Back. */
export function SearchField({ route, name, label, type = 'search' }: { route: Route; name: string; label: string; type?: 'search' | 'date' | 'checkbox' }) {
  const value = route.query.get(name) ?? '';
  const input = useRef<HTMLInputElement>(null);
  useLayoutEffect(() => void Object.assign(input.current ?? {}, type === 'checkbox' ? { checked: value !== '' } : { value }), [value]);
  if (type === 'search') return <input ref={input} name={name} type="search" placeholder={label} aria-label={label} spellcheck={false} />;
  return <label class="check">{type === 'date' ? <>{label}<input ref={input} name={name} type="date" max="9999-12-31" /></> : <><input ref={input} name={name} type="checkbox" />{label}</>}</label>;
}
