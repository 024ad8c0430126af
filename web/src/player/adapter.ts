/**
 * Chooses the rendition that the viewer's link carries, for every engine. Pure: time and probes come in.
 *
 * In: the buffer and the link, every 100 ms. Out: the highest rendition to play. A buffer also runs dry when the
 * publisher's link is slow, where a lower rendition gains nothing. So a step down needs evidence about the viewer's own
 * link: the rate at which it delivered while media waited at the edge, or else a download of media that the edge has.
 */
import { Patience } from './patience';
import { AUDIO, type Quality, type Rendition } from './renditions';

/** Time over which the arrival of media is measured. */
export const ARRIVAL_MS = 1_000;
/** The same on a long link, where the repair of a lost packet would fill that time. */
const ARRIVAL_ROUND_TRIPS = 6;
/** The same before a step to sound alone, which costs more than a stall does. */
const LAST_RESORT_MS = 3_000;
/**
 * Share of a rendition's rate from which a link is also judged over that longer time. BBR pauses every ten seconds, and a
 * large key frame leaves no slack.
 */
const NEARLY = 0.7;
/** Time for which BBR pauses every ten seconds, or the repair of a loss takes. Less than that says nothing of the link. */
const PAUSE = { seconds: 0.25, roundTrips: 2 };
/** Seconds of media a second below which a link is too slow. */
const TOO_SLOW = 0.85;
/** The same before the first frame, when a link that suffices is far faster, and the time over which that is measured. */
const TOO_SLOW_TO_START = 0.7;
const START_MS = 2_000;
/** Share of a link's capacity that a rendition may take. */
const USABLE = 0.75;
/** Share of the target latency below which the buffer is about to run out. */
const LOW_BUFFER = 0.5;
/** A step down takes about this long, so less is low whatever the target. */
const MIN_LOW_BUFFER_S = 1;
/** A step to sound alone waits until the buffer is empty. */
const DRY_BUFFER_S = 0.2;
/** Share of the target latency from which the buffer can afford a probe, and seconds that always can. */
const FULL_BUFFER = { share: 0.5, seconds: 1.5 };
/** Least time between two steps down: a step takes this long to show. */
const DOWN_AFTER_MS = 3_000;
/** Share of the pause between probes while only audio plays: the viewer has no video, and a probe competes with little. */
const AUDIO_ONLY_PAUSE = 0.4;
/** Pauses after which audio-only no longer waits for a full buffer, which takes 20 s to grow after many stalls. */
const OVERDUE_PAUSES = 2;
/**
 * Share of the smallest rendition's rate that ends audio-only: at first, and after a return has failed. It gets no
 * headroom, and CUBIC delivers less to a short probe than to a stream.
 */
const LEAVE_AUDIO_ONLY = { first: 0.7, later: 1 };
/** The periods over which a choked link is judged, and the share of them in which it is seen to be behind. */
const CHOKED = { periodMs: 2_000, behind: 0.4 };
/** Time for which readings are kept. */
const KEPT_MS = 7_000;
/** Time after a step down to the smallest picture in which a silence is taken for a link that is too slow for it. */
const SMALLEST_TRIAL_MS = 15_000;

/** Seconds of a rendition that the link carries in a second; null if that cannot be measured, or is left in doubt by a brief probe. */
export type Probe = (rendition: string, isBrief?: boolean) => Promise<number | null>;

/** The progress of an engine's media. */
export interface Transfer {
  /** Bytes received so far. */
  readonly bytes: number;
  /** Whether the edge has media that is still on its way. */
  readonly isBehind: boolean;
}

/** What an engine knows of the link. */
export interface Link extends Transfer {
  readonly roundTripMs: number;
  /** Measures the link in bits per second, up to `goalBps`; null if that fails. It tries harder to find `neededBps`. */
  readonly probe: (goalBps: number, neededBps?: number) => Promise<number | null>;
}

export interface Reception {
  /** The renditions to choose from. */
  readonly ladder: readonly Rendition[];
  readonly playing: string | null;
  /** Media time up to which the stream has arrived. */
  readonly endS: number;
  /** Seconds from the playhead to there, and how many the engine wants. */
  readonly aheadS: number;
  readonly targetS: number;
  readonly link?: Link | undefined;
  /** For an engine without a link: the round trip, and when it last received anything. */
  readonly roundTripS?: number;
  readonly heardMs?: number | undefined;
}

interface Reading {
  readonly nowMs: number;
  readonly endS: number;
  readonly link: Transfer | undefined;
}

/** Recent rates: seconds of media a second, those that are missing, and bits per second if media waited all that time. */
interface Arrival {
  readonly speed: number;
  readonly missingS: number;
  readonly bps: number | null;
}

