/** An application's page in React's StrictMode, with the client, the live player and DVR. `access.ts` bundles it. */
import { createElement, StrictMode, useEffect, useMemo, useRef, useState, type ReactNode } from 'react';
import { createRoot } from 'react-dom/client';
import { play, type Protocol } from '../src/player/index';
import { playRecording, recordingsOf } from '../src/recording/index';
import { RoomClient, followNetwork, type RoomItem } from '../src/talk/web-page';

const { edge = '', room = '', token = '', user = '', protocol = '' } = Object.fromEntries(new URLSearchParams(location.search));

function Video(): ReactNode {
  const video = useRef<HTMLVideoElement>(null);
  useEffect(() => {
    if (video.current === null) return undefined;
    if (protocol === 'dvr') {
      const playback = playRecording(video.current, { edge, room, token, source: 'dvr' });
      return () => playback.close();
    }
    const player = play(video.current, { edge, room, token, protocol: protocol as Protocol });
    return () => {
      player.destroy();
      // As a `renew` does that returns late.
      setTimeout(() => player.setToken(`${token}x`));
    };
  }, []);
  return createElement('video', { ref: video, width: 160 });
}

function Chat(): ReactNode {
  const [lines, setLines] = useState<string[]>([]);
  const show = (...added: string[]): void => setLines((shown) => [...shown, ...added]);
  const client = useMemo(() => {
    const items = (added: readonly RoomItem[]): void => show(...added.flatMap((item) => (item.t === 'chat' ? [item.x] : [])));
    return new RoomClient<RoomItem>({ edges: [edge], room, token, events: { items } });
  }, []);
  useEffect(() => {
    const unfollow = followNetwork(client);
    show('effect');
    client.start();
    return () => (unfollow(), client.close());
  }, [client]);
  const talk = async (): Promise<void> => {
    await client.chat(`hello by ${protocol}`);
    let members = await client.who();
    // The list comes from the room's home, a moment after the join.
    while (members.ok ? !members.users?.some(({ id }) => id === user) : members.code === 'rate_limited') {
      await new Promise((resolve) => setTimeout(resolve, 1_000));
      members = await client.who();
    }
    show(members.ok ? `members: ${members.users?.map(({ id }) => id)}` : members.code);
    show(`recorded: ${(await recordingsOf({ edge, room, token }).status()).enabled}`);
  };
  return createElement('div', null, createElement('button', { onClick: talk }, 'Talk'), ...lines.map((line) => createElement('p', null, line)));
}

const root = createRoot(document.body.appendChild(document.createElement('main')));
root.render(createElement(StrictMode, null, createElement(Video), createElement(Chat)));
window.addEventListener('unmount', () => root.unmount());
