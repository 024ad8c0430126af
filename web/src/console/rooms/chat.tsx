/** A room's newest messages from its history, the newest first, each with what a moderator can do about it. */
import { useState } from 'preact/hooks';
import type { Item } from '../../talk/frames';
import { call, can } from '../api';
import { MessageActions } from '../moderation/actions';
import { t } from '../text';
import { Empty, Loaded, Section, Trouble } from '../ui/layout';
import { refreshAll, useApi } from '../ui/query';
import { clock } from '../words';

const LINES = 50;
const REFRESH_MS = 1_500;

export function Chat({ room }: { room: string }) {
  const history = useApi('GET /rooms/{room}/history', { room, query: { limit: LINES } }, REFRESH_MS);
  // Lines must not move away from under the pointer or the focus.
  const [held, setHeld] = useState<number | null>(null);
  const all = (history.data?.messages ?? []) as unknown as readonly Item[];
  const lines = all.filter((item) => item.t === 'chat' && item.ts <= (held ?? Infinity)).toReversed();
  const hold = (): void => setHeld(held ?? lines[0]?.ts ?? null);
  const release = (): void => setHeld(null);
  return (
    <Section title={t('Chat')} actions={held !== null && all.some((item) => item.t === 'chat' && item.ts > held) && <span class="dim">{t('Paused while you point at it')}</span>}>
      {can('POST /rooms/{room}/messages') && <Composer room={room} />}
      <Loaded query={history}>
        {() => lines.length === 0 ? <Empty>{t('No messages yet.')}</Empty> : (
          <ol class="chat" tabIndex={0} aria-label={t('Chat')} onPointerEnter={hold} onPointerLeave={release}>
            {lines.map(({ id, ts, u, x }) => (
              <li key={id}>
                <p><span class="dim">{clock(ts)}</span> <bdi class="who" title={u?.id}>{u?.n ?? u?.id}</bdi> <bdi>{x}</bdi></p>
                <MessageActions room={room} message={id} author={u?.id ?? null} name={u?.n} />
              </li>
            ))}
          </ol>
        )}
      </Loaded>
    </Section>
  );
}

function Composer({ room }: { room: string }) {
  const [error, setError] = useState<Error | null>(null);
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const input = (event.currentTarget as HTMLFormElement).querySelector('input');
    const x = input?.value.trim() ?? '';
    if (input === null || x === '') return;
    input.value = '';
    setError(null);
    const c = `${Date.now()}-${Math.random().toString(36).slice(2)}`;
    call('POST /rooms/{room}/messages', { room, body: { t: 'chat', c, u: { id: 'console', n: t('Staff'), r: 'mod' }, x } }).then(refreshAll, (failure: Error) => {
      input.value ||= x;
      setError(failure);
    });
  };
  return (
    <>
      <form class="search" onSubmit={submit} autocomplete="off">
        <input aria-label={t('Write as “Staff”')} placeholder={t('Write as “Staff”')} maxLength={200} dir="auto" />
        <button class="quiet small">{t('Send')}</button>
      </form>
      {error && <Trouble error={error} />}
    </>
  );
}