/** The rate that a link must carry. The mean alone is of the whole broadcast, its still slides included. */
const rateOf = ({ averageBps, bitrateBps }: Rendition): number => Math.max(averageBps ?? bitrateBps, bitrateBps * 0.75);

/** The largest picture first. Rates have no stable order: a still slide needs next to nothing at any size. */
const bestFirst = (a: Rendition, b: Rendition): number => (b.height ?? 0) - (a.height ?? 0) || rateOf(b) - rateOf(a);

/** The best of `rungs`, which are sorted, that a link of `bps` carries. */
function fitting(rungs: readonly Rendition[], bps: number): Rendition | undefined {
  return rungs.find((rung) => rateOf(rung) <= bps * USABLE);
}

/** The rate that a first rendition may need, on a link that has delivered `bps`. */
export const startBps = (bps: number): number => Math.floor(bps * USABLE);

/** A first response that takes longer, its handshakes included, has come over a link of which nothing can be assumed. */
const NEAR_RESPONSE_MS = 100;

/** The same where only the time of a first response is known: the lowest rendition, unless the edge is near. */
export const assumedBps = (responseMs: number): number => (responseMs < NEAR_RESPONSE_MS ? Infinity : 0);

/** The ceiling below which playback begins with a need of at most `bps`, or else with the smallest picture. */
export function firstCeiling(ladder: readonly Rendition[], bps: number): Quality {
  const pictures = ladder.filter(({ height, missingCodec }) => height !== null && missingCodec === undefined).sort(bestFirst);
  const first = pictures.find((rung) => rateOf(rung) <= bps) ?? pictures.at(-1);
  return first === pictures[0] ? null : (first?.name ?? null);
}

export class Adapter {
  private limit: Quality = null;
  private hasBegun = false;
  private readings: Reading[] = [];
  private newest = { nowMs: 0, endS: 0, heardMs: -Infinity };
  private probing: object | null = null;
  private probedMs = -Infinity;
  private steppedDownMs = -Infinity;
  private fellMs = -Infinity;
  private shown: { readonly name: string | null; readonly sinceMs: number } = { name: null, sinceMs: 0 };
  /** A failed return to a large picture says nothing about the smallest. */
  private patience = { video: new Patience(), audioOnly: new Patience() };

  /** `changed` is told whether the link is too slow for what is playing. */
  constructor(
    private readonly probe: Probe,
    private readonly changed: (isUrgent: boolean) => void,
  ) {}

  /** The highest rendition to play; null for no limit. */
  get ceiling(): Quality {
    return this.limit;
  }

  /** Whether the link has just proved too slow, so that a queue may still hold what was requested before. */
  hasJustFallen(nowMs: number): boolean {
    return nowMs - this.fellMs < SMALLEST_TRIAL_MS;
  }

  /** Whether nothing is known of the link yet, so that an engine chooses where to begin. */
  get isFresh(): boolean {
    return !this.hasBegun;
  }

  /** An engine has begun below this ceiling. The first probe follows at once. */
  began(ceiling: Quality): void {
    if (!this.hasBegun) this.limit = ceiling;
    this.hasBegun = true;
  }

  /** Forgets what was measured of an engine. */
  interrupt(): void {
    this.readings = [];
    this.probing = null;
  }

  /**
   * The edge's responses no longer get through, and the player reconnects. They may wait behind what was requested
   * before the link narrowed, so the next engine begins with the smallest picture, and probes at once. If it has just
   * stepped down to that one, with no more than a few parts on their way, the link is unlikely to carry any.
   */
  unanswered(nowMs: number, ladder: readonly Rendition[], hasShortBacklog: boolean): void {
    const smallest = firstCeiling(ladder, 0);
    const hasFailed = hasShortBacklog && this.limit === smallest && nowMs - this.steppedDownMs < SMALLEST_TRIAL_MS;
    if (this.limit !== AUDIO) this.limit = hasFailed && ladder.some(({ name }) => name === AUDIO) ? AUDIO : smallest;
    this.probedMs = this.steppedDownMs = -Infinity;
  }

  /**
   * A reading before the first frame; `endS` is null while nothing is buffered. What an engine loads then is at the edge,
   * so only the link can delay it. After a step down, bytes are evidence enough: the first keyframe may take seconds.
   */
  starting(nowMs: number, ladder: readonly Rendition[], endS: number | null, transfer?: Transfer): void {
    this.record({ nowMs, endS: endS ?? NaN, link: transfer });
    const rungs = [...ladder].sort(bestFirst);
    const at = rungs.findIndex(({ name }) => name === this.limit);
    const [current, arrival] = [rungs[at], this.arrival(START_MS)];
    if (current === undefined || arrival === null || rungs[at + 1]?.name !== AUDIO) return;
    const speed = this.hasJustFallen(nowMs) && arrival.bps !== null ? arrival.bps / rateOf(current) : arrival.speed;
    if (speed > 0 && speed < TOO_SLOW_TO_START) this.stepTo(nowMs, AUDIO);
  }

