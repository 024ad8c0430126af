/** The changes of a recording, each as the question that confirms it. */
import { ask, send, type PendingErasure, type Recording, type RoomOpened } from '../api';
import type { Input, Question } from '../confirm';
import { count, size } from '../words';
import { explain, nameOf, pathOf } from './words';

/** The server waits up to 10 s for the objects to be deleted before it responds. */
const ERASURE_TIMEOUT_MS = 30_000;
const REASON: Input = { label: 'Reason', hint: 'For the audit trail' };
const VISIBILITIES = [['inherit', 'as its room'], ['public', 'public'], ['private', 'private']] as const;
const LIFETIMES = [['900', '15 minutes'], ['3600', 'an hour'], ['43200', '12 hours']] as const;

export function edit(recording: Recording): Question {
  const [title, visibility] = [recording.title ?? '', recording.own_visibility ?? 'inherit'];
  return {
    title: `Edit ${label(recording)}`,
    text: 'Viewers see the title. A private recording is hidden from them within seconds, but a CDN may keep its segments for an hour.',
    yes: 'Save',
    choice: { label: 'Visibility', options: VISIBILITIES, value: visibility },
    inputs: [{ label: 'Title', hint: 'None', value: title }, { ...REASON, hint: 'Optional, for the audit trail' }],
    act: async (chosen, [typed = '', reason = '']) => {
      // Only what was changed, so that somebody else's change of the other field stays.
      const change = { ...(typed === title ? {} : { title: typed }), ...(chosen === visibility ? {} : { visibility: chosen }) };
      if (Object.keys(change).length > 0) await explained(ask('PATCH', pathOf(recording), { ...change, reason }));
    },
  };
}

export function hold(recording: Recording): Question {
  return {
    title: `Place a legal hold on ${label(recording)}`,
    text: 'The recording and its chat are exempt from retention and deletion until the hold is released.',
    yes: 'Place the hold',
    inputs: [REASON],
    act: (_, [reason]) => explained(ask('PUT', `${pathOf(recording)}/hold${because(reason)}`)),
  };
}

export function release(recording: Recording): Question {
  return {
    title: `Release the legal hold on ${label(recording)}`,
    text: 'Retention applies again: a recording that is past it is deleted at the next sweep. Chat that only the hold has kept is removed.',
    yes: 'Release the hold',
    harm: true,
    inputs: [REASON],
    act: (_, [reason]) => explained(ask('DELETE', `${pathOf(recording)}/hold${because(reason)}`)),
  };
}

/** `done` gets the outcome in words. */
export function erase(recording: Recording, done: (outcome: string) => void): Question {
  return {
    title: `Delete ${label(recording)}`,
    text: `Its media (${size(recording.bytes)}), chat and clips are deleted. This cannot be undone. Copies in a CDN are not purged.`,
    yes: 'Delete the recording',
    harm: true,
    inputs: [REASON],
    act: async (_, [reason]) => {
      const response = await explained(send('DELETE', pathOf(recording) + because(reason), { timeoutMs: ERASURE_TIMEOUT_MS }));
      if (response.status !== 202) return done('The recording has been deleted.');
      const { locked_versions: locked } = (await response.json()) as PendingErasure;
      const rest = locked > 0 ? `The bucket refuses to delete ${count(locked)} versions; they are retried.` : 'Its deletion continues in the background.';
      done(`The recording is no longer served. ${rest}`);
    },
  };
}

/** Creates a token with the right `archive`, so that the browser streams the recording from an edge. */
export function watch(recording: Recording, done: (access: RoomOpened) => void): Question {
  // Edges serve the recording of a running broadcast only to those who may watch it live.
  const caps = recording.state === 'recording' ? ['archive', 'live'] : ['archive'];
  return {
    title: `Watch or download ${label(recording)}`,
    text: `Until the links expire, anybody who has one can watch and download all recordings of ${recording.room}, including private ones.`,
    yes: 'Create the links',
    choice: { label: 'Valid for', options: LIFETIMES, value: '3600' },
    act: async (seconds) => done(await explained(ask<RoomOpened>('PUT', `rooms/${recording.room}`, { user: 'console', caps, ttl_s: Number(seconds) }))),
  };
}

function label(recording: Recording): string {
  return `“${nameOf(recording)}” of ${recording.room}`;
}

function because(reason = ''): string {
  if (reason === '') throw new Error('Enter a reason.');
  return `?reason=${encodeURIComponent(reason)}`;
}

function explained<T>(request: Promise<T>): Promise<T> {
  return request.catch((error: unknown) => Promise.reject(new Error(explain(error))));
}
