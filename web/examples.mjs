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
  entry: 'src/element/index.ts',
  file: 'element.js',
  format: 'es',
  target: 'es2022',
};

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
    },
  });
}

if (process.argv[1] === import.meta.filename) {
  for (const example of [MINI_PROGRAM, WEB_PAGE]) await bundle(example, example.folder);
}
