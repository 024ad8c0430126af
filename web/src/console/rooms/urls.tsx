/** Creating a room, and the URLs for its host and its viewers. The server stores neither: they are signed tokens. */
import { call, can, orNull, type RoomOpened } from '../api';
import { href, navigate } from '../route';
import { t } from '../text';
import { CopyRow } from '../ui/copy';
import { Ask, type Field, type Question } from '../ui/dialog';
import { DAY_S, HOUR_S, roomField, roomOf, term } from '../ui/fields';
import { Empty, Note, Section } from '../ui/layout';
import { ON_CHANGE, useQuery } from '../ui/query';
import { watchUrl } from '../watch-url';
import { expiry } from '../words';

interface Made {
  readonly host: RoomOpened;
  readonly viewer: RoomOpened;
  readonly isPrivate: boolean;
}

/** By room, until the page is left: a secret is not written to the browser's storage. */
const made = new Map<string, Made>();

const hostField = (): Field => ({ name: 'host', label: t('Host’s name') });
const chatField = (): Field => ({ name: 'chat', label: t('The link to a private room lets viewers chat, vote and give'), type: 'checkbox', value: 'on' });
const lifetime = (): Field => term(t('URLs are valid for'), [4 * HOUR_S, DAY_S, 7 * DAY_S, 30 * DAY_S], { value: DAY_S });

async function makeUrls(room: string, read: (name: string) => string): Promise<void> {
  const ttl = Number(read('seconds'));
  const [host, viewer] = await Promise.all([
    call('PUT /rooms/{room}', { room, body: { user: `host:${room}`, name: read('host') || t('Host'), role: 'host', ttl_s: ttl, push_ttl_s: ttl } }),
    call('PUT /rooms/{room}', { room, body: { ttl_s: ttl, caps: read('chat') === '' ? null : ['watch', 'chat', 'gift'] } }),
  ]);
  made.set(room, { host, viewer, isPrivate: read('visibility') === 'private' || (viewer.play?.hls.includes('?') ?? true) });
}

export function createRoom(): Question {
  const visibility = { name: 'visibility', label: t('Who may watch'), options: [['', t('as the cluster’s default')], ['public', t('anybody')], ['private', t('only with a token')]] } as const;
  const hasKeys = can('POST /rooms/{room}/moderation');
  return {
    title: t('Create a room'),
    text: t('You get URLs for its host and its viewers. It appears among the rooms when somebody uses one.'),
    yes: t('Create the room'),
    fields: [roomField(), ...(hasKeys ? [{ name: 'title', label: t('Title') }] : []), hostField(), visibility, chatField(), lifetime()],
    act: async (read) => {
      const room = roomOf(read('room'));
      if (await isInUse(room)) throw new Error(t('{room} exists already. Open it to create new URLs.', { room }));
      if (read('visibility') !== '') await call('PUT /visibility', { body: { room, public: read('visibility') === 'public' } });
      await makeUrls(room, read);
      for (const key of hasKeys ? ['title', 'host'] : []) {
        if (read(key) !== '') await call('POST /rooms/{room}/moderation', { room, body: { action: 'set', key, value: read(key) } });
      }
      navigate(href(`rooms/${room}/urls`));
    },
  };
}

/** Creating it again would change the title and the visibility of somebody's show. */
async function isInUse(room: string): Promise<boolean> {
  const [active, { keys }] = await Promise.all([call('GET /rooms/{room}', { room }).catch(orNull), call('GET /rooms/{room}/state', { room })]);
  return active?.state === 'live' || active?.state === 'grace' || keys.some(({ key }) => key === 'title');
}

export function Urls({ room }: { room: string }) {
  const { data: urls } = useQuery(['urls', room], async () => made.get(room), ON_CHANGE);
  const question = (): Question => ({
    title: t('Create URLs for {room}', { room }),
    text: t('Earlier URLs stay valid until they expire. To end them, revoke the room’s tokens under Access.'),
    yes: t('Create the URLs'),
    fields: [hostField(), chatField(), lifetime()],
    act: (read) => makeUrls(room, read),
  });
  const button = <Ask label={t('Create URLs…')} needs="PUT /rooms/{room}" question={question} isMain={urls === undefined} />;
  if (urls === undefined) return <Section title={t('URLs')} actions={button}><Empty>{t('URLs contain credentials, so they are shown only when they are created.')}</Empty></Section>;
  const { host, viewer, isPrivate } = urls;
  return (
    <>
      {host.advice?.map((text) => <Note key={text} text={text} />)}
      <Section title={t('For viewers')} actions={button}>
        {isPrivate && <p class="dim">{t('Anybody who has this link can watch, until {time}.', { time: expiry(viewer.expires_unix_s) })}</p>}
        <CopyRow label={t('Watch page')} text={watchUrl(viewer, '', isPrivate ? viewer.token : undefined)} qr="shown" isLink />
        {viewer.play && <><CopyRow label="HLS" text={viewer.play.hls} qr="offered" /><CopyRow label="HTTP-FLV" text={viewer.play.flv} qr="offered" /></>}
      </Section>
      <Section title={t('For the host')}>
        <p class="dim">{t('Keep these secret. They expire: {time}.', { time: expiry(host.push_expires_unix_s ?? host.expires_unix_s) })}</p>
        {host.studio_url && <CopyRow label={t('Studio')} text={host.studio_url} qr="offered" isLink />}
        {host.obs && <><CopyRow label={t('OBS: server')} text={host.obs.server} /><CopyRow label={t('OBS: stream key')} text={host.obs.key} /></>}
        {([['RTMP', host.push_url], ['SRT', host.srt_url], ['WHIP', host.whip_url]] as const).map(([label, url]) => url && <CopyRow key={label} label={label} text={url} qr="offered" />)}
        {host.health_url && <CopyRow label={t('Health page')} text={host.health_url} qr="offered" isLink />}
      </Section>
    </>
  );
}
