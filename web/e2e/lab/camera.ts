/**
 * A live source whose pictures tell when they were taken, at next to no cost in CPU.
 *
 * A clip with the number of each frame in its top rows is sent in a loop by the wall clock. Like an encoder it does not
 * wait for the network: what cannot be sent queues up.
 */
import { readFileSync } from 'node:fs';
import { encode, FFMPEG, file, start } from './programs.ts';

/** Black and white cells of the number, the lowest bit at the left. */
export const CELLS = 16;
const FRAME_MS = 40;
/** A whole number of pictures and of AAC frames. */
const LOOP_MS = 24_000;
const FLV_HEADER_BYTES = 13;
const [VIDEO_TAG, SCRIPT_TAG] = [9, 18];
/** The packet type of AAC and H.264 frames. */
const CODED_FRAME = 1;

/** Two video tracks and sound. */
export interface Ladder {
  readonly name: string;
  /** The height of the first track. */
  readonly height: number;
  /** ffmpeg's filters, which make `[a]` and `[c]`, and the options of its encoder. */
  readonly pictures: string;
  readonly options: string;
}

const FPS = 1000 / FRAME_MS;
const NUMBER = `16+219*mod(floor(N/pow(2,floor(X*${CELLS}/W))),2)`;
const limit = (track: number, kbit: number, bufferS: number): string => `-b:v:${track} ${kbit}k -maxrate:v:${track} ${kbit}k -bufsize:v:${track} ${kbit * bufferS}k`;

/** Small pictures that cost no CPU. Noise below the number makes them need the whole bit rate, evenly. */
export function noise(width: number, height: number, kbits: readonly [number, number], gopS: number): Ladder {
  return {
    name: kbits.join('-'),
    height,
    pictures: `color=s=${width}x${height}:r=${FPS},geq=lum='if(lt(Y,H/3),${NUMBER},255*random(0))':cb=128:cr=128,split[a][b];[b]scale=128x72[c]`,
    options: `-preset ultrafast -tune zerolatency -g ${gopS * FPS} ${kbits.map((kbit, track) => limit(track, kbit, 0.25)).join(' ')}`,
  };
}

/** 6 Mbit/s with B-frames and key frames of 300 kB, which a fixed texture causes; and 360p at 400 kbit/s. */
export const FULL_HD: Ladder = {
  name: '1080p',
  height: 1080,
  pictures: [
    `smptehdbars=s=1920x1080:r=${FPS},noise=c0s=13,trim=end_frame=1,loop=-1:1[still]`,
    `testsrc2=s=640x400:r=${FPS},noise=c0s=14:c0f=t[moving]`,
    `color=s=${2 * CELLS}x2:r=${FPS},geq=lum='${NUMBER}':cb=128:cr=128,scale=1920x288:flags=neighbor[number]`,
    '[still][moving]overlay=64:384[scene];[scene][number]overlay,split[a][b];[b]scale=640x360[c]',
  ].join(';'),
  options: `-preset superfast -g ${2 * FPS} -sc_threshold 0 -bf:v:0 2 -b_strategy 0 -qp:v:0 28 -bf:v:1 0 ${limit(1, 400, 1)}`,
};

const SMALL = noise(160, 96, [1_000, 200], 1);

export class Camera {
  private readonly beganMs: number;
  private readonly timer;
  private readonly encoder;

  /** Pushes from `host` to `url`: the first track of `ladder`, with `hasLadder` the second too, and sound. */
  constructor(host: string, url: string, hasLadder: boolean, ladder = SMALL) {
    const { head, frames } = readClip(ladder);
    const input = '-analyzeduration 200000 -fpsprobesize 0 -f flv -i -';
    const output = `-map ${hasLadder ? '0:v' : '0:v:0'} -map 0:a -c copy -flush_packets 1 -tcp_nodelay 1 -f flv ${url}`;
    this.encoder = start('camera', `ip netns exec ${host} '${FFMPEG}' -v warning ${input} ${output}`);
    this.encoder.stdin?.write(head);
    this.beganMs = Date.now();
    let sent = 0;
    this.timer = setInterval(() => {
      for (; ; sent++) {
        const tag = Buffer.from(frames[sent % frames.length]!);
        const dueMs = timestampMs(tag) + Math.floor(sent / frames.length) * LOOP_MS;
        if (this.beganMs + dueMs > Date.now()) return;
        tag.writeUIntBE(dueMs, 4, 3);
        this.encoder.stdin?.write(tag);
      }
    }, FRAME_MS / 2);
  }

  /** The age of the picture with this number at `nowMs`. */
  ageS(frame: number, nowMs: number): number {
    return ((nowMs - this.beganMs - frame * FRAME_MS) % LOOP_MS) / 1000;
  }

  stop(): void {
    clearInterval(this.timer);
    this.encoder.stdin?.end();
  }
}

/** The clip's header with metadata and configurations, and the tags of one loop. */
function readClip(ladder: Ladder): { head: Buffer; frames: Buffer[] } {
  const [name, { pictures, options }] = [`camera-${ladder.name}.flv`, ladder];
  const tracks = `-filter_complex "${pictures};sine=r=48000[s]" -map [a] -map [c] -map [s]`;
  encode(name, `${tracks} -c:v libx264 ${options} -c:a aac -b:a 64k -t ${LOOP_MS / 1000 + 1}`);
  const clip = readFileSync(file(name));
  const tags = [];
  for (let at = FLV_HEADER_BYTES; at < clip.length; ) {
    const length = 11 + clip.readUIntBE(at + 1, 3) + 4;
    tags.push(clip.subarray(at, (at += length)));
  }
  const first = tags.findIndex((tag) => tag[0] !== SCRIPT_TAG && tag[12] === CODED_FRAME);
  const [head, media] = [Buffer.concat([clip.subarray(0, FLV_HEADER_BYTES), ...tags.slice(0, first)]), tags.slice(first)];
  // Each track begins at its own time, by its encoder's delay. The second video track has extended headers.
  const trackOf = (tag: Buffer): number => (tag[0] === VIDEO_TAG && tag[11]! >= 0x80 ? 0 : tag[0]!);
  const beginsMs = new Map(media.toReversed().map((tag) => [trackOf(tag), timestampMs(tag)]));
  return { head, frames: media.filter((tag) => timestampMs(tag) < beginsMs.get(trackOf(tag))! + LOOP_MS) };
}

function timestampMs(tag: Buffer): number {
  return tag.readUIntBE(4, 3);
}
