/**
 * A link between two network namespaces that can lose, limit and delay packets, in both directions. `netlab route`
 * carries the packets of all links.
 */
import { dirname, join } from 'node:path';
import { eventually, run, SERVER, start } from './programs';

export interface Impairment {
  readonly lossPercent?: number;
  readonly rateBps?: number;
  readonly roundTripMs?: number;
}

const router = start('router', `'${join(dirname(SERVER), 'netlab')}' route`);
let links = 0;

export function addHost(name: string): void {
  run(`ip netns add ${name}; ip -n ${name} link set lo up`);
}

export class Link {
  private readonly number = ++links;
  readonly serverIp = `10.78.${this.number}.1`;
  readonly clientIp = `10.78.${this.number}.2`;
  private readonly ends;

  constructor(server: string, client: string) {
    this.ends = [
      { host: server, ip: this.serverIp, device: `server${this.number}` },
      { host: client, ip: this.clientIp, device: `client${this.number}` },
    ];
    for (const { host, ip, device } of this.ends) router.stdin?.write(`host ${device} ${host} ${ip}\n`);
  }

  async ready(): Promise<void> {
    for (const { host, device } of this.ends) await eventually(() => run(`ip -n ${host} route | grep ${device}`));
  }

  /** Replaces the impairment; an empty one repairs the link. */
  set({ lossPercent = 0, rateBps = 1e9, roundTripMs = 0 }: Impairment): void {
    const conditions = `loss_percent=${lossPercent} kbit=${rateBps / 1000} queue_ms=100 delay_ms=${roundTripMs / 2}`;
    for (const { device } of this.ends) router.stdin?.write(`set ${device} * ${conditions}\n`);
  }

  /** Bytes that the busier direction has carried. */
  bytes(): number {
    const sent = this.ends.map(({ host, device }) => `ip netns exec ${host} cat /sys/class/net/${device}/statistics/tx_bytes`);
    return Math.max(...sent.map((command) => Number(run(command))));
  }
}
