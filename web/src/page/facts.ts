/** Lists of facts and warnings about a room, as the console and the health page show them. */
import './facts.css';
import type { Warning } from '../console/openapi';
import { make } from './element';

export function factList(title: string, rows: readonly (readonly [string, string])[]): HTMLElement {
  const section = make('section');
  const facts = make('dl', 'facts');
  for (const [name, value] of rows) facts.append(make('dt', '', name), make('dd', '', value));
  section.append(make('h3', '', title), facts);
  return section;
}

export function warningBox({ code, text, severity = 'warning' }: Pick<Warning, 'code' | 'text'> & Partial<Warning>): HTMLElement {
  const box = make('p', 'warning', text);
  box.dataset['severity'] = severity;
  box.prepend(make('code', '', `${severity} ${code}`));
  return box;
}
