/** The packed package as its users get it: its manifest, both module formats, its types, and the code of its README. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

import { afterAll, beforeAll, expect, test, vi } from 'vitest';

vi.setConfig({ testTimeout: 180_000, hookTimeout: 180_000 });

const modules = join(import.meta.dirname, '../node_modules');
const app = mkdtempSync(join(tmpdir(), 'tidewater-package-'));
const TSC = join(modules, '.bin/tsc');
/** TypeScript 5, which comes with attw, still has the resolution `node10` that WeChat's project templates use. */
const TSC_5 = createRequire(join(modules, '@arethetypeswrong/core/package.json')).resolve('typescript/bin/tsc');
/** What the README leaves to the application. */
const APPLICATION = `declare const edge: string, room: string;
declare function show(text: string): void;
declare function tokenFromYourBackEnd(): Promise<string>;`;
/** The values that the releases export. */
const RELEASED = {
  'tidewater-client': ['LivePlayerQoe', 'RoomClient', 'followNetwork', 'postsOf', 'reasonOf', 'socketsOf'],
  'tidewater-client/player': ['Player', 'faultSentence', 'play'],
  'tidewater-client/replay': ['ChatReplay', 'RecordingError', 'clipId', 'playRecording', 'recordingsOf'],
  'tidewater-client/mini-program': ['LivePlayerQoe', 'RoomClient', 'postsOf', 'reasonOf', 'socketsOf'],
};

const samples = [...readFileSync(join(import.meta.dirname, 'README.md'), 'utf8').matchAll(/^```\w*\n(.*?)^```/gms)].map(([, code = '']) => code);
const isForWeChat = (code: string): boolean => /\bwx\b/.test(code);
const isReleaseDeclaration = (code: string): boolean => code.includes('interface TidewaterCompat');
let tarball = '';

function run(program: string, ...args: string[]): string {
  const { status, stdout, stderr } = spawnSync(program, args, { cwd: app, encoding: 'utf8' });
  expect(status, stdout + stderr).toBe(0);
  return stdout.trim();
}

function write(name: string, text: string): string {
  writeFileSync(join(app, name), text);
  return name;
}

function released(program: string, extension: string): string {
  return write(`${program}.${extension}`, readFileSync(join(import.meta.dirname, `released/${program}.txt`), 'utf8'));
}

function compile(...files: string[]): void {
  run(TSC, '--noEmit', '--skipDefaultLibCheck', '--strict', '--module', 'nodenext', '--types', '', ...files);
}

beforeAll(() => {
  write('package.json', '{}');
  tarball = run('npm', 'pack', '--silent', import.meta.dirname);
  mkdirSync(join(app, 'node_modules/tidewater-client'), { recursive: true });
  run('tar', '--extract', '--file', tarball, '--directory', 'node_modules/tidewater-client', '--strip-components', '1');
  for (const name of ['hls.js', 'mpegts.js', 'miniprogram-api-typings', '@types']) symlinkSync(join(modules, name), join(app, 'node_modules', name));
  write('application.d.ts', APPLICATION);
});

afterAll(() => rmSync(app, { recursive: true }));

test('publint has no warning', () => {
  run(join(modules, '.bin/publint'), 'run', '--strict', tarball);
});

test('every module resolution finds the right types', () => {
  run(join(modules, '.bin/attw'), '--no-definitely-typed', tarball);
});

test.each(['require', 'await import'])('%s loads every entry in Node, with all released exports', (load) => {
  for (const [entry, names] of Object.entries(RELEASED)) {
    const script = `(async () => console.log(Object.keys(${load}('${entry}')).join()))()`;
    expect(run('node', '--eval', script).split(',')).toEqual(expect.arrayContaining(names));
  }
});

test("the README's code for browsers compiles, and so does code for the released types", () => {
  const files = samples.filter((code) => !isForWeChat(code) && !isReleaseDeclaration(code)).map((code, at) => write(`sample-${at}.mts`, code));
  expect(files).toHaveLength(4);
  files.push(write('video.d.ts', 'declare const video: HTMLVideoElement;'));
  files.push(released('0.1', 'cts'), released('0.2', 'mts'));
  compile('application.d.ts', ...files);
});

test('code that depends on the unions of 0.1 compiles with the declaration in the README', () => {
  const declaration = write('release.d.ts', samples.find(isReleaseDeclaration) ?? '');
  compile(declaration, released('0.1', 'cts'), released('0.1-unions', 'cts'), released('0.1-unions', 'mts'));
});

test("the README's code for mini programs compiles with WeChat's typings, as CommonJS and without the DOM", () => {
  const [code = ''] = samples.filter(isForWeChat);
  const files = [write('named.ts', code), write('bundled.ts', code.replace("'tidewater-client'", "'tidewater-client/mini-program'"))];
  expect(code).toContain('socketsOf(wx)');
  run('node', TSC_5, '--noEmit', '--skipDefaultLibCheck', '--strict', '--lib', 'es2020', '--target', 'es2020', '--module', 'commonjs', '--types', 'miniprogram-api-typings', 'application.d.ts', ...files);
});

test("mini programs get the file that the example runs in WeChat's simulator", () => {
  const code = (path: string): string => readFileSync(path, 'utf8').replace(/^\s*\/\/.*\n?/gm, '');
  const example = code(join(import.meta.dirname, '../../docs/examples/miniprogram/lib/room.js'));
  expect(code(join(app, 'node_modules/tidewater-client/dist/miniprogram/index.js')) === example, 'run npm run examples').toBe(true);
});
