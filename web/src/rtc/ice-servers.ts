/** The STUN and TURN servers in the `Link` headers of a WHIP or WHEP response (RFC 9725, 4.6). */

const LINK = /<([^>]*)>((?:\s*;\s*[\w-]+\s*=\s*(?:"(?:[^"\\]|\\.)*"|[^\s;,]*))*)/g;
const PARAMETER = /([\w-]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s;,]*))/g;

export function iceServersOf(header: string | null): RTCIceServer[] {
  return [...(header ?? '').matchAll(LINK)].flatMap(([, urls = '', rest = '']) => {
    const values = new Map([...rest.matchAll(PARAMETER)].map(([, name, quoted, plain]) => [name, quoted?.replace(/\\(.)/g, '$1') ?? plain]));
    const [username, credential] = [values.get('username'), values.get('credential')];
    if (values.get('rel') !== 'ice-server') return [];
    return [username === undefined || credential === undefined ? { urls } : { urls, username, credential }];
  });
}
