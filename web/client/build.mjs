// @ts-check
/** Builds the package into `dist/`, from the same sources as the player page. */
import { execFileSync } from 'node:child_process';
import { copyFileSync, cpSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { build } from 'vite';
import { MINI_PROGRAM, bundle } from '../examples.mjs';

process.chdir(import.meta.dirname);
const entry = {
  index: '../src/talk/web-page.ts',
  'mini-program': '../src/talk/mini-program.ts',
  element: '../src/element/index.ts',
  player: '../src/player/index.ts',
  replay: '../src/recording/index.ts',
};
for (const [format, outDir] of /** @type {const} */ ([['es', 'dist'], ['cjs', 'dist/cjs']])) {
  const output = { entryFileNames: '[name].js', chunkFileNames: '[name]-[hash].js' };
  await build({
    configFile: false,
    logLevel: 'warn',
    build: { outDir, minify: false, target: 'es2020', lib: { entry, formats: [format] }, rolldownOptions: { external: ['hls.js/light', 'mpegts.js'], output } },
  });
}
await bundle({ ...MINI_PROGRAM, file: 'index.js' }, 'dist/miniprogram');
copyFileSync('../../LICENSE', 'dist/LICENSE');

execFileSync('../node_modules/.bin/tsc', { stdio: 'inherit' });
// Node's resolution of modules needs file extensions.
for (const name of readdirSync('dist/types', { recursive: true, encoding: 'utf8' })) {
  const path = `dist/types/${name}`;
  if (name.endsWith('.d.ts')) writeFileSync(path, readFileSync(path, 'utf8').replace(/from '(\.[^']+)'/g, "from '$1.js'"));
}
// TypeScript takes the module format of declarations from the nearest package.json, as Node does for code.
cpSync('dist/types', 'dist/cjs/types', { recursive: true });
writeFileSync('dist/cjs/package.json', '{ "type": "commonjs", "sideEffects": ["./element.js"] }\n');
