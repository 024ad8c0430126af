/** One connection that carries FLV, over HTTP or WebSocket. In: its URL. Out: bytes, then one end. */
import { readDetail } from '../base/problem';
import { faultOfStatus, type Fault } from './fault';
import { request } from './pool';

export interface ConnectionEvents {
  data(bytes: Uint8Array): void;
  /** Without a fault, the server closed the stream in good order. */
  ended(fault?: Fault): void;
}

/** Opens a connection. The result closes it, after which no event follows. */
export type Connect = (url: string, events: ConnectionEvents) => () => void;

export const connect: Connect = (url, events) => (url.startsWith('ws') ? overSocket : overHttp)(url, events);

const overHttp: Connect = (url, events) => {
  const lifetime = new AbortController();
  const { signal } = lifetime;
  const read = async (): Promise<Fault | undefined> => {
    const response = await request(url, { signal });
    if (!response.ok) return faultOfStatus(response.status, `HTTP ${response.status}`, await readDetail(response));
    const reader = response.body?.getReader();
    for (;;) {
      const part = await reader?.read();
      if (part === undefined || part.done || signal.aborted) return undefined;
      events.data(part.value);
    }
  };
  void read()
    .catch((error: unknown): Fault => ({ kind: 'network', detail: String(error) }))
    .then((fault) => signal.aborted || events.ended(fault));
  return () => lifetime.abort();
};

const overSocket: Connect = (url, events) => {
  const socket = new WebSocket(url);
  socket.binaryType = 'arraybuffer';
  socket.onmessage = ({ data }) => data instanceof ArrayBuffer && events.data(new Uint8Array(data));
  // Browsers hide the status of a refused upgrade; the supervisor's look-up finds the reason.
  socket.onclose = ({ wasClean, code }) => events.ended(wasClean ? undefined : { kind: 'network', detail: `WebSocket closed with ${code}` });
  return () => {
    socket.onmessage = socket.onclose = null;
    socket.close();
  };
};
