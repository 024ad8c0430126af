/** A room during its show: preview, chat, the host's tools, the stream's health and its audience. */
import { useState } from 'preact/hooks';
import { DASH, count, streamFacts } from '../../page/figures';
import { CARD_TTL_S, POLL, ShowTools, type Stage } from '../../show/tools';
import { call, can, orNull, type Room } from '../api';
import { t, word } from '../text';
import { Shares } from '../ui/chart';
import { HOUR_S } from '../ui/fields';
import { Facts, Loaded, Note, Section, Tiles, Trouble } from '../ui/layout';
import { refreshAll, useApi, useQuery } from '../ui/query';
import { watchUrl } from '../watch-url';
import { duration, notes } from '../words';
import { Chat } from './chat';
import { Thumbnail } from './list';

const PREVIEW_MS = 2_000;

export function Live({ room, active }: { room: string; active: Room | null }) {
  return (
    <>
      <div class="halves wide-first">
        <div>
          <Preview room={room} active={active} />
          {active && notes(active).map((text) => <Note key={text} {...active.warnings.find((known) => known.text === text)} text={text} />)}
          <Totals room={room} active={active} />
        </div>
        <Chat room={room} />
      </div>
      {can('POST /rooms/{room}/moderation') && <Tools room={room} />}
      {active && active.state !== 'idle' && <div class="halves"><Health active={active} /><Audience room={room} /></div>}
    </>
  );
}

/** The thumbnail costs no viewer and needs only `read`; the frame shows what viewers see. */
function Preview({ room, active }: { room: string; active: Room | null }) {
  const [{ url, error }, setState] = useState<{ url?: string; error?: Error }>({});
  const play = async (): Promise<void> => {
    const opened = await call('PUT /rooms/{room}', { room, body: { user: 'console', caps: ['watch'], ttl_s: 12 * HOUR_S } });
    setState({ url: watchUrl(opened, `?embed&lang=${document.documentElement.lang}`, opened.token) });
  };
  const toggle = (): void => (url ? setState({}) : void play().catch((failure: Error) => setState({ error: failure })));
  const button = can('PUT /rooms/{room}') && <button class="quiet small" onClick={toggle}>{t(url ? 'Show the thumbnail' : 'Watch here')}</button>;
  return (
    <Section title={t('Preview')} actions={button}>
      {error && <Trouble error={error} />}
      {url ? <iframe class="preview" title={t('Preview')} src={url} allow="autoplay; fullscreen" /> : <Thumbnail room={active} everyMs={PREVIEW_MS} />}
    </Section>
  );
}

function Totals({ room, active }: { room: string; active: Room | null }) {
  const { data: gifts } = useApi('GET /events/totals', { query: { room, since: '1h' } });
  const { data: chat } = useQuery(['interaction', room], () => call('GET /rooms/{room}/interaction', { room }).catch(orNull));
  return <Tiles rows={[[t('Viewers'), count(active?.viewers)], [t('Likes'), count(chat?.likes)], [t('Gifts, last hour'), count(gifts?.count)], [t('Their value'), count(gifts?.value)]]} />;
}

function stageOf(room: string): Stage {
  const counter = { room, id: POLL };
  const poll: Stage['poll'] = (change, options = []) => {
    if (change === 'open') return call('PUT /rooms/{room}/counters/{id}', { ...counter, body: { open_to: 'guests', once: true, options: [...options], ttl: CARD_TTL_S } });
    if (change === 'close') return call('PATCH /rooms/{room}/counters/{id}', { ...counter, body: { open_to: 'api' } });
    return call('DELETE /rooms/{room}/counters/{id}', counter).catch(orNull);
  };
  return { poll, set: (key, value, ttl) => call('POST /rooms/{room}/moderation', { room, body: { action: 'set', key, value, ttl: ttl ?? null } }).finally(refreshAll) };
}

function Tools({ room }: { room: string }) {
  const state = useApi('GET /rooms/{room}/state', { room });
  const votes = useApi('GET /rooms/{room}/counters', { room }).data?.counters.find(({ name }) => name === POLL)?.options ?? {};
  return <Loaded query={state}>{({ keys }) => <ShowTools stage={stageOf(room)} hasPoll={can('PUT /rooms/{room}/counters/{id}')} keys={new Map(keys.map(({ key, value }) => [key, value]))} votes={votes} />}</Loaded>;
}

function Health({ active }: { active: Room }) {
  const { health = DASH, source = DASH, encoder = DASH, home, ingest } = active;
  return (
    <Section title={t('Stream')}>
      <Facts rows={[
        [t('Health'), word(health)],
        [t('Publisher'), source],
        [t('Encoder'), encoder],
        [t('Live for'), duration(active.uptime_s)],
        [t('Home'), ingest === null || ingest === home ? home : `${home} ← ${ingest}`],
        ...streamFacts(active),
      ]} />
    </Section>
  );
}

function Audience({ room }: { room: string }) {
  const viewers = useApi('GET /rooms/{room}/viewers', { room });
  return (
    <Section title={t('Viewers')}>
      <Loaded query={viewers}>
        {(seen) => (
          <>
            <Facts rows={[[t('Peak viewers'), count(seen.peak_viewers)], [t('Minutes watched'), count(seen.watched_minutes)]]} />
            <Shares title={t('By protocol')} shares={seen.by_protocol} />
            <Shares title={t('By region')} shares={seen.by_region} />
            <Shares title={t('By client')} shares={seen.by_client} />
          </>
        )}
      </Loaded>
    </Section>
  );
}
