/**
 * One continuous FLV stream out of successive connections, so that a newer token costs no frame.
 *
 * All viewers of a room receive the same tags, starting at the newest key frame. The successor of a connection is
 * therefore read beside it until it has the tag that was delivered last, and takes over from there.
 */
import type { Fault } from './fault';
import { connect, type Connect } from './flv-connection';
import { concat, isSameTag, TagSplitter } from './flv-tags';

/** Time for a successor to catch up, and the most that is kept of it meanwhile. */
export const CATCH_UP_MS = 10_000;
const MAX_BACKLOG_BYTES = 32 << 20;
/** A successor that fails is replaced after this pause, so many times. Then the stream ends with its old token. */
export const RETRY_MS = 2_000;
export const MAX_RETRIES = 5;

export interface Sink {
  data(bytes: ArrayBuffer): void;
  /** The server closed the stream in good order. */
  ended(): void;
}

interface Connection {
  close(): void;
  /** Tags that were not delivered, the oldest first. */
  backlog: Uint8Array[];
}

export class FlvSource {
  /** When bytes last arrived. */
  heardMs = -Infinity;
  private sink: Sink | null = null;
  private current: Connection | null = null;
  private successor: Connection | null = null;
  private lastTag: Uint8Array | undefined;
  private retries = 0;
  private timer: ReturnType<typeof setTimeout> | undefined;

  constructor(
    private url: string,
    private readonly failed: (fault: Fault) => void,
    private readonly dial: Connect = connect,
  ) {}

  open(sink: Sink): void {
    this.sink = sink;
    this.current = this.connect();
  }

  /** Continues the stream from another URL of the same rendition. */
  moveTo(url: string): void {
    this.url = url;
    this.retries = 0;
    if (this.sink === null) return;
    if (this.lastTag !== undefined) return this.startSuccessor();
    this.current?.close();
    this.current = this.connect();
  }

  close(): void {
    this.dropSuccessor();
    this.current?.close();
    this.current = this.sink = null;
  }

  private connect(): Connection {
    const splitter = new TagSplitter();
    const connection: Connection = { backlog: [], close: () => undefined };
    const ended = (fault?: Fault): void => this.ended(connection, fault);
    try {
      connection.close = this.dial(this.url, { data: (bytes) => this.received(connection, splitter.push(bytes)), ended });
    } catch (error) {
      // A page that came by https may not open ws://.
      queueMicrotask(() => ended({ kind: 'network', detail: String(error) }));
    }
    return connection;
  }

  private received(connection: Connection, tags: Uint8Array[]): void {
    this.heardMs = performance.now();
    if (connection === this.current) this.deliver(tags);
    else connection.backlog = connection.backlog.concat(tags);
    const { successor, lastTag } = this;
    if (successor === null || lastTag === undefined) return;
    const at = successor.backlog.findIndex((tag) => isSameTag(tag, lastTag));
    if (at >= 0) {
      clearTimeout(this.timer);
      this.current?.close();
      [this.current, this.successor] = [successor, null];
      this.deliver(successor.backlog.splice(0).slice(at + 1));
    } else if (successor.backlog.reduce((sum, tag) => sum + tag.length, 0) > MAX_BACKLOG_BYTES) {
      this.successorFailed();
    }
  }

  private deliver(tags: readonly Uint8Array[]): void {
    if (tags.length === 0) return;
    this.lastTag = tags[tags.length - 1];
    this.sink?.data(concat(tags).buffer);
  }

  private ended(connection: Connection, fault: Fault | undefined): void {
    if (connection === this.successor) this.successorFailed();
    else if (connection !== this.current) return;
    // An edge that limits a user's sessions may end the old connection as it admits the new one.
    else if (this.successor !== null) this.current = null;
    else this.finish(fault);
  }

  private startSuccessor(): void {
    this.dropSuccessor();
    this.successor = this.connect();
    this.timer = setTimeout(() => this.successorFailed(), CATCH_UP_MS);
  }

  private successorFailed(): void {
    this.dropSuccessor();
    if (this.current === null) this.finish(undefined);
    else if (this.retries++ < MAX_RETRIES) this.timer = setTimeout(() => this.startSuccessor(), RETRY_MS);
  }

  private dropSuccessor(): void {
    clearTimeout(this.timer);
    this.successor?.close();
    this.successor = null;
  }

  private finish(fault: Fault | undefined): void {
    const { sink } = this;
    this.close();
    if (fault === undefined) sink?.ended();
    else this.failed(fault);
  }
}
