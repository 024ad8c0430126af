/** The network between browsers and a WebRTC port: it may block UDP or TCP, and delay and lose datagrams. */
import { createSocket, type Socket } from 'node:dgram';
import { connect, createServer } from 'node:net';

export interface Relay {
  udp: boolean;
  tcp: boolean;
  /** The only host whose datagrams pass; null for all. */
  only: string | null;
  /** Share of datagrams lost in each direction. */
  loss: number;
  roundTripMs: number;
  /** Bytes that have passed. */
  readonly bytes: { udp: number; tcp: number };
  /** Blocks the datagrams of all clients so far, as when they change their network. */
  cut(): void;
}

function split(address: string): [port: number, host: string] {
  const [host = '', port] = address.split(':');
  return [Number(port), host];
}

/** Relays from `listen` to `server`, both `host:port`. It does not keep the process alive. */
export function startRelay(listen: string, server: string): Relay {
  const [clients, blocked] = [new Map<string, Socket>(), new Set<string>()];
  const cut = (): void => clients.forEach((_, client) => blocked.add(client));
  const relay: Relay = { udp: true, tcp: true, only: null, loss: 0, roundTripMs: 0, bytes: { udp: 0, tcp: 0 }, cut };
  const open = (): Socket => createSocket({ type: 'udp4', recvBufferSize: 4 << 20 }).on('error', () => undefined).unref();
  const pass = (client: string, packet: Buffer, send: () => void): void => {
    if (!relay.udp || blocked.has(client) || Math.random() < relay.loss) return;
    relay.bytes.udp += packet.length;
    if (relay.roundTripMs === 0) send();
    else setTimeout(send, relay.roundTripMs / 2).unref();
  };
  const front = open().bind(...split(listen));
  front.on('message', (packet, { address, port }) => {
    if (address !== (relay.only ?? address)) return;
    const client = `${address}:${port}`;
    const back = clients.get(client) ?? open().bind(0, split(listen)[1]).on('message', (reply) => pass(client, reply, () => front.send(reply, port, address)));
    clients.set(client, back);
    pass(client, packet, () => back.send(packet, ...split(server)));
  });
  createServer({ noDelay: true }, (near) => {
    if (!relay.tcp) return void near.destroy();
    const far = connect(...split(server)).setNoDelay();
    for (const [from, to] of [[near, far], [far, near]] as const) {
      from.unref().on('error', () => to.destroy()).on('data', ({ length }) => (relay.bytes.tcp += length)).pipe(to);
    }
  }).listen(...split(listen)).unref();
  return relay;
}
