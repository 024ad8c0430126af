/**
 * Tokens and refusals in the requests of hls.js, for live streams and recordings.
 *
 * Playlists pass their token on to every URL in them, and hls.js keeps those URLs. So the newest token is put into each
 * request as it is sent, and playback continues without a reload.
 */
import type { ErrorData } from 'hls.js/light';
import { detailOf, isProblem, readDetail } from '../base/problem';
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
    const failed: unknown = error.networkDetails;
    if (!(failed instanceof Response || failed instanceof XMLHttpRequest) || this.isStale(error)) return null;
    const [type, body]: [string | null, unknown] =
      failed instanceof Response ? [failed.headers.get('content-type'), ''] : [failed.getResponseHeader('content-type'), failed.response];
    const reason = detailOf(body instanceof ArrayBuffer ? new TextDecoder().decode(body) : String(body));
    const fault = faultOfStatus(failed.status, `${error.details} (HTTP ${failed.status})`, reason);
    return isProblem(type) && fault.kind === 'denied' ? fault : null;
  }
}

/** A refusal with its reason, which the loader that uses `fetch` has left unread. */
export async function explained(refusal: Fault, { networkDetails: failed }: ErrorData): Promise<Fault> {
  return failed instanceof Response ? faultOfStatus(failed.status, refusal.detail, await readDetail(failed)) : refusal;
}
