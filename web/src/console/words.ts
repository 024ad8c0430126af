/** Figures as people read them. Pure. */
import type { Cluster, Links, Node, Room, Target } from './api';

const DASH = '–';

export function count(number: number | null | undefined): string {
  return number === null || number === undefined ? DASH : number.toLocaleString('en-US');
}

export function rate(bps: number | null | undefined): string {
  if (bps === null || bps === undefined) return DASH;
  for (const [unit, size] of [['Gbit/s', 1e9], ['Mbit/s', 1e6], ['kbit/s', 1e3]] as const) {
    if (bps >= size) return `${(bps / size).toFixed(bps >= 100 * size ? 0 : 1)} ${unit}`;
  }
  return `${bps} bit/s`;
}

export function size(bytes: number): string {
  for (const [unit, size] of [['TB', 1e12], ['GB', 1e9], ['MB', 1e6], ['kB', 1e3]] as const) {
    if (bytes >= size) return `${(bytes / size).toFixed(bytes >= 100 * size ? 0 : 1)} ${unit}`;
  }
  return `${bytes} B`;
}

export function duration(seconds: number | undefined): string {
  if (seconds === undefined) return DASH;
  const [days, hours, minutes] = [Math.floor(seconds / 86_400), Math.floor(seconds / 3600) % 24, Math.floor(seconds / 60) % 60];
  if (days > 0) return `${days} d ${hours} h`;
  if (hours > 0) return `${hours} h ${minutes} min`;
  return minutes > 0 ? `${minutes} min` : `${Math.floor(seconds)} s`;
}

export function seconds(ms: number | undefined): string {
  return ms === undefined ? DASH : `${(ms / 1000).toFixed(1)} s`;
}

export function milliseconds(us: number): string {
  return `${(us / 1000).toFixed(us >= 10_000 ? 0 : 1)} ms`;
}

/** What the table of links leaves out. */
export function linkNotes({ links, total, missing }: Links): string {
  const sentences = [];
  if (total === 0) sentences.push('No links between nodes.');
  if (total > links.length) sentences.push(`The worst ${count(links.length)} of ${count(total)}.`);
  for (const reason of new Set(missing.map((node) => node.reason))) {
    const ids = missing.filter((node) => node.reason === reason).map(({ node }) => node);
    sentences.push(`No report from ${list(ids)}: ${reason.replaceAll('_', ' ')}.`);
  }
  return sentences.join(' ');
}

function list(ids: readonly string[]): string {
  return ids.length > 3 ? `${ids.length} nodes` : ids.join(', ');
}

export function picture(room: Pick<Room, 'stream'>): string {
  const video = room.stream?.video;
  if (video === undefined) return room.stream?.audio === undefined ? DASH : 'audio only';
  const fps = video.fps_milli === undefined ? '' : ` ${Math.round(video.fps_milli / 1000)} fps`;
  return `${video.width}×${video.height}${fps}`;
}

/** Properties of a room's stream, each with its name. */
export function streamFacts(room: Pick<Room, 'stream' | 'uplink'>): [string, string][] {
  const { video, audio } = room.stream ?? {};
  const stream: [string, string][] = [];
  if (video !== undefined) {
    stream.push(['Video', `${picture(room)}, ${video.codec} ${video.profile}`], ['Bit rate', rate(video.bitrate_bps)]);
    stream.push(['Key frames', `every ${seconds(video.key_interval_ms)}`]);
  }
  if (audio !== undefined) stream.push(['Audio', `${audio.codec} ${audio.sample_rate / 1000} kHz, ${audio.channels} channels, ${rate(audio.bitrate_bps)}`]);
  const { uplink } = room;
  if (uplink?.rtt_ms !== undefined) stream.push(['Round trip', `${uplink.rtt_ms} ms`]);
  if (uplink !== undefined) stream.push(['Packet loss', `${uplink.loss_permille / 10} %, ${uplink.unrecovered} not recovered`]);
  return stream;
}

/** Bits per second of picture and sound together, once measured. */
export function bitrate({ stream }: Pick<Room, 'stream'>): number | undefined {
  const measured = [stream?.video?.bitrate_bps, stream?.audio?.bitrate_bps].filter((bps) => bps !== undefined);
  return measured.length === 0 ? undefined : measured.reduce((sum, bps) => sum + bps, 0);
}

/** What should be changed about a room's stream. */
export function notes(room: Room): string[] {
  const advice = room.advice === undefined ? [] : [room.advice];
  const warnings = room.warnings.map(({ text }) => text);
  return [...new Set([...warnings, ...(room.stream?.warnings ?? []), ...advice])];
}

/** How a server fares that the stream is pushed to. */
export function forwarding({ state, reason, bytes, since_unix_ms: since }: Target, nowMs: number): string {
  const lasted = since === undefined ? '' : ` for ${duration(Math.max(0, nowMs - since) / 1000)}`;
  const why = reason === undefined ? '' : `: ${reason}`;
  switch (state) {
    case 'idle':
      return 'waits for a stream';
    case 'connecting':
      return `connecting${why}`;
    case 'live':
      return `live${lasted}, ${((bytes ?? 0) / 1e6).toFixed(1)} MB sent`;
    case 'failed':
      return `failed${why}`;
    default:
      return 'home is not responding';
  }
}

/** A node's state. One that was shut down in order is `stopped`, unless the cluster depends on it. */
export function stateOf({ state, stopped, roles }: Node): string {
  return stopped && roles.every((role) => role === 'edge' || role === 'transcode') ? 'stopped' : state;
}

/** How the cluster is, in one sentence, the worst first. */
export function health({ leader, nodes }: Pick<Cluster, 'leader' | 'nodes'>): { text: string; good: boolean } {
  const named = (state: string): string[] => nodes.filter((node) => stateOf(node) === state).map((node) => node.id);
  const [down, draining] = [named('down'), named('draining')];
  if (leader === null) return { text: 'No leader: rooms go on, nothing can be changed', good: false };
  if (down.length > 0) return { text: `Down: ${list(down)}`, good: false };
  if (draining.length > 0) return { text: `Draining: ${list(draining)}`, good: true };
  const up = named('up').length;
  return { text: up === 1 ? 'The node is up' : `All ${up} nodes are up`, good: true };
}
