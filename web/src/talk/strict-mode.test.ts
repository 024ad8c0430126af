// @vitest-environment jsdom
/** The room client under React's StrictMode, which runs an effect, its clean-up, and the effect again. */
import { act, createElement, StrictMode, useEffect, useMemo, useState } from 'react';
import { createRoot } from 'react-dom/client';
import { expect, test, vi } from 'vitest';

import type { SocketEvents } from './client';
import server from './server-frames.json';
import { followNetwork, RoomClient } from './web-page';

test('a client in useMemo chats, likes and gives, and leaves nothing behind', async () => {
  vi.stubGlobal('IS_REACT_ACT_ENVIRONMENT', true);
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  const sockets: { events: SocketEvents; sent: { t: string; c?: string }[]; isOpen: boolean }[] = [];
  const open = (_url: string, events: SocketEvents) => {
    const socket = { events, sent: [] as { t: string }[], isOpen: true };
    sockets.push(socket);
    return { send: (text: string) => void socket.sent.push(JSON.parse(text)), close: () => void (socket.isOpen = false) };
  };
  let mounted: RoomClient | undefined;
  function Chat(): string {
    const [text, setText] = useState('');
    const client = useMemo(() => new RoomClient({ edges: ['https://e1.example'], room: 'live/a', open, events: { items: ([item]) => setText(item?.x ?? '') } }), []);
    useEffect(() => {
      const unfollow = followNetwork(client);
      (mounted = client).start();
      client.like();
      return () => (unfollow(), client.close());
    }, [client]);
    return text;
  }
  const page = document.createElement('div');
  const root = createRoot(page);
  act(() => root.render(createElement(StrictMode, null, createElement(Chat))));
  expect(sockets.map(({ isOpen }) => isOpen)).toEqual([false, true]);

  const { events, sent } = sockets[1]!;
  events.opened();
  act(() => [server.welcome, server.batch].forEach((frame) => events.text(JSON.stringify(frame))));
  expect(page.textContent).toBe('hello');
  const answers = [mounted?.chat('hi'), mounted?.gift('rose', 1)];
  vi.advanceTimersByTime(1000);
  expect(sent.map(({ t }) => t)).toEqual(['hello', 'chat', 'gift', 'like']);
  for (const { c } of sent) events.text(JSON.stringify({ ...server.accepted, c }));
  expect(await Promise.all(answers)).toMatchObject([{ ok: true }, { ok: true }]);

  act(() => root.unmount());
  window.dispatchEvent(new Event('online'));
  expect([sockets.map(({ isOpen }) => isOpen), vi.getTimerCount()]).toEqual([[false, false], 0]);
});
