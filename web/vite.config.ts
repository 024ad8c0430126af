/**
 * How the two pages are built and served while developing.
 *
 * In: `index.html` (room list) and `watch.html` (player). Out: `dist/`, which the edge embeds: the
 * pages at its root, everything else content-hashed below `/assets/` (a reserved app name, so it can
 * never be a room). The content security policy of the built pages is written here and nowhere else.
 */
import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { build, defineConfig, type Plugin, type Rolldown } from 'vite';

/** Where `npm run dev` finds a running edge, and the API for the console. */
const EDGE = process.env['TIDEWATER_URL'] ?? 'http://127.0.0.1:8080';
const ADMIN = process.env['TIDEWATER_API'] ?? 'http://127.0.0.1:8081';

const TARGET = ['es2020', 'chrome87', 'firefox78', 'safari14'];

/**
 * No inline code or style, nothing from another host. `blob:` is the MediaSource of both players;
 * `ws: wss:` because Safari before 15.4 does not count WebSockets of the same host as 'self'.
 */
const CONTENT_SECURITY_POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self'",
  "media-src 'self' blob:",
  "connect-src 'self' ws: wss:",
  "base-uri 'none'",
  "form-action 'self'",
].join('; ');
/** Products have pictures on the shop's hosts. */
const SHOP_POLICY = CONTENT_SECURITY_POLICY.replace("img-src 'self'", "img-src 'self' http: https:");
/** Content steering may send the player to any edge, and tokens are renewed at the application's origin. */
const playing = (policy: string): string => policy.replace('ws: wss:', 'http: https: ws: wss:');
const POLICIES: Readonly<Record<string, string>> = {
  '/watch.html': playing(SHOP_POLICY),
  '/replay.html': playing(CONTENT_SECURITY_POLICY),
  '/studio.html': SHOP_POLICY,
  // Thumbnails are fetched with the API token, and a preview is an edge's watch page.
  '/console.html': `${CONTENT_SECURITY_POLICY.replace("img-src 'self'", "img-src 'self' blob:")}; frame-src http: https:`,
};

/** Puts the policy into the built pages; the dev server needs inline code for hot reload. */
function contentSecurityPolicy(): Plugin {
  return {
    name: 'tidewater-csp',
    apply: 'build',
    transformIndexHtml: (_html, { path }) => [
      {
        tag: 'meta',
        attrs: { 'http-equiv': 'Content-Security-Policy', content: POLICIES[path] ?? CONTENT_SECURITY_POLICY },
        injectTo: 'head-prepend',
      },
    ],
  };
}

/** Lets the pages of a room find their files from two folders down; the others are built for their own folder. */
function watchDepth(): Plugin {
  return {
    name: 'tidewater-watch-depth',
    apply: 'build',
    enforce: 'post',
    generateBundle: (_options, bundle) => {
      for (const name of ['watch.html', 'replay.html', 'health.html', 'studio.html']) {
        const page = bundle[name];
        if (page?.type !== 'asset') throw new Error(`${name} is not in the build`);
        page.source = String(page.source).replaceAll('"./assets/', '"../../assets/');
      }
    },
  };
}

/** Puts `early.ts`, in a bundle of its own, and the settings that playback waits for before the watch page's other files. */
function earlyConnection(): Plugin {
  return {
    name: 'tidewater-early-connection',
    apply: 'build',
    enforce: 'post',
    async generateBundle(_options, bundle) {
      const rolldownOptions = { input: 'src/watch/early.ts', output: { format: 'iife' as const } };
      const { output } = (await build({ configFile: false, logLevel: 'warn', build: { target: TARGET, write: false, rolldownOptions } })) as Rolldown.RolldownOutput;
      const script = this.getFileName(this.emitFile({ type: 'asset', name: 'early.js', source: output[0].code }));
      const tags = [`<script async fetchpriority="high" src="../../${script}"></script>`, '<link rel="preload" href="../../assets/site.json" as="fetch" crossorigin>'];
      const page = bundle['watch.html'] as Rolldown.OutputAsset;
      page.source = String(page.source).replace('<script', `${tags.join('\n    ')}\n    <script`);
    },
  };
}

/** Copies the player page's elements of one tag to `<!-- from watch.html: tag -->`, so that the chat's markup exists once. */
function sharedMarkup(): Plugin {
  const elements = (tag: string): string[] => readFileSync('watch.html', 'utf8').match(new RegExp(`<${tag} class=.*?</${tag}>`, 'gs')) ?? [];
  return {
    name: 'tidewater-shared-markup',
    transformIndexHtml: (html) => html.replace(/<!-- from watch\.html: (\w+) -->/g, (_, tag: string) => elements(tag).join('\n')),
  };
}

/** Serves `watch.html` under every `/watch/{app}/{name}`, as the edge does. */
function watchPage(): Plugin {
  return {
    name: 'tidewater-watch-page',
    apply: 'serve',
    configureServer(server) {
      server.middlewares.use((request, _response, next) => {
        if (request.url?.startsWith('/watch/')) request.url = '/watch.html';
        else if (request.url?.startsWith('/studio/')) request.url = '/studio.html';
        else if (/\/replay(\?|$)/.test(request.url ?? '')) request.url = '/replay.html';
        else if (/\/health(\?|$)/.test(request.url ?? '')) request.url = '/health.html';
        next();
      });
    },
  };
}

/** The room list is `/` too, told apart by what the request accepts. */
function wantsJson(request: IncomingMessage): boolean {
  return request.headers.accept?.startsWith('application/json') ?? false;
}

export default defineConfig({
  appType: 'mpa',
  // Pages and their files are found below whatever path a proxy gives the edge.
  base: './',
  plugins: [contentSecurityPolicy(), sharedMarkup(), watchDepth(), earlyConnection(), watchPage()],
  server: {
    proxy: {
      '^/[^/]+/.+\\.(m3u8|m4s|mp4|flv|jpg|json)(\\?.*)?$': { target: EDGE, ws: true },
      '^/wh[ie]p/': { target: EDGE },
      '^/api/': { target: ADMIN },
      '/healthz': { target: EDGE },
      '^/$': { target: EDGE, bypass: (request) => (wantsJson(request) ? undefined : '/index.html') },
    },
  },
  build: {
    target: TARGET,
    assetsInlineLimit: 0,
    modulePreload: { polyfill: false },
    // Served with the pages: the licences of the libraries ask for it.
    license: { fileName: 'assets/licenses.txt' },
    rolldownOptions: {
      input: { index: 'index.html', watch: 'watch.html', replay: 'replay.html', health: 'health.html', studio: 'studio.html', console: 'console.html' },
      output: {
        // The libraries change less often than the pages: a file of their own stays in the viewer's cache.
        codeSplitting: { groups: [{ name: 'hls', test: /node_modules\/hls\.js/ }] },
      },
    },
  },
  test: { include: ['src/**/*.test.{ts,tsx}', 'client/*.test.ts'] },
} as Parameters<typeof defineConfig>[0]);
