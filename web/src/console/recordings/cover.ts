/**
 * The cover of a recording. An `img` cannot send the API token, and the console's content security policy allows no
 * `blob:` images, so the cover is fetched and drawn on a canvas.
 */
import { make } from '../../page/element';
import { send, type Recording } from '../api';
import { pathOf } from './words';

const [WIDTH, HEIGHT] = [192, 108];

/** It stays blank for a recording without a cover. */
export function cover(recording: Recording): HTMLElement {
  const canvas = Object.assign(make('canvas'), { width: WIDTH, height: HEIGHT, ariaHidden: 'true' });
  if (recording.bytes > 0) draw(canvas, recording).catch(() => undefined);
  return canvas;
}

async function draw(canvas: HTMLCanvasElement, recording: Recording): Promise<void> {
  const image = await createImageBitmap(await (await send('GET', `${pathOf(recording)}/cover`)).blob());
  const scale = Math.min(WIDTH / image.width, HEIGHT / image.height);
  const [width, height] = [image.width * scale, image.height * scale];
  canvas.getContext('2d')?.drawImage(image, (WIDTH - width) / 2, (HEIGHT - height) / 2, width, height);
  image.close();
}
