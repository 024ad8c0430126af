/**
 * A link between two network namespaces that can lose, limit and delay packets, in both directions. `netlab route`
 * carries the packets of all links.
 */
import { dirname, join } from 'node:path';
import { eventually, run, SERVER, start } from './programs.ts';

export interface Impairment {
  readonly lossPercent?: number;
  readonly rateBps?: number;
  /** The client's uplink, if it differs. */
  readonly upBps?: number;
  readonly roundTripMs?: number;
  /** Depth of the queue before the rate. */
  readonly queueMs?: number;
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
  /** The client's address in use, and its spare one. */
  private addresses = [this.clientIp, `10.78.${this.number}.3`];
  private readonly server: string;
  private readonly client: string;
  private readonly ends;
  private restore = '';

  constructor(server: string, client: string) {
    this.server = server;
    this.client = client;
    this.ends = [
      { host: server, ip: this.serverIp, device: `server${this.number}` },
      { host: client, ip: this.addresses.join(' '), device: `client${this.number}` },
    ];
    for (const { host, ip, device } of this.ends) router.stdin?.write(`host ${device} ${host} ${ip}\n`);
  }

  async ready(): Promise<void> {
    for (const { host, device } of this.ends) await eventually(() => run(`ip -n ${host} route | grep ${device}`));
  }

  /** Replaces the impairment; an empty one repairs the link. */
  set({ lossPercent = 0, rateBps = 1e9, upBps = rateBps, roundTripMs = 0, queueMs = 100 }: Impairment): void {
    const conditions = `loss_percent=${lossPercent} queue_ms=${queueMs} delay_ms=${roundTripMs / 2}`;
    for (const { device, host } of this.ends) router.stdin?.write(`set ${device} * ${conditions} kbit=${(host === this.client ? upBps : rateBps) / 1000}\n`);
  }

  /** Browsers gather ICE candidates only on the default route. */
  routeByDefault(): void {
    run(`ip -n ${this.client} route replace default dev client${this.number}`);
  }

  /** Has the server's connections on this link begin with CUBIC, whatever this machine's default. */
  useCubic(): void {
    run(`ip -n ${this.server} route replace 10.78.${this.number}.0/24 dev server${this.number} congctl cubic`);
  }

  setMtu(bytes: number): void {
    run(`ip -n ${this.client} link set client${this.number} mtu ${bytes}`);
  }

  /** Takes the client's address away and gives it another, as a change from Wi-Fi to a mobile network does. */
  changeAddress(): void {
    const [old, device] = [this.addresses[0], `client${this.number}`];
    this.addresses.reverse();
    run(`ip netns exec ${this.client} sysctl -w net.ipv4.conf.${device}.promote_secondaries=1
      ip -n ${this.client} address delete ${old}/24 dev ${device}`);
    this.restore = `ip -n ${this.client} address add ${old}/24 dev ${device}`;
  }

  /** Drops all packets of the connections that exist, as a NAT does that has forgotten them. */
  forgetConnections(): void {
    const ports = run(`ip netns exec ${this.client} ss -tnH dst ${this.serverIp}`).match(/(?<=\.[23]:)\d+/g) ?? [];
    const rules = (verb: string): string[] =>
      ports.flatMap((port) => [
        `ip -n ${this.client} rule ${verb} ipproto tcp sport ${port} blackhole`,
        `ip -n ${this.server} rule ${verb} to 10.78.${this.number}.0/24 ipproto tcp dport ${port} blackhole`,
      ]);
    run(rules('add').join(';'));
    this.restore = rules('delete').join(';');
  }

  /** Undoes the last of these two. */
  reset(): void {
    run(this.restore);
    this.restore = '';
  }

  /** Bytes that the busier direction has carried. */
  bytes(): number {
    const sent = this.ends.map(({ host, device }) => `ip netns exec ${host} cat /sys/class/net/${device}/statistics/tx_bytes`);
    return Math.max(...sent.map((command) => Number(run(command))));
  }
}
