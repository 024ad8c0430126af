/** Times, sizes and states as people read them. Pure. */
import { DASH, count } from '../page/figures';
import type { Cluster, Links, Node, Room, Target } from './api';
import { t, word } from './text';

export function size(bytes: number): string {
  for (const [unit, size] of [['TB', 1e12], ['GB', 1e9], ['MB', 1e6], ['kB', 1e3]] as const) {
    if (bytes >= size) return `${(bytes / size).toFixed(bytes >= 100 * size ? 0 : 1)} ${unit}`;
  }
  return `${bytes} B`;
}

/** In its largest unit, and in the next if that is not 0. */
export function duration(seconds: number | undefined): string {
  if (seconds === undefined) return DASH;
  const parts = [['{count} d', seconds / 86_400], ['{count} h', (seconds / 3600) % 24], ['{count} min', (seconds / 60) % 60]] as const;
  const first = parts.findIndex(([, value]) => value >= 1);
  if (first < 0) return t('{count} s', { count: Math.floor(seconds) });
  return parts.slice(first, first + 2).flatMap(([unit, value]) => (value < 1 ? [] : t(unit, { count: Math.floor(value) }))).join(' ');
}

export function milliseconds(us: number): string {
  return `${(us / 1000).toFixed(us >= 10_000 ? 0 : 1)} ms`;
}

/** A local time, as `2026-03-01 20:00:05`. An unreadable recording has 0 for its times. */
export function time(unixMs: number | null | undefined): string {
  if (!unixMs) return DASH;
  const local = new Date(unixMs - new Date(unixMs).getTimezoneOffset() * 60_000);
  return Number.isNaN(local.getTime()) ? DASH : local.toISOString().replace('T', ' ').slice(0, -5);
}

export const clock = (unixMs: number): string => time(unixMs).slice(11, 16);
export const expiry = (unixS: number | null | undefined): string => (unixS ? time(unixS * 1000).slice(0, 16) : t('never'));

/** What the table of links leaves out. */
export function linkNotes({ links, total, missing }: Links): string {
  const sentences = total > links.length ? [t('The worst {count} of {total}.', { count: count(links.length), total: count(total) })] : [];
  for (const reason of new Set(missing.map((node) => node.reason))) {
    const ids = missing.filter((node) => node.reason === reason).map(({ node }) => node);
    sentences.push(t('No report from {nodes}: {reason}.', { nodes: list(ids), reason: word(reason.replaceAll('_', ' ')) }));
  }
  return sentences.join(' ');
}

function list(ids: readonly string[]): string {
  return ids.length > 3 ? t('{count} nodes', { count: ids.length }) : ids.join(', ');
}

/** What should be changed about a room's stream. */
export function notes(room: Room): string[] {
  const advice = room.advice === undefined ? [] : [room.advice];
  const warnings = room.warnings.map(({ text }) => text);
  return [...new Set([...warnings, ...(room.stream?.warnings ?? []), ...advice])];
}

/** The state of a room; null is one that no node holds. */
export function roomState(room: Room | null): string {
  return room === null ? 'offline' : { live: 'live', grace: 'waiting for publisher', idle: 'offline', '': 'home is not responding' }[room.state ?? ''];
}

/** The state of a restream target, a source or a rendition. */
export function taskState({ state, reason, bytes, since_unix_ms: since }: Pick<Target, 'state' | 'reason' | 'bytes' | 'since_unix_ms'>, nowMs = Date.now()): string {
  if (state === 'live') return t('live for {time}, {size}', { time: duration(Math.max(0, nowMs - (since ?? nowMs)) / 1000), size: size(bytes ?? 0) });
  return word(state ?? 'home is not responding') + (reason === undefined ? '' : `: ${reason}`);
}

/** A node's state. One that was shut down in order is `stopped`, unless the cluster depends on it. */
export function stateOf({ state, stopped, roles }: Node): string {
  return stopped && roles.every((role) => role === 'edge' || role === 'transcode') ? 'stopped' : state;
}

/** How the cluster is, in one sentence, the worst first. */
export function health({ leader, nodes, source = 'leader' }: Pick<Cluster, 'leader' | 'nodes' | 'source'>): { text: string; good: boolean } {
  const named = (state: string): string[] => nodes.filter((node) => stateOf(node) === state).map((node) => node.id);
  const [down, draining] = [named('down'), named('draining')];
  if (leader === null || source !== 'leader') return { text: t('No leader: rooms continue, but nothing can be changed'), good: false };
  if (down.length > 0) return { text: t('Down: {nodes}', { nodes: list(down) }), good: false };
  if (draining.length > 0) return { text: t('Draining: {nodes}', { nodes: list(draining) }), good: true };
  const up = named('up').length;
  return { text: up === 1 ? t('The node is up') : t('All {count} nodes are up', { count: up }), good: true };
}
