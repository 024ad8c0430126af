/** Connects a player in a browser to a reporter. Events of the element give the times, the player's state the rest. */
import type { Player } from '../player/player';
import type { Choice } from '../player/protocol';
import { CONTENT_TYPE, QoeReporter } from './reporter';

/** Reports until `signal` aborts. Returns the function to call when the player's state changes. */
export function reportQoe(player: Player<Choice>, url: () => string, signal: AbortSignal): () => void {
  const reporter = new QoeReporter({
    send: async (body) => (await fetch(url(), { method: 'POST', headers: { 'content-type': CONTENT_TYPE }, body, keepalive: true })).status,
    now: () => performance.now(),
    latencyMs: () => {
      const seconds = player.stats().latency_s;
      return seconds === null ? null : seconds * 1000;
    },
  });
  const followVisibility = (): void => {
    if (document.hidden) reporter.hide();
  };
  player.video.addEventListener('playing', () => reporter.enter('playing'), { signal });
  player.video.addEventListener('waiting', () => reporter.enter('stalled'), { signal });
  document.addEventListener('visibilitychange', followVisibility, { signal });
  window.addEventListener('pagehide', () => reporter.enter('quit'), { signal });
  signal.addEventListener('abort', () => reporter.enter('quit'));
  return () => {
    const { name } = player.state;
    if (name === 'loading') {
      reporter.start(player.protocol);
      followVisibility();
    } else if (name === 'waiting' || name === 'reconnecting') reporter.enter('stalled');
    else if (name !== 'playing') reporter.enter(name === 'offline' ? 'ended' : name);
    else if (player.video.readyState >= HTMLMediaElement.HAVE_FUTURE_DATA) reporter.enter('playing');
  };
}
