/** Presents a {@link FlvSource} as a loader of mpegts.js. Faults bypass the library, which would drop their reason. */
import type mpegts from 'mpegts.js';
import type { FlvSource } from './flv-source';

/** Values of `mpegts.LoaderStatus`. */
const IDLE = 0;
const BUFFERING = 2;

export function loaderOf(source: FlvSource): mpegts.CustomLoaderConstructor {
  return class implements mpegts.BaseLoader {
    readonly type = 'tidewater';
    readonly needStashBuffer = true;
    _needStash = true;
    _status = IDLE;
    // mpegts.js sets these before `open`.
    declare onDataArrival: mpegts.BaseLoader['onDataArrival'];
    declare onComplete: mpegts.BaseLoader['onComplete'];
    declare onError: mpegts.BaseLoader['onError'];
    declare onContentLengthKnown: mpegts.BaseLoader['onContentLengthKnown'];
    declare onURLRedirect: mpegts.BaseLoader['onURLRedirect'];

    get status(): number {
      return this._status;
    }

    isWorking(): boolean {
      return this._status === BUFFERING;
    }

    open(): void {
      let received = 0;
      this._status = BUFFERING;
      source.open({
        data: (bytes) => {
          const start = received;
          received += bytes.byteLength;
          this.onDataArrival(bytes, start, received);
        },
        ended: () => {
          this._status = IDLE;
          this.onComplete(0, received - 1);
        },
      });
    }

    abort(): void {
      this._status = IDLE;
      source.close();
    }

    destroy(): void {
      this.abort();
    }
  };
}
