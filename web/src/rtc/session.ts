/** One WHIP or WHEP session: the exchange of offer and answer over HTTP, ICE restarts, and its end. */
import { readDetail } from '../base/problem';
import { iceServersOf } from './ice-servers';

/** The server holds a request for up to 12 s while a room starts or a webhook decides. */
const REQUEST_TIMEOUT_MS = 15_000;

/** The server refused a request, or did not respond: then `status` is 0. */
export class Refusal extends Error {
  constructor(
    readonly status: number,
    readonly detail: string | undefined,
  ) {
    super(detail ?? (status === 0 ? 'no response' : `HTTP ${status}`));
  }
}

export class Session {
  // The server is ICE-lite and learns the client's address from its checks, so no STUN server is needed.
  readonly peer = new RTCPeerConnection({ bundlePolicy: 'max-bundle' });
  private url: URL | null = null;
  private isClosed = false;

  /** The server's name for the session, once it is open. */
  get id(): string | null {
    return this.url?.pathname.split('/').pop() ?? null;
  }

  /** Offers the transceivers of `peer`. `lost` is called when the server closes the session or ICE fails. */
  async open(endpoint: string, lost: () => void): Promise<void> {
    const { peer } = this;
    const sdp = withStereo((await peer.createOffer()).sdp ?? '');
    const response = await request(endpoint, { method: 'POST', headers: { 'content-type': 'application/sdp' }, body: sdp });
    const location = response.headers.get('location');
    this.url = location === null ? null : new URL(location, response.url);
    if (this.isClosed) return this.close();
    // Candidates are gathered only now, with the servers that the response names.
    const iceServers = iceServersOf(response.headers.get('link'));
    if (iceServers.length > 0) peer.setConfiguration({ ...peer.getConfiguration(), iceServers });
    await peer.setLocalDescription({ type: 'offer', sdp });
    await peer.setRemoteDescription({ type: 'answer', sdp: await response.text() });
    const transport = peer.getReceivers()[0]?.transport;
    const check = (): void => {
      if (!this.isClosed && (peer.connectionState === 'failed' || transport?.state === 'closed')) lost();
    };
    peer.addEventListener('connectionstatechange', check);
    transport?.addEventListener('statechange', check);
  }

  /** Continues the session from another network, such as mobile data after Wi-Fi. */
  async restartIce(): Promise<void> {
    const { peer, url } = this;
    const answer = peer.remoteDescription?.sdp;
    if (url === null || answer === undefined) return;
    const offer = { type: 'offer', sdp: withStereo((await peer.createOffer({ iceRestart: true })).sdp ?? '') } as const;
    const body = `${attribute(offer.sdp, 'ice-ufrag')}\r\n${attribute(offer.sdp, 'ice-pwd')}\r\n`;
    const headers = { 'content-type': 'application/trickle-ice-sdpfrag', 'if-match': '"*"' };
    const fragment = await (await request(url.href, { method: 'PATCH', headers, body })).text();
    await peer.setLocalDescription(offer);
    const sdp = answer.replace(/^a=(ice-ufrag|ice-pwd):.*/gm, (_, name: string) => attribute(fragment, name));
    await peer.setRemoteDescription({ type: 'answer', sdp });
  }

  /** Ends the session. May be called at any time, also repeatedly. */
  close(): void {
    this.isClosed = true;
    if (this.url !== null) fetch(this.url, { method: 'DELETE', keepalive: true }).catch(() => undefined);
    this.url = null;
    this.peer.close();
  }
}

/** Chromium mixes Opus down to mono unless its own description asks for stereo. */
function withStereo(sdp: string): string {
  const type = /^a=rtpmap:(\d+) opus\//im.exec(sdp)?.[1];
  return sdp.replace(new RegExp(`^a=fmtp:${type} (?!.*stereo=1)`, 'm'), '$&stereo=1;');
}

function attribute(sdp: string, name: string): string {
  return new RegExp(`^a=${name}:.*`, 'm').exec(sdp)?.[0] ?? '';
}

async function request(url: string, init: RequestInit): Promise<Response> {
  const abort = new AbortController();
  const timer = setTimeout(() => abort.abort(), REQUEST_TIMEOUT_MS);
  const response = await fetch(url, { ...init, signal: abort.signal }).catch(() => null);
  clearTimeout(timer);
  if (response === null) throw new Refusal(0, undefined);
  if (!response.ok) throw new Refusal(response.status, await readDetail(response));
  return response;
}
