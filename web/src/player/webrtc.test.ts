import { expect, test } from 'vitest';
import { iceServersOf } from '../rtc/ice-servers';
import { Reception } from './webrtc-reception';

/** Whether the picture is frozen, and only sound plays, at each second's quarter. Counters grow while `flows` names them. */
function watch(flows: (ms: number) => string, untilMs: number): string {
  const [reception, counts] = [new Reception(), { frames: 0, video: 0, audio: 0 }];
  let states = '';
  for (let ms = 0; ms < untilMs; ms += 250) {
    for (const name of ['frames', 'video', 'audio'] as const) counts[name] += Number(flows(ms).includes(name));
    const entries = [
      { id: 'v', type: 'inbound-rtp', kind: 'video', packetsReceived: counts.video, framesDecoded: counts.frames },
      { id: 'a', type: 'inbound-rtp', kind: 'audio', packetsReceived: counts.audio },
    ];
    reception.read(new Map(entries.map((entry) => [entry.id, entry])), ms);
    states += reception.isFrozen ? 'F' : reception.isSoundOnly ? 's' : '.';
  }
  return states;
}

const ALL = 'frames video audio';

test('video that arrives and cannot be decoded is frozen, and so is silence', () => {
  expect(watch((ms) => (ms < 500 || ms >= 2_000 ? ALL : 'video audio'), 2_500)).toBe('...FFFFF..');
  expect(watch((ms) => (ms < 500 ? ALL : ''), 1_500)).toBe('...FFF');
});

test('a slide with a frame every two seconds is not frozen', () => {
  expect(watch((ms) => (ms % 2_000 === 0 ? ALL : 'audio'), 5_000)).not.toMatch(/[Fs]/);
});

test('video that the edge stops is one stall, and then sound', () => {
  expect(watch((ms) => (ms === 0 ? ALL : 'audio'), 4_500)).toBe('............FFFsss');
  expect(watch((ms) => (ms === 0 ? ALL : ms < 4_000 ? 'audio' : 'video audio'), 5_000), 'also during a probe').toBe('............FFFsssss');
});

test.each([
  { everyS: 2, frozenS: 0.4, isLossy: true, losesVideo: true },
  { everyS: 60, frozenS: 5, isLossy: true, losesVideo: false },
  { everyS: 2, frozenS: 1.8, isLossy: false, losesVideo: false },
])('freezes of $frozenS s every $everyS s, with loss: $isLossy', ({ everyS, frozenS, isLossy, losesVideo }) => {
  const reception = new Reception();
  for (let second = 1; second <= 180; second += 1) {
    const freezes = Math.floor(second / everyS);
    const video = { id: 'v', type: 'inbound-rtp', kind: 'video', packetsReceived: second, framesDecoded: second };
    reception.read(new Map([['v', { ...video, nackCount: isLossy ? freezes : 0, totalFreezesDuration: freezes * frozenS }]]), second * 1_000);
  }
  expect(reception.losesVideo).toBe(losesVideo);
});

test.each([[undefined, false], ['udp', false], ['tcp', true], ['tls', true]])('a relay over %s is told from others', (relayProtocol, expected) => {
  const entries = [
    { id: 't', type: 'transport', selectedCandidatePairId: 'p' },
    { id: 'p', type: 'candidate-pair', localCandidateId: 'used' },
    { id: 'spare', type: 'local-candidate', relayProtocol: 'tls' },
    { id: 'used', type: 'local-candidate', relayProtocol },
  ];
  const reception = new Reception();
  reception.read(new Map(entries.map((entry) => [entry.id, entry])), 0);
  expect(reception.isRelayedOverTcp).toBe(expected);
});

test('ICE servers are read from links, with commas and quotes in their credentials', () => {
  const header = '<stun:a.example>; rel=ice-server, </next>; rel="next", <turn:b.example?transport=tcp>; rel="ice-server"; username="1:t"; credential="a\\", <b>"';
  expect(iceServersOf(header)).toEqual([{ urls: 'stun:a.example' }, { urls: 'turn:b.example?transport=tcp', username: '1:t', credential: 'a", <b>' }]);
  expect(iceServersOf(null)).toEqual([]);
});