  /** Lifts the limit. */
  reset(): void {
    this.interrupt();
    [this.limit, this.patience] = [null, { video: new Patience(), audioOnly: new Patience() }];
  }

  /** Takes a reading; settles when what follows from it is done. */
  async observe(nowMs: number, { ladder, playing, endS, aheadS, targetS, link, roundTripS = 0, heardMs = -Infinity }: Reception): Promise<void> {
    this.record({ nowMs, endS, link });
    this.newest = { nowMs, endS, heardMs };
    if (playing !== this.shown.name) this.shown = { name: playing, sinceMs: nowMs };
    const rungs = [...ladder].sort(bestFirst);
    const at = rungs.findIndex(({ name }) => name === playing);
    const current = rungs[at];
    if (this.probing !== null || current === undefined) return;
    if (this.limit !== null && this.steppedDownMs === -Infinity) this.steppedDownMs = nowMs - DOWN_AFTER_MS;
    const isLastResort = rungs[at + 1]?.name === AUDIO;
    const arrivalMs = Math.min(LAST_RESORT_MS, Math.max(ARRIVAL_MS, ARRIVAL_ROUND_TRIPS * (link?.roundTripMs ?? 0)));
    const recent = this.arrival(arrivalMs);
    const arrival = isLastResort || (recent?.bps ?? 0) >= rateOf(current) * NEARLY ? this.arrival(LAST_RESORT_MS) : recent;
    const isLow = aheadS < (isLastResort ? DRY_BUFFER_S : Math.max(targetS * LOW_BUFFER, Math.min(targetS, MIN_LOW_BUFFER_S)));
    const isFull = aheadS >= Math.min(targetS * FULL_BUFFER.share, FULL_BUFFER.seconds);
    const pauseS = aheadS < DRY_BUFFER_S ? 0 : PAUSE.seconds + PAUSE.roundTrips * (link === undefined ? roundTripS : link.roundTripMs / 1000);
    const isStarving = isLow && arrival !== null && arrival.speed < TOO_SLOW && arrival.missingS > pauseS;
    const patience = playing === AUDIO ? this.patience.audioOnly : this.patience.video;
    const pauses = (nowMs - this.probedMs) / (patience.pauseMs(nowMs - this.steppedDownMs) * (playing === AUDIO ? AUDIO_ONLY_PAUSE : 1));
    const mayProbe = isFull ? pauses >= 1 : playing === AUDIO && aheadS >= DRY_BUFFER_S && pauses >= OVERDUE_PAUSES;

    if (isLastResort && (link === undefined ? !isFull && this.failsTrial(nowMs) : isLow && this.isChoked(nowMs, current))) {
      this.stepTo(nowMs, AUDIO);
    } else if (isStarving) {
      if (at + 1 < rungs.length && nowMs - this.steppedDownMs >= DOWN_AFTER_MS) await this.stepDown(nowMs, current, rungs.slice(at + 1), arrival, link);
    } else if (this.limit !== null && mayProbe && link?.isBehind !== true) {
      const [top = current, higher = current] = [rungs[0], rungs[at - 1]];
      // The download shares the link with the audio, which every rendition includes.
      const besideBps = playing === AUDIO ? rateOf(current) : 0;
      const download = async (): Promise<number> => ((await this.probe(higher.name)) ?? 0) * rateOf(higher) + besideBps;
      const bps = await this.measure(nowMs, link?.probe(rateOf(top) / USABLE, playing === AUDIO ? rateOf(higher) : undefined) ?? download());
      const share = patience.hasFailed ? LEAVE_AUDIO_ONLY.later : LEAVE_AUDIO_ONLY.first;
      const endsAudioOnly = playing === AUDIO && bps !== null && bps > besideBps && bps >= rateOf(higher) * share;
      const next = fitting(rungs.slice(0, Math.max(1, at)), bps ?? 0) ?? (endsAudioOnly ? higher : undefined);
      if (next === undefined) return;
      if (this.fellMs !== -Infinity) patience.returned(nowMs);
      this.set(next === top ? null : next.name, false);
    }
  }

  /** The step down has shown that the link is to blame. Another probe would only add to its queue. */
  private failsTrial(nowMs: number): boolean {
    const speed = this.arrival(LAST_RESORT_MS)?.speed ?? 0;
    return this.hasJustFallen(nowMs) && nowMs - this.shown.sinceMs >= LAST_RESORT_MS && speed > 0 && speed < TOO_SLOW_TO_START;
  }

