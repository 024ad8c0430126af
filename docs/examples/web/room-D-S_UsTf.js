// src/player/renditions.ts
/**
* Renditions of a stream: what the multivariant playlist offers beside the stream itself, and where each is.
*
* In: the playlist's text, the URLs of a room. Out: names as the server has them (`main`, `480p`, `audio`) and URLs of
* single renditions. Which one suits the network is decided by the engine and `adapter.ts`.
*/
/** The stream as the encoder sends it. */
var MAIN = "main";
/** Its sound alone. */
var AUDIO = "audio";
/** The renditions in a multivariant playlist, in its order. `missingOf` gets the CODECS attribute of each. */
function readRenditions(text, missingOf) {
	const lines = text.split(/\r?\n/);
	return lines.flatMap((line, index) => {
		if (!line.startsWith("#EXT-X-STREAM-INF:")) return [];
		const name = renditionOf(lines[index + 1] ?? "");
		const height = /RESOLUTION=\d+x(\d+)/.exec(line)?.[1];
		const bitrateBps = Number(/[:,]BANDWIDTH=(\d+)/.exec(line)?.[1] ?? 0);
		if (name === null) return [];
		const averageBps = Number(/AVERAGE-BANDWIDTH=(\d+)/.exec(line)?.[1] ?? 0);
		const rendition = {
			name,
			height: height === void 0 ? null : Number(height),
			bitrateBps,
			...averageBps > 0 && { averageBps }
		};
		const missingCodec = missingOf?.(/[:,]CODECS="([^"]*)"/.exec(line)?.[1] ?? "");
		return [missingCodec === void 0 ? rendition : {
			...rendition,
			missingCodec
		}];
	});
}
/** The name in a media playlist's URL; null if it is none of ours. */
function renditionOf(url) {
	return /\/([^/?]+)\.m3u8(\?|$)/.exec(url)?.[1] ?? null;
}
/** The media playlist of one rendition, by the URL of the multivariant playlist. */
function playlistUrl(multivariantUrl, name) {
	return multivariantUrl.replace(/\.m3u8(\?|$)/, `/${name}.m3u8$1`);
}
/** The reverse of {@link playlistUrl}. */
function multivariantUrl(mediaUrl) {
	return mediaUrl.replace(/\/[^/?]+\.m3u8(\?|$)/, ".m3u8$1");
}
/** The FLV of one rendition, by that of the stream. */
function flvUrl(url, quality) {
	if (quality === null || quality === "main") return url;
	return `${url}${url.includes("?") ? "&" : "?"}q=${quality}`;
}
// src/player/engine.ts
/**
* A broadcast clock further from the live edge than this is a clock set wrong, here or there; the distance to the edge
* is shown then.
*/
var PLAUSIBLE_CLOCK_S = {
	earlier: .2,
	later: 10
};
/** The latency of a playhead that is `edgeLatencyS` behind the live edge, and shows this program date. */
function latencyOf(edgeLatencyS, dateMs) {
	const seconds = (Date.now() - (dateMs ?? NaN)) / 1e3;
	return seconds > edgeLatencyS - PLAUSIBLE_CLOCK_S.earlier && seconds < edgeLatencyS + PLAUSIBLE_CLOCK_S.later ? {
		seconds,
		basis: "program-date-time"
	} : {
		seconds: edgeLatencyS,
		basis: "live-edge"
	};
}
var NO_FIGURES = {
	latency: null,
	edgeLatencyS: null,
	targetS: null,
	bitrateBps: null,
	codecs: null,
	rendition: null
};
// src/player/adapter.ts
/**
* Chooses the rendition that the viewer's link carries, for every engine. Pure: time and probes come in.
*
* In: the buffer and the link, every 100 ms. Out: the highest rendition to play. A buffer also runs dry when the
* publisher's link is slow, where a lower rendition gains nothing. So a step down needs evidence about the viewer's own
* link: the rate at which it delivered while media waited at the edge, or else a download of media that the edge has.
*/
/** Time over which the arrival of media is measured. */
var ARRIVAL_MS = 1e3;
/** The same before a step to sound alone, which costs more than a stall does. */
var LAST_RESORT_MS = 3e3;
/** Seconds of media a second below which a link is too slow. */
var TOO_SLOW = .85;
/** Share of a link's capacity that a rendition may take. */
var USABLE = .75;
/** Share of the target latency below which the buffer is about to run out. */
var LOW_BUFFER = .5;
/** A step down takes about this long, so less is low whatever the target. */
var MIN_LOW_BUFFER_S = 1;
/** Share of the target latency from which the buffer can afford a probe. */
var FULL_BUFFER = .7;
/** Least time between two steps down: a step takes this long to show. */
var DOWN_AFTER_MS = 3e3;
/** Time until a step up is tried: at first, and at most. A probe competes with the stream, so it grows with the wait. */
var UP_AFTER_MS = {
	first: 6e3,
	most: 12e4
};
/** The pause between probes, as a share of the time since the last step down. */
var UP_PATIENCE = .3;
var rateOf = ({ averageBps, bitrateBps }) => averageBps ?? bitrateBps;
/** The best of `rungs`, which are sorted, that a link of `bps` carries. */
function fitting(rungs, bps) {
	return rungs.find((rung) => rateOf(rung) <= bps * USABLE);
}
/** The mean bit rate that a first rendition may have, on a link that has delivered `bps`. */
var startBps = (bps) => Math.floor(bps * USABLE);
/** The ceiling below which playback begins at a mean of at most `bps`, or else with the smallest picture. */
function firstCeiling(ladder, bps) {
	const pictures = ladder.filter(({ height, missingCodec }) => height !== null && missingCodec === void 0).sort((a, b) => rateOf(b) - rateOf(a));
	const first = pictures.find((rung) => rateOf(rung) <= bps) ?? pictures.at(-1);
	return first === pictures[0] ? null : first?.name ?? null;
}
var Adapter = class {
	probe;
	changed;
	limit = null;
	hasBegun = false;
	readings = [];
	probing = null;
	probedMs = -Infinity;
	steppedDownMs = -Infinity;
	/** `changed` is told whether the link is too slow for what is playing. */
	constructor(probe, changed) {
		this.probe = probe;
		this.changed = changed;
	}
	/** The highest rendition to play; null for no limit. */
	get ceiling() {
		return this.limit;
	}
	/** Whether nothing is known of the link yet, so that an engine chooses where to begin. */
	get isFresh() {
		return !this.hasBegun;
	}
	/** An engine has begun below this ceiling. The first probe follows at once. */
	began(ceiling) {
		if (!this.hasBegun) this.limit = ceiling;
		this.hasBegun = true;
	}
	/** Forgets what was measured of an engine. */
	interrupt() {
		this.readings = [];
		this.probing = null;
	}
	/** Lifts the limit. */
	reset() {
		this.interrupt();
		this.limit = null;
	}
	/** Takes a reading; settles when what follows from it is done. */
	async observe(nowMs, { ladder, playing, endS, aheadS, targetS, link }) {
		this.readings = [...this.readings.filter((it) => nowMs - it.nowMs < 2 * LAST_RESORT_MS), {
			nowMs,
			endS,
			link
		}];
		const rungs = [...ladder].sort((a, b) => rateOf(b) - rateOf(a));
		const at = rungs.findIndex(({ name }) => name === playing);
		const current = rungs[at];
		if (this.probing !== null || current === void 0) return;
		if (this.limit !== null && this.steppedDownMs === -Infinity) this.steppedDownMs = nowMs - DOWN_AFTER_MS;
		const arrival = this.arrival(rungs[at + 1]?.name === "audio" ? LAST_RESORT_MS : ARRIVAL_MS);
		const isStarving = aheadS < Math.max(targetS * LOW_BUFFER, Math.min(targetS, MIN_LOW_BUFFER_S)) && arrival !== null && arrival.speed < TOO_SLOW;
		const upAfterMs = Math.min(UP_AFTER_MS.most, Math.max(UP_AFTER_MS.first, (nowMs - this.steppedDownMs) * UP_PATIENCE));
		if (isStarving) {
			if (at + 1 < rungs.length && nowMs - this.steppedDownMs >= DOWN_AFTER_MS) await this.stepDown(nowMs, current, rungs.slice(at + 1), arrival, link);
		} else if (this.limit !== null && nowMs - this.probedMs >= upAfterMs && aheadS >= targetS * FULL_BUFFER && link?.isBehind !== true) {
			const [top = current, higher = current] = [rungs[0], rungs[at - 1]];
			const download = async () => (await this.probe(higher.name) ?? 0) * rateOf(higher);
			const next = fitting(rungs, await this.measure(nowMs, link?.probe(rateOf(top) / USABLE) ?? download()) ?? 0);
			if (next !== void 0 && rateOf(next) >= rateOf(higher)) this.set(next === top ? null : next.name, false);
		}
	}
	async stepDown(nowMs, current, lower, arrival, link) {
		const pictures = lower.filter(({ name }) => name !== AUDIO);
		let { bps } = arrival;
		const hasArrived = arrival.speed > 0 || pictures.length > 0 && (this.arrival(LAST_RESORT_MS)?.speed ?? 0) > 0;
		if (link === void 0 && hasArrived && nowMs - this.probedMs >= DOWN_AFTER_MS) {
			const speed = await this.measure(nowMs, this.probe(current.name));
			if (speed !== null && speed < TOO_SLOW) bps = (speed + arrival.speed) * rateOf(current);
		}
		if (bps === null || bps >= rateOf(current)) return;
		[this.steppedDownMs, this.probedMs] = [nowMs, nowMs];
		this.set((fitting(pictures, bps) ?? pictures.at(-1) ?? lower[0] ?? current).name, true);
	}
	/** Over the last `ms`; null until there are enough readings. */
	arrival(ms) {
		const newest = this.readings.at(-1);
		const oldest = this.readings.filter((it) => it.nowMs <= (newest?.nowMs ?? 0) - ms).at(-1);
		if (newest === void 0 || oldest === void 0) return null;
		const { nowMs, endS, link } = newest;
		const [all, seconds] = [this.readings.slice(this.readings.indexOf(oldest)), (nowMs - oldest.nowMs) / 1e3];
		const hasFlowed = all[all.length >> 1]?.link?.bytes !== oldest.link?.bytes;
		const wasBehind = link !== void 0 && hasFlowed && all.every((it) => it.link?.isBehind);
		return {
			speed: (endS - oldest.endS) / seconds,
			bps: wasBehind ? (link.bytes - (oldest.link?.bytes ?? 0)) * 8 / seconds : null
		};
	}
	async measure(nowMs, result) {
		const probing = this.probing = {};
		this.probedMs = nowMs;
		const value = await result;
		if (this.probing !== probing) return null;
		this.interrupt();
		return value;
	}
	set(limit, isUrgent) {
		this.hasBegun = true;
		if (limit === this.limit) return;
		this.limit = limit;
		this.changed(isUrgent);
	}
};
// src/player/quirks.ts
/**
* False in WebKit's GStreamer ports (GTK, WPE). A change of rate there flushes the decoder and unmutes the element,
* which the autoplay policy then pauses. No feature reveals that before it happens.
*/
function canChangeRate() {
	const { vendor, platform } = globalThis.navigator ?? {};
	return !(vendor?.startsWith("Apple") && /Linux|BSD/.test(platform ?? ""));
}
/**
* Frames that Firefox has read without decoding them; 0 in other browsers. When its decoder reaches the end of the
* buffer in a stream with B-frames, it starts again at the last key frame and loses frames, but reports no drops.
*/
function discardedFrames(video) {
	return (video.mozParsedFrames ?? 0) - (video.mozDecodedFrames ?? 0);
}
// src/player/chaser.ts
/**
* The latency chaser: keeps playback at its target distance from the live edge.
*
* In: latency, target and buffer, every {@link CHASE_PERIOD_MS}. Out: a playback rate, or the advice to
* jump. Pure; the engine reads the figures and sets the rate. It replaces the chaser of hls.js, which
* speeds up only with more than a second buffered and so never gets below that second.
*/
/** Faster than life while behind: 10 % is not heard as a change of pitch. */
var CHASE_RATE = 1.1;
/** With less than this in the buffer, speeding up would buy a stall. */
var MIN_AHEAD_S = .3;
/** Spare buffer from which playback speeds up, */
var CHASE_FROM_S = .03;
/** Time for which buffer must have gone unused before it is given up: at first, and after many stalls. */
var PATIENCE_MS = {
	least: 1500,
	most: 24e3
};
/** Stalls closer together than this have one cause. */
var EPISODE_MS = 3e3;
/** The decoder needs more buffer if it discards frames in so many readings within this time; a seek causes fewer. */
var STARVED = {
	readings: 4,
	withinMs: 2e3
};
/** The buffer then grows by a step, at this playback rate. */
var WIDEN = {
	stepS: .2,
	mostS: .6,
	rate: .9
};
/** Whether to seek to the live edge rather than to chase it. */
function shouldJump(latencyS, targetS) {
	return latencyS > targetS + 5;
}
/**
* One skip per start. hls.js starts at the beginning of a segment, up to a second before the target; inside
* the buffer a skip is hardly seen in the first moments, while chasing would take ten times as long.
*/
var StartSkip = class {
	startedMs = null;
	done = false;
	/** Seconds to go forward by now; 0 for none. */
	skipS(nowMs, { latencyS, targetS, aheadS }) {
		this.startedMs ??= nowMs;
		if (this.done || nowMs - this.startedMs > 2e3) return 0;
		const behindS = latencyS - targetS;
		if (behindS < .15 || aheadS - behindS < .45) return 0;
		this.done = true;
		return behindS;
	}
};
/**
* Gives up the buffer that the network has not needed lately. So latency stays as high as a bad network requires, and is
* back at its target soon after the network is. A stall soon after catching up doubles what counts as lately.
*/
var Chaser = class {
	readDiscarded;
	/** End of the buffer minus the clock: constant while media arrives in real time. */
	leads = [];
	patienceMs = PATIENCE_MS.least;
	stalledMs = -Infinity;
	/** The playhead minus the clock: now, and at the last stall. */
	playheadS = 0;
	stalledAtS = 0;
	spareS = 0;
	isChasing = false;
	discarded = 0;
	discardsMs = [];
	widenedS = 0;
	isWidening = false;
	/** `readDiscarded` counts the frames that the decoder has discarded. */
	constructor(readDiscarded = () => 0) {
		this.readDiscarded = readDiscarded;
	}
	/** Buffer that the decoder has turned out to need beyond {@link MIN_AHEAD_S}. */
	get extraS() {
		return this.widenedS;
	}
	/** Takes a reading with the playhead at `timeS`. */
	advise(nowMs, timeS, { latencyS, targetS, aheadS }) {
		if (nowMs - this.stalledMs >= 6e4) this.patienceMs = PATIENCE_MS.least;
		const playheadS = this.playheadS = timeS - nowMs / 1e3;
		this.leads = this.leads.filter((lead) => nowMs - lead.nowMs < this.patienceMs);
		this.leads.push({
			nowMs,
			leadS: playheadS + aheadS
		});
		const leastAheadS = Math.min(...this.leads.map(({ leadS }) => leadS)) - playheadS;
		this.watchDecoder(nowMs, leastAheadS);
		const spareS = Math.min(leastAheadS - MIN_AHEAD_S - this.widenedS, latencyS - targetS);
		this.isChasing = spareS > (this.isChasing ? 0 : CHASE_FROM_S);
		const isGrowing = spareS > this.spareS + CHASE_FROM_S;
		this.spareS = spareS;
		if (this.isWidening) return {
			rate: WIDEN.rate,
			skipS: 0
		};
		if (spareS >= .4 && !isGrowing) return {
			rate: 1,
			skipS: spareS
		};
		return {
			rate: this.isChasing ? CHASE_RATE : 1,
			skipS: 0
		};
	}
	/** A stall began. */
	stalled(nowMs) {
		const sinceMs = nowMs - this.stalledMs;
		if (sinceMs >= EPISODE_MS && sinceMs < 6e4 && this.playheadS > this.stalledAtS - .15) this.patienceMs = Math.min(PATIENCE_MS.most, this.patienceMs * 2);
		this.stalledMs = nowMs;
		this.stalledAtS = this.playheadS;
	}
	watchDecoder(nowMs, leastAheadS) {
		const discarded = this.readDiscarded();
		this.discardsMs = this.discardsMs.filter((ms) => nowMs - ms < STARVED.withinMs);
		if (discarded > this.discarded && !this.isWidening) this.discardsMs.push(nowMs);
		this.discarded = discarded;
		if (this.discardsMs.length >= STARVED.readings) {
			this.discardsMs = [];
			this.widenedS = Math.min(WIDEN.mostS, this.widenedS + WIDEN.stepS);
			this.isWidening = true;
		}
		if (leastAheadS >= .3 + this.widenedS) this.isWidening = false;
	}
};
/** Does as advised. */
function follow(video, { rate, skipS }) {
	if (skipS > 0) video.currentTime += skipS;
	if (video.playbackRate !== rate && canChangeRate()) video.playbackRate = rate;
}
// src/base/problem.ts
/** Problem documents (RFC 9457), in which an edge explains a refusal. */
var PROBLEM = "application/problem+json";
/** A longer `detail` is truncated: pages display it. */
var MAX_DETAIL_CHARS = 300;
/** Whether a response with this content type is a problem document. Other errors come from a proxy. */
function isProblem(contentType) {
	return contentType?.startsWith(PROBLEM) ?? false;
}
/** The `detail` of a problem document; undefined if `body` has none. */
function detailOf(body) {
	try {
		const { detail } = JSON.parse(body);
		return typeof detail === "string" && detail !== "" ? detail.slice(0, MAX_DETAIL_CHARS) : void 0;
	} catch {
		return;
	}
}
/** The `detail` of a failed response. Never rejects. */
async function readDetail(response) {
	return isProblem(response.headers.get("content-type")) ? detailOf(await response.text().catch(() => "")) : void 0;
}
// src/player/fault.ts
var SENTENCES = {
	"not-found": "Nobody is streaming here right now.",
	busy: "The server is not ready to send this stream yet.",
	denied: "You are not allowed to watch this stream. Ask whoever sent you the link for a new one.",
	network: "The connection to the server was lost.",
	server: "The server sent an invalid response.",
	frozen: "The video froze.",
	decode: "Your browser could not decode the stream. Another protocol may work better.",
	codec: "Your browser cannot play the video or audio format of this stream.",
	unsupported: "Your browser cannot play live streams on this page. Try the links below in VLC or another browser."
};
/** A human sentence for `fault`. */
function faultSentence(fault) {
	if (fault.status === 403 && fault.reason !== void 0) return `The server refused playback. ${sentenceOf(fault.reason)}`;
	return fault.codec === void 0 ? SENTENCES[fault.kind] : codecSentence(fault.codec);
}
function codecSentence(codec) {
	return `Your browser cannot decode ${codec} video.`;
}
/** Problem details are lowercase fragments. */
function sentenceOf(reason) {
	return reason.charAt(0).toUpperCase() + reason.slice(1) + (reason.endsWith(".") ? "" : ".");
}
/** The fault that a failed response stands for. */
function faultOfStatus(status, detail, reason) {
	const kind = faultKindOfStatus(status);
	if (kind !== "denied") return {
		kind,
		detail
	};
	return reason === void 0 ? {
		kind,
		detail,
		status
	} : {
		kind,
		detail: `${detail}: ${reason}`,
		status,
		reason
	};
}
/** The kind that an HTTP status stands for; status 0 is a request that got no answer. */
function faultKindOfStatus(status) {
	if (status === 404 || status === 410) return "not-found";
	if (status === 401 || status === 403) return "denied";
	if (status === 429 || status === 503) return "busy";
	if (status === 0) return "network";
	return "server";
}
// src/player/meter.ts
/**
* Rates over a short sliding window, for the overlay: bits per second of media, frames per second.
*
* In: amounts as they come. Out: an average over the last few seconds. Pure and bounded.
*/
/** Samples kept at most; at 5 parts a second it is about 12 s. */
var MAX_SAMPLES = 64;
/** Amount per second, over samples that each cover a span: bytes of a part over its duration. */
var SpanMeter = class {
	windowS;
	samples = [];
	/** Averages over the newest `windowS` seconds of spans. */
	constructor(windowS) {
		this.windowS = windowS;
	}
	add(amount, spanS) {
		if (!(spanS > 0) || !(amount >= 0)) return;
		this.samples.push({
			amount,
			spanS
		});
		let total = this.samples.reduce((sum, sample) => sum + sample.spanS, 0);
		while (this.samples.length > 1 && (this.samples.length > MAX_SAMPLES || total - this.samples[0].spanS >= this.windowS)) total -= this.samples.shift().spanS;
	}
	/** Null until there is a sample. */
	perSecond() {
		const spanS = this.samples.reduce((sum, sample) => sum + sample.spanS, 0);
		if (spanS === 0) return null;
		return this.samples.reduce((sum, sample) => sum + sample.amount, 0) / spanS;
	}
};
/** Growth per second of a counter that is read now and then: frames shown. */
var CounterMeter = class {
	windowMs;
	readings = [];
	constructor(windowMs) {
		this.windowMs = windowMs;
	}
	read(nowMs, count) {
		const last = this.readings.at(-1);
		if (last !== void 0 && count < last.count) this.readings = [];
		this.readings.push({
			nowMs,
			count
		});
		while (this.readings.length > 2 && (this.readings.length > MAX_SAMPLES || nowMs - this.readings[1].nowMs >= this.windowMs)) this.readings.shift();
	}
	perSecond() {
		const first = this.readings[0];
		const last = this.readings.at(-1);
		if (first === void 0 || last === void 0 || last.nowMs - first.nowMs < 500) return null;
		return (last.count - first.count) * 1e3 / (last.nowMs - first.nowMs);
	}
};
// src/player/playhead.ts
/**
* Where the playhead is in what is buffered. Reads a media element's ranges; changes nothing.
*/
/** Ranges closer than this are one to a player, which steps over the gap. */
var GAP_S = .1;
/** Seconds buffered without a gap from `timeS` on. */
function bufferedAheadS(ranges, timeS) {
	let endS = null;
	for (let i = 0; i < ranges.length; i++) {
		const reached = endS ?? timeS;
		if (ranges.start(i) <= reached + GAP_S && ranges.end(i) > reached) endS = ranges.end(i);
	}
	return endS === null ? 0 : endS - timeS;
}
/** The end of everything buffered; null if nothing is. */
function bufferedEndS(ranges) {
	return ranges.length === 0 ? null : ranges.end(ranges.length - 1);
}
// src/player/room.ts
/** The app of a name typed without one. */
var DEFAULT_APP = "live";
/** First path parts that the server keeps for itself. */
var RESERVED_APPS = /* @__PURE__ */ new Set([
	"api",
	"assets",
	"console",
	"healthz",
	"metrics",
	"readyz",
	"route",
	"sse",
	"watch",
	"ws"
]);
var PART = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/;
var RESERVED_ENDING = /\.(m3u8|flv)$/;
/** Reads `app/name` or a bare `name`; null if the server would not take it. */
function parseRoom(text) {
	const parts = text.trim().split("/");
	const [app, name] = parts.length === 1 ? [DEFAULT_APP, parts[0]] : [parts[0], parts[1]];
	if (parts.length > 2 || !isPart(app) || !isPart(name) || RESERVED_APPS.has(app)) return null;
	return {
		app,
		name
	};
}
/** `app/name`. */
function roomLabel(room) {
	return `${room.app}/${room.name}`;
}
/** The room's streams on the server with this base URL, for the holder of a token, and a player that has an ID. */
function endpoints(room, server, token = null, player = null) {
	const path = `/${room.app}/${room.name}`;
	const socketServer = server.replace(/^http/, "ws");
	const query = withPlayer(token === null ? "" : `?token=${encodeURIComponent(token)}`, player);
	return {
		hls: `${server}${path}.m3u8${query}`,
		flv: `${server}${path}.flv${query}`,
		wsflv: `${socketServer}${path}.flv${query}`,
		stream: `${socketServer}${path}/stream${query}`,
		whep: `${server}/whep${path}${query}`
	};
}
/** `url` with another token. A URL without one stays as it is, so the token reaches no further hosts. */
function withToken(url, token) {
	return token === null ? url : url.replace(/([?&]token=)[^&#]*/, `$1${encodeURIComponent(token)}`);
}
/** `url` with the ID by which edges know a player at any address. */
function withPlayer(url, player) {
	return player === null ? url : `${url}${url.includes("?") ? "&" : "?"}tw_player=${player}`;
}
function isPart(part) {
	return part !== void 0 && PART.test(part) && !RESERVED_ENDING.test(part);
}
export { playlistUrl as A, startBps as C, MAIN as D, AUDIO as E, renditionOf as M, flvUrl as O, firstCeiling as S, latencyOf as T, StartSkip as _, withToken as a, discardedFrames as b, CounterMeter as c, faultOfStatus as d, faultSentence as f, Chaser as g, readDetail as h, withPlayer as i, readRenditions as j, multivariantUrl as k, SpanMeter as l, isProblem as m, parseRoom as n, bufferedAheadS as o, detailOf as p, roomLabel as r, bufferedEndS as s, endpoints as t, faultKindOfStatus as u, follow as v, NO_FIGURES as w, Adapter as x, shouldJump as y };
