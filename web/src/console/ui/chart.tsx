/** Bars over time, with the same values as a table for keyboards and screen readers. */
import { count } from '../../page/figures';
import { t } from '../text';
import { Facts } from './layout';

export interface Bar {
  readonly label: string;
  readonly value: number;
}

export function Chart({ title, bars }: { title: string; bars: readonly Bar[] }) {
  const peak = Math.max(0, ...bars.map(({ value }) => value));
  const scale = t('at most {count}', { count: count(peak) });
  return (
    <figure class="plot">
      <figcaption><b>{title}</b><span>{scale}</span></figcaption>
      <div class="bars" aria-hidden="true">
        {bars.map(({ label, value }) => <span key={label} title={`${label} · ${count(value)}`} style={{ '--share': `${(100 * value) / (peak || 1)}%` }} />)}
      </div>
      <p><span>{bars[0]?.label}</span><span>{bars.at(-1)?.label}</span></p>
      {peak > 0 && <details><summary>{t('Values')}</summary><Facts rows={bars.filter(({ value }) => value > 0).map(({ label, value }) => [label, count(value)])} /></details>}
    </figure>
  );
}

/** The parts of a whole, the largest first. */
export function Shares({ title, shares }: { title: string; shares: Readonly<Record<string, number>> }) {
  const entries = Object.entries(shares).filter(([, value]) => value > 0).sort(([, one], [, other]) => other - one);
  if (entries.length === 0) return null;
  const total = entries.reduce((sum, [, value]) => sum + value, 0);
  return (
    <figure class="plot shares">
      <figcaption><b>{title}</b></figcaption>
      {entries.map(([name, value]) => <p key={name}><bdi>{name}</bdi><meter aria-hidden="true" max={total} value={value} /><span>{count(value)}</span></p>)}
    </figure>
  );
}
