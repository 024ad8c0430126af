/** Deleting a message, and muting, banning and pardoning a user. */
import { call, type Moderation, type Penalty, type Sanction } from '../api';
import { t } from '../text';
import { Ask, type Question } from '../ui/dialog';
import { DAY_S, HOUR_S, numberOf, term } from '../ui/fields';

export const MODERATE = 'POST /rooms/{room}/moderation';

const moderate = (room: string, body: Moderation): Promise<unknown> => call(MODERATE, { room, body });

/** Without a `user`, it asks for one. */
export function sanction(room: string, action: 'ban' | 'mute', user: string | null, name = user): Question {
  const isBan = action === 'ban';
  return {
    title: name === null ? t(isBan ? 'Ban a user' : 'Mute a user') : t(isBan ? 'Ban {name}' : 'Mute {name}', { name }),
    text: t(isBan ? 'The user is removed from the chat of {room}. You can pardon them.' : 'The user can read the chat of {room}, but not write. You can pardon them.', { room }),
    yes: t(isBan ? 'Ban the user' : 'Mute the user'),
    isHarmful: true,
    fields: [
      ...(user === null ? [{ name: 'user', label: t('User ID'), isRequired: true }] : []),
      term(t('Duration'), [600, HOUR_S, DAY_S], { endless: t('until a pardon') }),
      { name: 'clear', label: t('Also delete their messages, which cannot be undone'), type: 'checkbox', value: isBan ? 'on' : '' },
    ],
    act: async (read) => {
      const target = user ?? read('user');
      await moderate(room, { action, user: target, seconds: numberOf(read('seconds')) } as Moderation);
      if (read('clear') !== '') await moderate(room, { action: 'clear', user: target });
    },
  };
}

export function Pardon({ room, sanction: { user, address }, penalty: { kind } }: { room: string; sanction: Sanction; penalty: Penalty }) {
  const name = user ?? address ?? '';
  const question = (): Question => ({
    title: t('Pardon {name}', { name }),
    text: t(kind === 'ban' ? 'The ban ends. A mute, if there is one, stays in force.' : 'The mute ends. A ban, if there is one, stays in force.'),
    yes: t(kind === 'ban' ? 'Lift the ban' : 'Lift the mute'),
    act: () => moderate(room, { action: `un${kind}`, ...(user === null ? { address } : { user }) } as Moderation),
  });
  return <Ask label={t('Pardon…')} about={name} needs={MODERATE} question={question} />;
}

/** `done` is called after an action has succeeded. */
export function MessageActions({ room, message, author, name, done }: { room: string; message: string | null; author: string | null; name?: string | undefined; done?: () => void }) {
  const then = (question: Question) => (): Question => ({ ...question, act: (read) => question.act(read).then(done) });
  const about = name ?? author ?? '';
  const remove = { title: t('Delete the message'), text: t('It is removed for all viewers and from the history.'), yes: t('Delete the message'), isHarmful: true };
  return (
    <span class="actions">
      {message !== null && <Ask label={t('Delete…')} about={about} needs={MODERATE} question={then({ ...remove, act: () => moderate(room, { action: 'delete', ids: [message] }) })} />}
      {author !== null && <Ask label={t('Mute…')} about={about} needs={MODERATE} question={then(sanction(room, 'mute', author, about))} />}
      {author !== null && <Ask label={t('Ban…')} about={about} needs={MODERATE} question={then(sanction(room, 'ban', author, about))} />}
    </span>
  );
}
