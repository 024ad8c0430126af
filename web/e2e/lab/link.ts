/**
 * A link between two hosts that can lose, limit and delay packets, in both directions.
 *
 *     server ── veth ── bridge ── tap ── wirefilter ── tap ── bridge ── veth ── client
 *
 * Hosts are network namespaces; what lies between them has one of its own, so that a sender learns of a fault only as
 * it would on a real path. Loss is by nftables, rates by tbf, delay by wirefilter: not all kernels have netem.
 */
import type { ChildProcess } from 'node:child_process';
import { run, start } from './programs';

export interface Impairment {
  readonly lossPercent?: number;
  readonly rateBps?: number;
  readonly roundTripMs?: number;
}

/** The rate of a link without a limit. */
const FULL_RATE = 'rate 1gbit burst 1mb';
/** Time for which packets over the rate wait before they are dropped. */
const QUEUE = 'latency 100ms';

let links = 0;

export function addHost(name: string): void {
  run(`ip netns add ${name}; ip -n ${name} link set lo up`);
}

export class Link {
  private readonly number = ++links;
  private readonly name = `link${this.number}`;
  private readonly filter: ChildProcess;
  readonly serverIp = `10.78.${this.number}.1`;
  readonly clientIp = `10.78.${this.number}.2`;
  private readonly ends;

  constructor(server: string, client: string) {
    const { name } = this;
    this.ends = [
      { host: server, ip: this.serverIp, peerIp: this.clientIp, side: 1 },
      { host: client, ip: this.clientIp, peerIp: this.serverIp, side: 2 },
    ];
    addHost(name);
    // Neighbours are static: ARP would add time-outs of its own to an outage.
    for (const { host, ip, peerIp, side } of this.ends) {
      run(`ip -n ${name} link add bridge${side} up type bridge
        ip -n ${name} tuntap add tap${side} mode tap
        ip -n ${name} link add veth${side} type veth peer name ${name} netns ${host}
        ip -n ${name} link set tap${side} master bridge${side} up
        ip -n ${name} link set veth${side} master bridge${side} up
        ip -n ${host} link set ${name} address 02:00:00:00:00:0${side} addrgenmode none
        ip -n ${host} link set ${name} up
        ip -n ${host} address add ${ip}/24 dev ${name}
        ip -n ${host} neighbour add ${peerIp} lladdr 02:00:00:00:00:0${3 - side} dev ${name}
        ip netns exec ${host} nft 'add table ip lab; add chain ip lab ${name} { type filter hook input priority 0; }'`);
    }
    const hub = `"$PWD/${name}.hub"`;
    run(`rm -rf ${hub}; ip netns exec ${name} vde_switch --daemon --hub --tap tap1 --sock ${hub} </dev/null &>/dev/null`);
    this.filter = start(name, `ip netns exec ${name} wirefilter -v ${hub}:tap://tap2`);
  }

  /** Replaces the impairment; an empty one repairs the link. */
  set({ lossPercent = 0, rateBps, roundTripMs = 0 }: Impairment): void {
    const { name } = this;
    const rate = rateBps === undefined ? FULL_RATE : `rate ${Math.round(rateBps)}bit burst 4kb`;
    const loss = lossPercent > 0 ? `add rule ip lab ${name} iif ${name} numgen random mod 100 <= ${lossPercent - 1} drop` : '';
    this.filter.stdin?.write(`delay ${roundTripMs / 2}\n`);
    for (const { host, side } of this.ends) {
      run(`tc -n ${name} qdisc replace dev veth${side} root handle 1: tbf ${rate} ${QUEUE}
        ip netns exec ${host} nft 'flush chain ip lab ${name}; ${loss}'`);
    }
  }

  /** Bytes that the busier direction has carried. */
  bytes(): number {
    const counters = run(`ip netns exec ${this.name} sh -c 'cat /sys/class/net/veth?/statistics/tx_bytes'`);
    return Math.max(...counters.trim().split('\n').map(Number));
  }
}
