/**
 * The operator's name and logo in the header and the document title.
 *
 * In: `assets/site.json`. Without a usable response, the page keeps the product's own.
 */
export interface Site {
  /** The protocol that the operator has chosen for the watch page. */
  readonly protocol: string | null;
  /** The page at which viewers pay for gifts. */
  readonly checkout: string | null;
  /** Whether a gift is refused without a paid order. */
  readonly sellsGifts: boolean;
}

const PRODUCT = 'Tidewater';

let siteName = PRODUCT;
let subject: string | null = null;

/** Sets the document title, which ends in the site's name. */
export function setDocumentTitle(text: string): void {
  subject = text;
  document.title = `${text} · ${siteName}`;
}

/** `server` is the edge's base URL, absolute or relative to the page, without a final slash. Never throws. */
export async function showSite(server: string): Promise<Site> {
  const url = new URL(`${server}/assets/site.json`, location.href);
  const site: unknown = await fetch(url).then((response) => (response.ok ? response.json() : null)).catch(() => null);
  const { name, logo, protocol, checkout, open_gifts: openGifts } = (site ?? {}) as Record<string, unknown>;
  if (typeof name === 'string' && name !== '') {
    siteName = name;
    setDocumentTitle(subject ?? document.title.replace(` · ${PRODUCT}`, ''));
  }
  // The watch page has a second one for phones.
  for (const brand of Array.from(document.querySelectorAll('.brand'))) {
    const image = brand.querySelector('img');
    if (image === null) continue;
    brand.replaceChildren(image, Object.assign(document.createElement('bdi'), { textContent: siteName }));
    const label = brand.getAttribute('aria-label');
    if (label !== null) brand.setAttribute('aria-label', label.replace(PRODUCT, () => siteName));
    if (typeof logo !== 'string' || logo === '') continue;
    const { src } = image;
    image.addEventListener('error', () => (image.src = src), { once: true });
    image.src = new URL(logo, url).href;
  }
  const text = (value: unknown): string | null => (typeof value === 'string' ? value : null);
  return { protocol: text(protocol), checkout: text(checkout), sellsGifts: openGifts === false };
}
