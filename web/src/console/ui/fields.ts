/** Fields that several questions have. */
import { parseRoom, roomLabel } from '../../player/room';
import { t } from '../text';
import { duration } from '../words';
import type { Field } from './dialog';

export const [HOUR_S, DAY_S] = [3_600, 86_400];

/** A choice of durations in seconds, under the name `seconds`. `endless` labels a last one, whose value is empty. */
export function term(label: string, choices: readonly number[], { value = choices[0], endless = '' } = {}): Field {
  const options = choices.map((seconds) => [String(seconds), duration(seconds)] as const);
  return { name: 'seconds', label, value: String(value), options: endless === '' ? options : [...options, ['', endless]] };
}

export const numberOf = (text: string): number | null => (text === '' ? null : Number(text));
export const inSeconds = (seconds: string): number => Math.floor(Date.now() / 1000) + Number(seconds);

export const roomField = (value = ''): Field => ({ name: 'room', label: t('Room'), hint: 'live/name', value, isRequired: true });

/** `app/name` for what was typed, where a name alone is of the app `live`. */
export function roomOf(text: string): string {
  const room = parseRoom(text);
  if (room === null) throw new Error(t('A room is called app/name, in letters, digits, dots, dashes and underscores.'));
  return roomLabel(room);
}
