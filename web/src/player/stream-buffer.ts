/**
 * A video element's MediaSource, fed with the init segments and parts of the pushed stream.
 *
 * In: bytes in order. Out: a buffered element, or one fault. Old media is removed as new media comes, so that a hidden
 * page, which gets no ticks, stays bounded too.
 */
import type { Fault } from './fault';

/** Played media that is kept: more than a GOP, since a removal takes the frames up to the next key frame too. */
const BACK_BUFFER_S = 20;
/** It is removed in steps of this. */
const TRIM_S = 5;

/** `type` is set for an init segment. */
export interface Media {
  readonly bytes: Uint8Array<ArrayBuffer>;
  readonly type?: string;
}

export class StreamBuffer {
  private readonly source = new MediaSource();
  private readonly url = URL.createObjectURL(this.source);
  private buffer: SourceBuffer | null = null;
  private type = '';
  private readonly queue: Media[] = [];
  private isEnding = false;
  private isClosed = false;

  /** `idle` is called whenever all that was added is in the element. */
  constructor(
    private readonly video: HTMLVideoElement,
    private readonly idle: () => void,
    private readonly fault: (fault: Fault) => void,
  ) {}

  attach(): void {
    this.source.addEventListener('sourceopen', () => this.pump(), { once: true });
    this.video.src = this.url;
  }

  add(media: readonly Media[]): void {
    this.queue.push(...media);
    this.pump();
  }

  /** Lets the element play to the end of what it has. */
  end(): void {
    this.isEnding = true;
    this.pump();
  }

  close(): void {
    this.isClosed = true;
    this.video.removeAttribute('src');
    this.video.load();
    URL.revokeObjectURL(this.url);
  }

  private pump(): void {
    if (this.isClosed || this.source.readyState !== 'open' || this.buffer?.updating) return;
    const { buffered, currentTime } = this.video;
    try {
      if (buffered.length > 0 && buffered.start(0) < currentTime - BACK_BUFFER_S - TRIM_S) {
        return this.buffer?.remove(0, currentTime - BACK_BUFFER_S);
      }
      const next = this.queue.shift();
      if (next !== undefined) return this.bufferFor(next.type).appendBuffer(next.bytes);
      this.idle();
      if (this.isEnding) this.source.endOfStream();
    } catch (error) {
      const isCodec = error instanceof DOMException && error.name === 'NotSupportedError';
      this.fault({ kind: isCodec ? 'unsupported' : 'decode', detail: String(error) });
    }
  }

  private bufferFor(type = this.type): SourceBuffer {
    if (this.buffer === null) {
      this.source.duration = Infinity;
      this.buffer = this.source.addSourceBuffer(type);
      this.buffer.addEventListener('updateend', () => this.pump());
    } else if (type !== this.type) this.buffer.changeType(type);
    this.type = type;
    return this.buffer;
  }
}
