/** The links with which staff watch and download a recording at an edge. Pure. */
import type { Recording, RoomOpened } from '../api';
import { t } from '../text';

export interface StaffLinks {
  /** The replay page, which also downloads. */
  readonly page: string;
  readonly mp4: string;
}

/** The links, or the reason why no edge would serve them. */
export function staffLinks({ room, broadcast, visibility }: Pick<Recording, 'room' | 'broadcast' | 'visibility'>, access: Pick<RoomOpened, 'play' | 'token' | 'forbidden'>): StaffLinks | string {
  const { play, token, forbidden } = access;
  if (forbidden) return t('Pushes to this room are forbidden, so edges serve none of its recordings. Export it instead.');
  if (!play || (!token && (visibility === 'private' || play.hls.includes('?')))) return t('This node cannot sign tokens. Set auth.token_secret, or export the recording.');
  const replay = `${play.hls.slice(0, play.hls.lastIndexOf(`/${room}.m3u8`))}/${room}/replay`;
  return {
    page: `${replay}?broadcast=${broadcast}${token ? `#token=${token}` : ''}`,
    mp4: `${replay}/${broadcast}.mp4${token ? `?token=${token}` : ''}`,
  };
}
