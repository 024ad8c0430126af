import type { RoomOpened } from './api';

/** The watch page at the edge that the API has named. */
export function watchUrl({ ws, room }: RoomOpened, query: string, token: string | undefined): string {
  return `${ws.replace(/^ws/, 'http').replace(/\/ws$/, '')}/watch/${room}${query}${token ? `#token=${token}` : ''}`;
}
