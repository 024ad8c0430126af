/**
 * Tokens and refusals in the requests of hls.js, for live streams and recordings.
 *
 * Playlists pass their token on to every URL in them, and hls.js keeps those URLs. So the newest token is put into each
 * request as it is sent, and playback continues without a reload.
 */
import type { ErrorData } from 'hls.js/light';
import { detailOf, isProblem } from '../base/problem';
import { faultOfStatus, type Fault } from './fault';
import { currentPool } from './pool';
import { withToken } from './room';

export class HlsAccess {
  /** Replaces the token of the URLs; null while theirs is the newest. */
  token: string | null = null;

  /** The setting of hls.js with this name. */
  readonly xhrSetup = (xhr: XMLHttpRequest, url: string): void => xhr.open('GET', withToken(url, this.token), true);

  /** The same for its loader that uses `fetch`. */
  readonly fetchSetup = ({ url }: { url: string }, init: RequestInit): Request =>
    new Request(withToken(url, this.token), { ...init, credentials: currentPool() });

  /** Whether the failed request had a token that has been replaced since. */
  isStale({ networkDetails: failed }: ErrorData): boolean {
    const url = failed instanceof XMLHttpRequest ? failed.responseURL : failed instanceof Response ? failed.url : null;
    return url !== null && withToken(url, this.token) !== url;
  }

  /** The refusal of the current token by an edge; null for any other error, such as a CDN's 403 for a missing file. */
  refusalOf(error: ErrorData): Fault | null {
    const xhr: unknown = error.networkDetails;
    if (!(xhr instanceof XMLHttpRequest) || !isProblem(xhr.getResponseHeader('content-type')) || this.isStale(error)) return null;
    const body: unknown = xhr.response;
    const reason = detailOf(body instanceof ArrayBuffer ? new TextDecoder().decode(body) : String(body));
    const fault = faultOfStatus(xhr.status, `${error.details} (HTTP ${xhr.status})`, reason);
    return fault.kind === 'denied' ? fault : null;
  }
}
