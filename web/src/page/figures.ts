/** Numbers and a stream's properties as people read them. Pure. */
import type { Room } from '../console/openapi';
import { translator } from './phrases';

export const DASH = '–';

const t = translator({
  'audio only': '仅音频', 'Video': '视频', 'Audio': '音频', 'Bit rate': '码率', 'Keyframes': '关键帧', 'Round trip': '往返时间', 'Packet loss': '丢包',
  'every {time}': '每 {time}', '{count} channels': '{count} 声道', '{count} not recovered': '{count} 个未恢复',
});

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

export function seconds(ms: number | undefined): string {
  return ms === undefined ? DASH : `${(ms / 1000).toFixed(1)} s`;
}

export function picture(room: Pick<Room, 'stream'>): string {
  const video = room.stream?.video;
  if (video === undefined) return room.stream?.audio === undefined ? DASH : t('audio only');
  const fps = video.fps_milli === undefined ? '' : ` ${Math.round(video.fps_milli / 1000)} fps`;
  return `${video.width}×${video.height}${fps}`;
}

/** Properties of a room's stream, each with its name. */
export function streamFacts(room: Pick<Room, 'stream' | 'uplink'>): [string, string][] {
  const { video, audio } = room.stream ?? {};
  const stream: [string, string][] = [];
  if (video !== undefined) {
    stream.push([t('Video'), `${picture(room)}, ${video.codec} ${video.profile}`], [t('Bit rate'), rate(video.bitrate_bps)]);
    stream.push([t('Keyframes'), t('every {time}', { time: seconds(video.key_interval_ms) })]);
  }
  if (audio !== undefined) stream.push([t('Audio'), `${audio.codec} ${audio.sample_rate / 1000} kHz, ${t('{count} channels', { count: audio.channels })}, ${rate(audio.bitrate_bps)}`]);
  const { uplink } = room;
  if (uplink?.rtt_ms !== undefined) stream.push([t('Round trip'), `${uplink.rtt_ms} ms`]);
  if (uplink !== undefined) stream.push([t('Packet loss'), `${uplink.loss_permille / 10} %, ${t('{count} not recovered', { count: uplink.unrecovered })}`]);
  return stream;
}

/** Bits per second of video and audio together, once measured. */
export function bitrate({ stream }: Pick<Room, 'stream'>): number | undefined {
  const measured = [stream?.video?.bitrate_bps, stream?.audio?.bitrate_bps].filter((bps) => bps !== undefined);
  return measured.length === 0 ? undefined : measured.reduce((sum, bps) => sum + bps, 0);
}
