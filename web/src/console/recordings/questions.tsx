/** The changes of a recording, each as the question that confirms it. */
import { count } from '../../page/figures';
import { call, type Recording } from '../api';
import { t } from '../text';
import { CopyRow } from '../ui/copy';
import { Outcome, type Field, type Question } from '../ui/dialog';
import { HOUR_S, term } from '../ui/fields';
import { Note } from '../ui/layout';
import { expiry, size } from '../words';
import { staffLinks } from './links';
import { nameOf } from './words';

/** The server waits up to 10 s for the objects to be deleted before it responds. */
const ERASURE_TIMEOUT_MS = 30_000;

const reason = (isRequired = true): Field => ({ name: 'reason', label: t('Reason'), hint: t('For the audit trail'), isRequired });
const at = ({ room, broadcast }: Recording) => ({ room, broadcast });
const named = (recording: Recording) => ({ name: nameOf(recording) });

export function edit(recording: Recording): Question {
  const [title, visibility] = [recording.title ?? '', recording.own_visibility ?? 'inherit'];
  return {
    title: t('Edit “{name}”', named(recording)),
    text: t('Viewers see the title. A private recording is hidden from them within seconds, but a CDN may keep its segments for an hour.'),
    yes: t('Save'),
    fields: [
      { name: 'title', label: t('Title'), value: title },
      { name: 'visibility', label: t('Visibility'), value: visibility, options: [['inherit', t('as its room')], ['public', t('public')], ['private', t('private')]] },
      reason(false),
    ],
    act: async (read) => {
      // Only what was changed, so that somebody else's change of the other field stays.
      const change = { ...(read('title') !== title && { title: read('title') }), ...(read('visibility') !== visibility && { visibility: read('visibility') as 'inherit' }) };
      if (Object.keys(change).length > 0) await call('PATCH /rooms/{room}/recordings/{broadcast}', { ...at(recording), body: { ...change, reason: read('reason') } });
    },
  };
}

export const hold = (recording: Recording): Question => ({
  title: t('Place a legal hold on “{name}”', named(recording)),
  text: t('The recording and its chat are exempt from retention and deletion until the hold is released.'),
  yes: t('Place the hold'),
  fields: [reason()],
  act: (read) => call('PUT /rooms/{room}/recordings/{broadcast}/hold', { ...at(recording), query: { reason: read('reason') } }),
});

export const release = (recording: Recording): Question => ({
  title: t('Release the legal hold on “{name}”', named(recording)),
  text: t('Retention applies again: a recording that is past it is deleted at the next sweep. Chat that only the hold has kept is removed.'),
  yes: t('Release the hold'),
  isHarmful: true,
  fields: [reason()],
  act: (read) => call('DELETE /rooms/{room}/recordings/{broadcast}/hold', { ...at(recording), query: { reason: read('reason') } }),
});

export const erase = (recording: Recording): Question => ({
  title: t('Delete “{name}”', named(recording)),
  text: t('Its media ({size}), chat and clips are deleted. This cannot be undone. Copies in a CDN are not purged.', { size: size(recording.bytes) }),
  yes: t('Delete the recording'),
  isHarmful: true,
  fields: [reason()],
  act: async (read) => {
    const pending = await call('DELETE /rooms/{room}/recordings/{broadcast}', { ...at(recording), query: { reason: read('reason') }, timeoutMs: ERASURE_TIMEOUT_MS });
    if (pending === undefined) return undefined;
    const locked = pending.locked_versions;
    const rest = locked > 0 ? t('The bucket refuses to delete {count} versions; they are retried.', { count: count(locked) }) : t('Its deletion continues in the background.');
    return new Outcome(<p>{t('The recording is no longer served.')} {rest}</p>);
  },
});

/** Creates a token with the right `archive`, so that the browser streams the recording from an edge. */
export const watch = (recording: Recording): Question => ({
  title: t('Watch or download “{name}”', named(recording)),
  text: t('Until the links expire, anybody who has one can watch and download all recordings of {room}, including private ones.', at(recording)),
  yes: t('Create the links'),
  fields: [term(t('Valid for'), [900, HOUR_S, 12 * HOUR_S], { value: HOUR_S })],
  act: async (read) => {
    // Edges serve the recording of a running broadcast only to those who may watch it live.
    const caps = recording.state === 'recording' ? (['archive', 'live'] as const) : (['archive'] as const);
    const access = await call('PUT /rooms/{room}', { room: recording.room, body: { user: 'console', caps: [...caps], ttl_s: Number(read('seconds')) } });
    const links = staffLinks(recording, access);
    return new Outcome(
      <>
        {typeof links === 'string' ? <Note text={links} /> : <><CopyRow label={t('Replay page')} text={links.page} isLink /><CopyRow label="MP4" text={links.mp4} isLink /></>}
        <CopyRow label={t('Export')} text={`tidewater recording export ${recording.room} ${recording.broadcast}`} />
        {typeof links !== 'string' && <p class="dim">{t('Expires')}: {expiry(access.expires_unix_s)}</p>}
      </>,
    );
  },
});
