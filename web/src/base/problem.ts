/** Problem documents (RFC 9457), in which an edge explains a refusal. */

const PROBLEM = 'application/problem+json';
/** A longer `detail` is truncated: pages display it. */
const MAX_DETAIL_CHARS = 300;

/** Whether a response with this content type is a problem document. Other errors come from a proxy. */
export function isProblem(contentType: string | null): boolean {
  return contentType?.startsWith(PROBLEM) ?? false;
}

/** The `detail` of a problem document; undefined if `body` has none. */
export function detailOf(body: string): string | undefined {
  try {
    const { detail } = JSON.parse(body) as { detail?: unknown };
    return typeof detail === 'string' && detail !== '' ? detail.slice(0, MAX_DETAIL_CHARS) : undefined;
  } catch {
    return undefined;
  }
}

/** The `detail` of a failed response. Never rejects. */
export async function readDetail(response: Response): Promise<string | undefined> {
  return isProblem(response.headers.get('content-type')) ? detailOf(await response.text().catch(() => '')) : undefined;
}
