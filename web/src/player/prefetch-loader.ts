/** Presents what a {@link Prefetcher} has to hls.js, as its loader of segments and parts. */
import type { FragmentLoaderConstructor, FragmentLoaderContext, HlsConfig, LoaderCallbacks, LoaderConfiguration } from 'hls.js/light';
import type { Download, Prefetcher } from './prefetch';

/** `Base` loads what the prefetcher has failed to. */
export function prefetchLoader(Base: HlsConfig['loader'], prefetcher: Prefetcher): FragmentLoaderConstructor {
  return class extends (Base as FragmentLoaderConstructor) {
    /** Set while it waits for the prefetcher. */
    private reportAbort: (() => void) | null = null;
    private download: Download | null = null;

    override load(context: FragmentLoaderContext, config: LoaderConfiguration, callbacks: LoaderCallbacks<FragmentLoaderContext>): void {
      const [{ url }, { stats }, start] = [context, this, performance.now()];
      this.download = prefetcher.take(url);
      this.reportAbort = () => callbacks.onAbort?.(Object.assign(stats, { aborted: true }), context, null);
      void this.download.data.then((data) => {
        if (this.reportAbort === null) return;
        this.reportAbort = null;
        if (data === null) return super.load(context, config, callbacks);
        const end = performance.now();
        Object.assign(stats, { loaded: data.byteLength, total: data.byteLength, loading: { start, first: end, end } });
        callbacks.onSuccess({ url, data, code: 200 }, stats, context, null);
      });
    }

    override abort(): void {
      const { reportAbort } = this;
      this.reportAbort = null;
      this.download?.cancel();
      if (reportAbort === null) super.abort();
      else reportAbort();
    }

    override destroy(): void {
      this.reportAbort = null;
      this.download?.cancel();
      super.destroy();
    }
  };
}
