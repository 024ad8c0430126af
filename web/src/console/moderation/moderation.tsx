/** Moderation of all rooms: one queue of viewers' reports, and the rooms to which pushes are forbidden. */
import type { Route } from '../route';
import { t } from '../text';
import { ForbiddenRooms } from './pushes';
import { Reports } from './reports';

export function ModerationView({ route }: { route: Route }) {
  return <><h1>{t('Moderation')}</h1><Reports route={route} /><ForbiddenRooms route={route} /></>;
}