  /**
   * Whether the link has delivered something, but too little, in three periods in a row, which no outage does. A link that
   * loses much pauses so often that it is never behind throughout, and the edge's skips pass for media that has arrived.
   */
  private isChoked(nowMs: number, current: Rendition): boolean {
    const bytesAt = (periodsAgo: number): number => this.readings.filter((it) => it.nowMs <= nowMs - periodsAgo * CHOKED.periodMs).at(-1)?.link?.bytes ?? NaN;
    const speeds = [0, 1, 2].map((ago) => ((bytesAt(ago) - bytesAt(ago + 1)) * 8_000) / CHOKED.periodMs / rateOf(current));
    const behind = this.readings.filter(({ link }) => link?.isBehind).length / this.readings.length;
    return behind >= CHOKED.behind && speeds.every((speed) => speed > 0 && speed < TOO_SLOW_TO_START);
  }

  private async stepDown(nowMs: number, current: Rendition, lower: readonly Rendition[], arrival: Arrival, link: Link | undefined): Promise<void> {
    // The rate is measured at the worst moment, so the smallest picture gets its chance before sound alone.
    const pictures = lower.filter(({ name }) => name !== AUDIO);
    let { bps } = arrival;
    // Downloads arrive whole, so a second without one is not an outage yet.
    const isReceiving = nowMs - this.newest.heardMs < ARRIVAL_MS || (this.arrival(LAST_RESORT_MS)?.speed ?? 0) > 0;
    const hasArrived = arrival.speed > 0 || (pictures.length > 0 && isReceiving);
    if (link === undefined && hasArrived && nowMs - this.probedMs >= DOWN_AFTER_MS) {
      const { newest: { endS }, probedMs } = this;
      const speed = await this.measure(nowMs, this.probe(current.name, pictures.length === 0));
      // A full link still delivers something. Otherwise the link or the edge is down, and no rendition would play.
      if (speed === 0 && this.newest.endS === endS && this.newest.heardMs < nowMs) return void (this.probedMs = probedMs);
      // Lost packets slow both down for a moment, after which the stream catches up.
      const [probeS, windowS] = [(this.newest.nowMs - nowMs) / 1000, ARRIVAL_MS / 1000];
      if (this.newest.endS - endS + arrival.speed * windowS >= (probeS + windowS) * TOO_SLOW) return;
      // The download has shared the link with the stream, and slowed it. A short one says nothing about that.
      const meanwhile = probeS < windowS ? null : (this.newest.endS - endS) / probeS;
      // The last picture is kept while it nearly keeps up even so: the download has only waited behind its backlog.
      if (pictures.length === 0 && (meanwhile ?? 0) >= NEARLY) return;
      const beside = Math.min(arrival.speed, meanwhile ?? Infinity);
      if (speed !== null && speed < TOO_SLOW) bps = (speed + beside) * rateOf(current);
    }
    // Downloads that are fast enough are busy with a segment or a probe. A pushed stream has outgrown its announced rate.
    if (bps === null || (link === undefined && bps >= rateOf(current))) return;
    this.stepTo(nowMs, (fitting(pictures, bps) ?? pictures.at(-1) ?? lower[0] ?? current).name);
  }

  private stepTo(nowMs: number, lower: string): void {
    (lower === AUDIO ? this.patience.audioOnly : this.patience.video).fell(nowMs);
    this.steppedDownMs = this.probedMs = this.fellMs = nowMs;
    this.set(lower, true);
  }

  private record(reading: Reading): void {
    this.readings = [...this.readings.filter((it) => reading.nowMs - it.nowMs < KEPT_MS), reading];
  }

  /** Over the last `ms`; null until there are enough readings. */
  private arrival(ms: number): Arrival | null {
    const newest = this.readings.at(-1);
    const oldest = this.readings.filter((it) => it.nowMs <= (newest?.nowMs ?? 0) - ms).at(-1);
    if (newest === undefined || oldest === undefined) return null;
    const { nowMs, endS, link } = newest;
    const [all, seconds] = [this.readings.slice(this.readings.indexOf(oldest)), (nowMs - oldest.nowMs) / 1000];
    // The rate says nothing about the link while it includes an outage.
    const hasFlowed = all[all.length >> 1]?.link?.bytes !== oldest.link?.bytes;
    const wasBehind = link !== undefined && hasFlowed && all.every((it) => it.link?.isBehind);
    const arrivedS = endS - oldest.endS;
    return { speed: arrivedS / seconds, missingS: seconds - arrivedS, bps: wasBehind ? ((link.bytes - (oldest.link?.bytes ?? 0)) * 8) / seconds : null };
  }

  private async measure(nowMs: number, result: Promise<number | null>): Promise<number | null> {
    const probing = (this.probing = {});
    this.probedMs = nowMs;
    const value = await result;
    if (this.probing !== probing) return null;
    this.interrupt();
    return value;
  }

  private set(limit: Quality, isUrgent: boolean): void {
    this.hasBegun = true;
    if (limit === this.limit) return;
    this.limit = limit;
    this.changed(isUrgent);
  }
}
