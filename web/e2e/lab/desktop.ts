/**
 * What a browser without Playwright needs around it: a home folder, a screen, and a loudspeaker that is recorded.
 */
import type { ChildProcess } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { eventually, file, run, start, stop } from './programs.ts';

const RECORDING_HZ = 8_000;
const BLOCK_SAMPLES = 80;
/** Of 32,768; the clips' tone is at about 3,000. */
const AUDIBLE = 300;

let desktops = 0;

export class Desktop {
  /** Tells it from the other desktops of the run. */
  readonly number = ++desktops;
  /** A short path, since it holds sockets. */
  readonly home = file(`home-${this.number}`);
  private readonly speaker = `${this.home}/speaker`;
  private readonly name: string;
  private readonly programs: ChildProcess[] = [];

  /** Its files begin with `name`. */
  constructor(name: string) {
    this.name = name;
    run(`rm -rf '${this.home}'; mkdir -m 700 '${this.home}'`);
  }

  /** Starts a command line on this desktop, with its output in `{name}.{label}.log`. */
  start(label: string, command: string): void {
    const folders = ['HOME', 'XDG_RUNTIME_DIR', 'TMPDIR'].map((key) => `${key}='${this.home}'`).join(' ');
    const devices = `DISPLAY=:${this.number} PULSE_SERVER=${this.speaker}`;
    this.programs.push(start(`${this.name}.${label}`, `env ${folders} ${devices} ${command}`));
  }

  async addScreen(): Promise<void> {
    // Only the abstract socket, which belongs to the run's network namespace.
    this.start('screen', `Xvfb :${this.number} -screen 0 480x400x24 -nolock -nolisten unix -nolisten tcp`);
    await eventually(() => run(`grep -q '@/tmp/.X11-unix/X${this.number}$' /proc/net/unix`));
  }

  async addSpeaker(): Promise<void> {
    const modules = `-L module-null-sink -L 'module-native-protocol-unix socket=${this.speaker} auth-anonymous=1'`;
    this.start('speaker', `pulseaudio -n --exit-idle-time=-1 --use-pid-file=no --realtime=no ${modules}`);
    await eventually(() => run(`HOME='${this.home}' pactl --server ${this.speaker} info`));
    const format = `--format s16le --channels 1 --rate ${RECORDING_HZ} --latency-msec 100`;
    this.start('recorder', `parec --device null.monitor ${format} >${this.name}.pcm`);
  }

  /** Seconds in which the loudspeaker was not silent. */
  audibleS(): number {
    const recording = readFileSync(file(`${this.name}.pcm`));
    const blocks = new Set<number>();
    for (let sample = 0; sample < recording.length >> 1; sample++) {
      if (Math.abs(recording.readInt16LE(sample * 2)) > AUDIBLE) blocks.add(Math.floor(sample / BLOCK_SAMPLES));
    }
    return (blocks.size * BLOCK_SAMPLES) / RECORDING_HZ;
  }

  async close(): Promise<void> {
    await Promise.all(this.programs.map(stop));
    run(`rm -rf '${this.home}' || true`);
  }
}
