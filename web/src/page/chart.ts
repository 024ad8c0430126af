/** A small bar chart over time, with its scale in words and each value in a tooltip. */
import './chart.css';
import { make } from './element';

export interface Bar {
  readonly label: string;
  readonly value: number;
}

export function barChart(title: string, bars: readonly Bar[], format: (value: number) => string): HTMLElement {
  const peak = Math.max(0, ...bars.map(({ value }) => value));
  const [chart, caption, plot, axis] = [make('figure', 'chart'), make('figcaption'), make('div', 'chart-plot'), make('div', 'chart-axis')];
  for (const { label, value } of bars) {
    const bar = plot.appendChild(make('span'));
    bar.title = `${label} · ${format(value)}`;
    bar.style.setProperty('--share', `${(100 * value) / (peak || 1)}%`);
  }
  caption.append(make('span', '', title), make('span', '', `at most ${format(peak)}`));
  axis.append(make('span', '', bars[0]?.label), make('span', '', bars[bars.length - 1]?.label));
  chart.append(caption, plot, axis);
  return chart;
}
