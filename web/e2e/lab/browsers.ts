/**
 * Debian's Firefox and WebKitGTK, which Playwright cannot drive: the first by Marionette, the second by WebDriver.
 *
 * Each page has a browser of its own, because a page in a background tab is hidden.
 */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import type { Desktop } from './desktop.ts';
import { eventually, run } from './programs.ts';

/** The port of a browser's remote control is this plus the number of its desktop. */
const PORTS_FROM = 20_000;
const WINDOW = { width: 240, height: 220 };

export interface Session {
  navigate(url: string): Promise<unknown>;
  /** Runs the body of a function in the page, and returns its result. */
  execute<T>(script: string): Promise<T>;
}

export interface Browser {
  /** Command that prints the version. */
  readonly version: string;
  /** Starts it; it ends with `desktop`. Without `allowsSound`, only muted video plays without a click. */
  open(desktop: Desktop, allowsSound: boolean): Promise<Session>;
}

export const BROWSERS = {
  Firefox: { version: 'firefox-esr --version', open: openFirefox },
  WebKitGTK: { version: 'dpkg-query -W -f \'${Version}\' webkit2gtk-driver', open: openWebKit },
} as const satisfies Record<string, Browser>;

async function openFirefox(desktop: Desktop, allowsSound: boolean): Promise<Session> {
  const port = PORTS_FROM + desktop.number;
  const preferences = {
    'marionette.port': port,
    'media.autoplay.default': allowsSound ? 0 : 1,
    'app.update.disabledForTesting': true,
    'app.normandy.enabled': false,
    'datareporting.healthreport.uploadEnabled': false,
    'datareporting.policy.dataSubmissionEnabled': false,
    'toolkit.telemetry.enabled': false,
    'extensions.update.enabled': false,
    'media.gmp-manager.updateEnabled': false,
    'network.captive-portal-service.enabled': false,
    'network.connectivity-service.enabled': false,
    // With loopback alone, Firefox would take itself to be offline.
    'network.manage-offline-status': false,
  };
  const lines = Object.entries(preferences).map(([key, value]) => `user_pref("${key}", ${value});\n`);
  writeFileSync(`${desktop.home}/user.js`, lines.join(''));
  await desktop.addSpeaker();
  desktop.start('browser', `firefox-esr --headless --marionette --no-remote --profile '${desktop.home}'`);
  const command = await eventually(async () => {
    const socket = connect(port, '127.0.0.1');
    await once(socket, 'connect');
    return marionette(socket);
  });
  await command('WebDriver:NewSession', { acceptInsecureCerts: true });
  await command('WebDriver:SetWindowRect', WINDOW);
  return {
    navigate: (url) => command('WebDriver:Navigate', { url }),
    execute: async <T>(script: string) => (await command('WebDriver:ExecuteScript', { script, args: [] })) as T,
  };
}

/** Marionette's messages are `length:JSON`; `[0, id, name, parameters]` gets `[1, id, error, result]`. */
function marionette(socket: Socket): (name: string, parameters: object) => Promise<unknown> {
  type Reply = [1, number, { message: string } | null, { value?: unknown } | null];
  const waiting = new Map<number, { resolve(value: unknown): void; reject(error: Error): void }>();
  let [received, lastId] = [Buffer.alloc(0), 0];
  socket.on('data', (data: Buffer) => {
    received = Buffer.concat([received, data]);
    for (let colon; (colon = received.indexOf(':')) > 0; ) {
      const end = colon + 1 + Number(received.toString('ascii', 0, colon));
      if (received.length < end) return;
      const message: unknown = JSON.parse(received.toString('utf8', colon + 1, end));
      received = received.subarray(end);
      // The greeting is an object.
      if (!Array.isArray(message)) continue;
      const [, id, error, result] = message as Reply;
      if (error === null) waiting.get(id)?.resolve(result?.value);
      else waiting.get(id)?.reject(new Error(error.message));
      waiting.delete(id);
    }
  });
  socket.on('error', () => socket.destroy());
  socket.on('close', () => waiting.forEach(({ reject }) => reject(new Error('Firefox has ended'))));
  return (name, parameters) =>
    new Promise((resolve, reject) => {
      waiting.set(++lastId, { resolve, reject });
      const message = JSON.stringify([0, lastId, name, parameters]);
      socket.write(`${Buffer.byteLength(message)}:${message}`, (error) => error && reject(error));
    });
}

async function openWebKit(desktop: Desktop, allowsSound: boolean): Promise<Session> {
  const port = PORTS_FROM + desktop.number;
  await Promise.all([desktop.addScreen(), desktop.addSpeaker()]);
  // One registry for all: GStreamer takes seconds to build it.
  const environment = `GST_REGISTRY='${desktop.home}/../gstreamer.registry' NO_AT_BRIDGE=1`;
  desktop.start('browser', `${environment} dbus-run-session -- WebKitWebDriver --port=${port}`);
  const post = async <T>(path: string, body: object): Promise<T> => {
    const response = await fetch(`http://127.0.0.1:${port}${path}`, { method: 'POST', body: JSON.stringify(body) });
    const { value } = (await response.json()) as { value: T };
    if (!response.ok) throw new Error(`WebKitWebDriver: ${JSON.stringify(value)}`);
    return value;
  };
  await eventually(() => fetch(`http://127.0.0.1:${port}/status`));
  const options = {
    binary: run('ls /usr/lib/*/webkit2gtk-4.*/MiniBrowser | tail -n 1').trim(),
    args: [
      '--automation',
      `--autoplay-policy=${allowsSound ? 'allow' : 'allow-without-sound'}`,
      `--geometry=${WINDOW.width}x${WINDOW.height}`,
    ],
  };
  const capabilities = { alwaysMatch: { 'webkitgtk:browserOptions': options } };
  const { sessionId } = await post<{ sessionId: string }>('/session', { capabilities });
  return {
    navigate: (url) => post(`/session/${sessionId}/url`, { url }),
    execute: (script) => post(`/session/${sessionId}/execute/sync`, { script, args: [] }),
  };
}
