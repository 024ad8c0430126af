/** Copies the entries of the client package into the examples, one file each, so that they need no build step. */
import { join } from 'node:path';
import { build } from 'vite';

const examples = join(import.meta.dirname, '../docs/examples');

export const MINI_PROGRAM = {
  folder: join(examples, 'miniprogram/lib'),
  entry: 'src/talk/mini-program.ts',
  file: 'room.js',
  format: 'cjs',
  // What the oldest phones that WeChat supports run.
  target: 'es2018',
};

export const WEB_PAGE = {
  folder: join(examples, 'web'),
  entry: 'src/talk/web-page.ts',
  file: 'room.js',
  format: 'es',
  target: 'es2022',
};

export const WEB_PLAYER = { ...WEB_PAGE, entry: 'src/player/index.ts', file: 'player.js' };

/** @param {import("./examples.d.mts").Example} example @param {string} folder */
export async function bundle({ entry, file, format, target }, folder) {
  await build({
    configFile: false,
    logLevel: 'warn',
    build: {
      outDir: folder,
      emptyOutDir: false,
      minify: false,
      target,
      lib: { entry: join(import.meta.dirname, entry), formats: [format], fileName: () => file },
      // The example plays HLS only, with hls.js from a script of its own.
      rolldownOptions: { external: ['hls.js/light', './flv-engine'], output: { codeSplitting: false, paths: { 'hls.js/light': './hls.js' } } },
    },
  });
}

if (process.argv[1] === import.meta.filename) {
  for (const example of [MINI_PROGRAM, WEB_PAGE, WEB_PLAYER]) await bundle(example, example.folder);
}
