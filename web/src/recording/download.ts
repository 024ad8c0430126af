/**
 * The download link of the replay page. A browser shows a refused download only in its own list, so the link first
 * checks the file. It does so on a click: the edge counts that request as a download, and has to index the file.
 */
import { byId, make } from '../page/element';
import { t } from '../page/language';
import { RecordingError, type Recordings, type Source } from './api';

/** Shows the link. `unauthorized` is called when the edge refuses the token. Returns a function that renews its URL. */
export function offerDownload(recordings: Recordings, source: Source, unauthorized: () => void): () => void {
  const [link, note, parts] = [byId('download', HTMLAnchorElement), byId('download-note', HTMLElement), byId('files', HTMLElement)];
  let isChecking = false;

  /** Saves one file; without a number, the only one. */
  async function download(event: Event, index?: number): Promise<void> {
    event.preventDefault();
    if (isChecking) return;
    isChecking = true;
    note.textContent = t('Preparing the download…');
    try {
      const urls = await recordings.files(source);
      const url = index === undefined && urls.length > 1 ? undefined : urls[index ?? 0];
      note.textContent = urls.length > 1 ? t(`The codec settings change in this recording, so it has ${urls.length} files.`) : '';
      if (url === undefined) parts.replaceChildren(...urls.map(fileLink));
      else Object.assign(make('a'), { href: url, download: '' }).click();
    } catch (error) {
      const status = error instanceof RecordingError ? error.status : undefined;
      note.textContent = t(`The download failed. ${explainDownload(status)}`);
      if (status === 401) unauthorized();
    } finally {
      isChecking = false;
    }
  }

  function fileLink(href: string, index: number): HTMLElement {
    return Object.assign(make('a', '', t(`File ${index + 1}`)), { href, download: '', onclick: (event: Event) => download(event, index) });
  }

  const renew = (): void => void (link.href = recordings.file(source));
  renew();
  link.hidden = false;
  link.onclick = (event) => download(event);
  return renew;
}

/** The response to HEAD has no body with the server's explanation. */
function explainDownload(status: number | undefined): string {
  if (status === undefined) return 'The server cannot be reached.';
  if (status === 401) return 'This needs a valid token for the room.';
  if (status === 403) return 'You may not download this recording, or have too many sessions.';
  if (status === 404) return 'This was not recorded, or has been deleted.';
  if (status === 429 || status >= 500) return 'The server is busy or unavailable. Try again in a moment.';
  return `The server responded with status ${status}.`;
}
