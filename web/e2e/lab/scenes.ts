/**
 * Clips whose frames show which scene they belong to and whether they are intact, at any size.
 *
 * Each scene is a moving wave of luma around a mean of its own. A frame with another mean or deviation is corrupt.
 */
import { encode, run } from './programs.ts';

const MEANS = { before: 60, slate: 105, after: 150, tail: 195 };
export type Scene = keyof typeof MEANS;
const AMPLITUDE = 25;
const TOLERANCE = 5;
export const FPS = 25;
/** The tail lets players that lag show all of the scene before it; xgplayer starts at the oldest segment. */
export const SECONDS = { before: 15, slate: 1 / FPS, after: 10, tail: 22 };

/** The luma of `frames` decoded frames, in video range. */
export interface Luma {
  readonly mean: number;
  readonly deviation: number;
  readonly frames: number;
}

export function sceneOf({ mean, deviation }: Luma): Scene | 'blank' | 'corrupt' {
  // Players show black while they have no frame.
  if (mean < 16 + TOLERANCE && deviation < 1) return 'blank';
  const scene = (Object.keys(MEANS) as Scene[]).find((name) => Math.abs(mean - MEANS[name]) < TOLERANCE);
  return scene !== undefined && Math.abs(deviation - AMPLITUDE / Math.SQRT2) < TOLERANCE ? scene : 'corrupt';
}

/** Also runs in pages, so it uses nothing of this module. */
export function lumaOf(values: ArrayLike<number>, frames: number): Luma {
  let [sum, squares] = [0, 0];
  for (let at = 0; at < values.length; at++) {
    sum += values[at]!;
    squares += values[at]! ** 2;
  }
  const mean = sum / values.length;
  return { mean, deviation: Math.sqrt(Math.max(0, squares / values.length - mean ** 2)), frames };
}

/** One scene without audio. As by ffmpeg's default, it has B-frames, and no parameter sets in key frames. */
export function encodeScene(scene: Scene, size: string, fromS = 0): string {
  const name = `${scene}-${size}-${fromS}.flv`;
  const wave = `geq=lum='${MEANS[scene]}+${AMPLITUDE}*sin(2*PI*(X/W+Y/H+N/${FPS}))':cb=128:cr=128`;
  const video = `-c:v libx264 -preset veryfast -sc_threshold 0 -g ${FPS} -output_ts_offset ${fromS + 1}`;
  encode(name, `-f lavfi -i "color=s=${size}:r=${FPS}:d=${SECONDS[scene]},${wave}" ${video}`);
  return name;
}

/** Scenes in a row with continuous audio. A new size brings a new sequence header. */
export function encodeClip(scenes: readonly (readonly [Scene, string])[]): string {
  const name = `${scenes.flat().join('-')}.flv`;
  let fromS = 0;
  for (const [scene, size] of scenes) {
    const part = encodeScene(scene, size, fromS);
    // The header of an FLV file has 13 bytes.
    run(fromS === 0 ? `cp ${part} joined.flv` : `tail -c +14 ${part} >>joined.flv`);
    fromS += SECONDS[scene];
  }
  encode(name, `-i joined.flv -f lavfi -i sine=r=48000:d=${fromS} -c:v copy -c:a aac -ac 2`);
  return name;
}
