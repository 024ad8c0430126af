/** The host's tools in the studio. They act through the chat connection, so they need a host's token. */
import { render } from 'preact';
import { byId } from '../page/element';
import { t } from '../page/language';
import { POLL, ShowTools, type Stage } from '../show/tools';
import type { Answer, Events, RoomClient } from '../talk/client';
import { refusalOf } from '../talk/moderation';

/** The handlers that keep the tools up to date. */
export function offerTools(client: () => RoomClient): Pick<Events, 'keys' | 'namedCounters'> {
  const stage: Stage = {
    set: (k, v, ttl) => accepted(client().moderate({ a: 'set', k, v, ...(ttl === undefined ? {} : { ttl }) })),
    poll: (change, options) => accepted(client().poll(change, options)),
  };
  let [keys, votes]: [ReadonlyMap<string, string>, Readonly<Record<string, number>>] = [new Map(), {}];
  const draw = (): void => render(<ShowTools stage={stage} keys={keys} votes={votes} />, byId('show', HTMLElement));
  return {
    keys: (now) => ((keys = now), draw()),
    namedCounters: (now) => ((votes = now[POLL]?.by ?? {}), draw()),
  };
}

async function accepted(request: Promise<Answer>): Promise<void> {
  const answer = await request;
  if (!answer.ok) throw new Error(answer.why ?? t(refusalOf(answer.code)));
}
