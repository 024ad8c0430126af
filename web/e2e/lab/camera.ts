/**
 * A live source whose pictures tell when they were taken, at next to no cost in CPU.
 *
 * A clip with the number of each frame in its top rows is sent in a loop by the wall clock. Like an encoder it does not
 * wait for the network: what cannot be sent queues up.
 */
import { readFileSync } from 'node:fs';
import { encode, FFMPEG, file, start } from './programs';

/** Black and white cells of the number, the lowest bit at the left. */
export const CELLS = 16;
const FRAME_MS = 40;
/** A whole number of pictures and of AAC frames. */
const LOOP_MS = 24_000;
const FLV_HEADER_BYTES = 13;
const AUDIO_TAG = 8;

/** Two video tracks: their sizes and kbit/s, and the seconds between key frames. */
export interface Ladder {
  readonly sizes: readonly [string, string];
  readonly kbits: readonly [number, number];
  readonly gopS: number;
}

const SMALL: Ladder = { sizes: ['160x96', '128x72'], kbits: [1_000, 200], gopS: 1 };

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
function readClip({ sizes, kbits, gopS }: Ladder): { head: Buffer; frames: Buffer[] } {
  const name = `camera-${kbits.join('-')}.flv`;
  // Noise below the number makes small pictures need the whole bit rate.
  const luma = `if(lt(Y,H/3),16+219*mod(floor(N/pow(2,floor(X*${CELLS}/W))),2),255*random(0))`;
  const pictures = `color=s=${sizes[0]}:r=${1000 / FRAME_MS},geq=lum='${luma}':cb=128:cr=128,split[a][b];[b]scale=${sizes[1]}[c]`;
  const rates = kbits.map((rate, n) => `-b:v:${n} ${rate}k -maxrate:v:${n} ${rate}k -bufsize:v:${n} ${rate}k/4`);
  const video = `-c:v libx264 -preset ultrafast -tune zerolatency -g ${(gopS * 1000) / FRAME_MS} ${rates.join(' ')}`;
  const tracks = `-filter_complex "${pictures};sine=r=48000[s]" -map [a] -map [c] -map [s]`;
  encode(name, `${tracks} ${video} -c:a aac -b:a 64k -t ${LOOP_MS / 1000 + 1}`);
  const clip = readFileSync(file(name));
  const tags = [];
  for (let at = FLV_HEADER_BYTES; at < clip.length; ) {
    const length = 11 + clip.readUIntBE(at + 1, 3) + 4;
    tags.push(clip.subarray(at, (at += length)));
  }
  // The sound begins before the pictures, by its encoder's delay.
  const first = tags.findIndex((tag) => tag[0] === AUDIO_TAG && tag[12] === 1);
  const head = Buffer.concat([clip.subarray(0, FLV_HEADER_BYTES), ...tags.slice(0, first)]);
  return { head, frames: tags.slice(first, tags.findIndex((tag) => timestampMs(tag) >= LOOP_MS)) };
}

function timestampMs(tag: Buffer): number {
  return tag.readUIntBE(4, 3);
}
