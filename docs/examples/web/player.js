import Hls, { ErrorDetails, ErrorTypes, Events, FetchLoader } from "./hls.js";
// \0rolldown/runtime.js
var __defProp = Object.defineProperty;
var __esmMin = (fn, res, err) => () => {
	if (err) throw err[0];
	try {
		return fn && (res = fn(fn = 0)), res;
	} catch (e) {
		throw err = [e], e;
	}
};
var __exportAll = (all, no_symbols) => {
	let target = {};
	for (var name in all) __defProp(target, name, {
		get: all[name],
		enumerable: true
	});
	if (!no_symbols) __defProp(target, Symbol.toStringTag, { value: "Module" });
	return target;
};
// src/player/renditions.ts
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
var MAIN, AUDIO, asProbe;
var init_renditions = __esmMin((() => {
	MAIN = "main";
	AUDIO = "audio";
	asProbe = (url, measures = false) => `${url}${url.includes("?") ? "&" : "?"}tw_probe=${measures ? "rate" : 1}`;
}));
// src/player/codecs.ts
init_renditions();
var NAMES = /* @__PURE__ */ new Map([
	["avc1", "H.264"],
	["avc3", "H.264"],
	["hvc1", "H.265"],
	["hev1", "H.265"],
	["av01", "AV1"],
	["vp09", "VP9"]
]);
function mediaSourceKind() {
	const scope = globalThis;
	return scope.MediaSource ?? scope.ManagedMediaSource;
}
/** The name of the video codec in a list such as `hvc1.1.6.L93.B0,mp4a.40.2`, if this browser has no decoder for it. */
function missingCodec(video, codecs) {
	for (const codec of codecs.split(",").map((text) => text.trim())) {
		const name = NAMES.get(codec.slice(0, 4));
		if (name === void 0) continue;
		const type = `video/mp4; codecs="${codec}"`;
		if (!(mediaSourceKind()?.isTypeSupported(type) ?? video.canPlayType(type) !== "")) return name;
	}
}
/** The codec of the stream, if it has video and none of it can be decoded. */
function blockingCodec(renditions) {
	return bestDecodable(renditions) === void 0 ? renditions[0]?.missingCodec : void 0;
}
/** `quality`, or the best video that can be decoded if `quality` cannot. Null stands for the stream itself. */
function decodableQuality(renditions, quality) {
	return renditions.find(({ name }) => name === (quality ?? "main"))?.missingCodec === void 0 ? quality : bestDecodable(renditions)?.name ?? quality;
}
function bestDecodable(renditions) {
	return renditions.filter((rendition) => rendition.height !== null && rendition.missingCodec === void 0).sort((a, b) => b.bitrateBps - a.bitrateBps)[0];
}
// src/player/engine.ts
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
var PLAUSIBLE_CLOCK_S, NO_FIGURES;
var init_engine = __esmMin((() => {
	PLAUSIBLE_CLOCK_S = {
		earlier: .2,
		later: 10
	};
	NO_FIGURES = {
		latency: null,
		edgeLatencyS: null,
		targetS: null,
		bitrateBps: null,
		codecs: null,
		rendition: null
	};
}));
// src/player/native-engine.ts
init_engine();
/** Behind the end of what may be sought, where the browser itself likes to start. */
var LIVE_MARGIN_S = 3;
var NativeEngine = class {
	video;
	url;
	events;
	library = "native";
	static isSupported(video) {
		return video.canPlayType("application/vnd.apple.mpegurl") !== "";
	}
	constructor(video, url, events) {
		this.video = video;
		this.url = url;
		this.events = events;
	}
	attach() {
		this.video.addEventListener("error", this.onError);
		this.video.addEventListener("ended", this.onEnded);
		this.video.src = this.url;
	}
	tick() {}
	stalled() {}
	goLive() {
		const end = this.seekableEndS();
		if (end !== null && end - this.video.currentTime > 4) this.video.currentTime = end - LIVE_MARGIN_S;
	}
	setQuality() {
		return false;
	}
	setCeiling() {
		return false;
	}
	setToken() {
		return false;
	}
	figures() {
		const end = this.seekableEndS();
		if (end === null) return NO_FIGURES;
		const seconds = Math.max(0, end - this.video.currentTime);
		return {
			...NO_FIGURES,
			latency: {
				seconds,
				basis: "live-edge"
			},
			edgeLatencyS: seconds
		};
	}
	destroy() {
		this.video.removeEventListener("error", this.onError);
		this.video.removeEventListener("ended", this.onEnded);
		this.video.removeAttribute("src");
		this.video.load();
	}
	onError = () => {
		this.events.fault({
			kind: "network",
			detail: this.video.error?.message || `media error ${this.video.error?.code}`
		});
	};
	onEnded = () => this.events.ended(true);
	seekableEndS() {
		const { seekable } = this.video;
		const end = seekable.length === 0 ? NaN : seekable.end(seekable.length - 1);
		return Number.isFinite(end) ? end : null;
	}
};
// src/player/abilities.ts
/**
* What this browser can play. Reads the environment once; loads no library it might not need.
*/
/** What every H.264 + AAC stream needs. */
var BASELINE = "video/mp4; codecs=\"avc1.42E01E,mp4a.40.2\"";
/** hls.js runs where MediaSource takes one of these. */
var HLS_JS_TYPES = [
	BASELINE,
	"video/mp4; codecs=\"av01.0.01M.08\"",
	"video/mp4; codecs=\"vp09.00.50.08\"",
	"audio/mp4; codecs=\"mp4a.40.2\""
];
function detectAbilities(video) {
	const canStream = typeof fetch === "function" && typeof ReadableStream === "function";
	return {
		hlsJs: HLS_JS_TYPES.some((type) => mediaSourceKind()?.isTypeSupported(type)),
		nativeHls: NativeEngine.isSupported(video),
		mpegtsJs: canStream && (mediaSourceKind()?.isTypeSupported(BASELINE) ?? false),
		webrtc: hasWebRtc(),
		stream: typeof WebSocket === "function" && (globalThis.MediaSource?.isTypeSupported(BASELINE) ?? false),
		isApple: navigator.vendor.startsWith("Apple")
	};
}
function hasWebRtc() {
	if (typeof RTCPeerConnection !== "function") return false;
	return RTCRtpReceiver.getCapabilities?.("video")?.codecs.some(({ mimeType }) => mimeType === "video/H264") ?? false;
}
// src/base/handler.ts
/** Calls into the application. Uses no global that mini programs lack. */
/** Runs a handler of the application. Its exception is reported like an uncaught one and never reaches the caller. */
function callHandler(handler) {
	try {
		handler();
	} catch (error) {
		if (typeof reportError === "function") reportError(error);
		else console.error(error);
	}
}
// src/qoe/reporter.ts
/**
* Measures start-up, stalls and play time, and reports them as CMCD version 2 events (CTA-5004-B).
*
* In: the states of a player. Out: a record when playback starts or stops, and every 30 s between. Each record has
* only what is new, so any edge can take it. It names no global but timers: mini programs use it too.
*/
/** Values of the key `sta`. */
var STATES = {
	starting: "s",
	playing: "p",
	stalled: "r",
	paused: "a",
	ended: "e",
	failed: "f",
	quit: "q"
};
var CONTENT_TYPE = "application/cmcd";
var INTERVAL_MS = 3e4;
/** A shorter wait, as in a seek to the live edge, counts as played. */
var MIN_STALL_MS = 300;
var GONE = 410;
var TOO_MANY = 429;
/** The address of a room's reports. */
function qoeUrl(edge, room, token) {
	return `${edge}/qoe/${room}${token === null ? "" : `?token=${encodeURIComponent(token)}`}`;
}
var QoeReporter = class {
	platform;
	state = "quit";
	sinceMs = 0;
	session = {
		id: "",
		protocol: "",
		records: 0
	};
	playedMs = 0;
	stallsMs = [];
	unsent = [];
	isWanted = true;
	timer;
	constructor(platform) {
		this.platform = platform;
	}
	/** Begins a session: the player is told to play. */
	start(protocol) {
		this.enter("quit");
		this.session = {
			id: `${Date.now().toString(36)}-${Math.random().toString(36).slice(2)}`,
			protocol,
			records: 0
		};
		this.enter("starting");
	}
	enter(state) {
		const before = this.state;
		if (state === before || state === "stalled" && before !== "playing") return;
		const lastedMs = this.lap();
		this.state = state;
		if (before === "stalled" && state !== "ended" && lastedMs >= MIN_STALL_MS) this.stallsMs.push(Math.round(lastedMs));
		else if (isActive(before)) this.playedMs += lastedMs;
		if (isActive(before) === isActive(state) && state !== "failed") return;
		this.report("ps", {
			msd: before === "starting" && state === "playing" ? lastedMs : null,
			ltc: before === "playing" ? this.platform.latencyMs() : null
		});
	}
	/** Reports now, since the page may not run again. A start that waits in the background is not measured. */
	hide() {
		if (this.state === "starting") this.enter("paused");
		else if (isActive(this.state)) this.reportProgress();
	}
	reportProgress() {
		const isPlaying = this.state === "playing";
		if (isPlaying) this.playedMs += this.lap();
		this.report("t", { ltc: isPlaying ? this.platform.latencyMs() : null });
	}
	/** Time since the last call. */
	lap() {
		const since = this.sinceMs;
		this.sinceMs = this.platform.now();
		return this.sinceMs - since;
	}
	report(event, measured) {
		const { session } = this;
		const keys = [
			`e=${event}`,
			`sid="${session.id}"`,
			`sn=${session.records++}`,
			`sta=${STATES[this.state]}`,
			`ts=${Date.now()}`,
			"v=2"
		];
		keys.push(`org.tidewater-played="${Math.round(this.playedMs)}"`, `org.tidewater-protocol="${session.protocol}"`);
		for (const [key, ms] of Object.entries(measured)) if (ms !== null && Number.isFinite(ms)) keys.push(`${key}=${Math.max(0, Math.round(ms))}`);
		if (this.stallsMs.length > 0) keys.push(`bsd=(${this.stallsMs.join(" ")})`);
		[this.playedMs, this.stallsMs] = [0, []];
		clearTimeout(this.timer);
		if (!this.isWanted) return;
		if (isActive(this.state)) this.timer = setTimeout(() => this.reportProgress(), INTERVAL_MS);
		this.send([...this.unsent.splice(0), keys.sort().join(",")]);
	}
	async send(records) {
		const status = await this.platform.send(records.join("\n")).catch(() => null);
		if (status === GONE) this.isWanted = false;
		else if (status === null || status === TOO_MANY || status >= 500) this.unsent = [...this.unsent, ...records].slice(-10);
	}
};
function isActive(state) {
	return state === "playing" || state === "stalled";
}
// src/qoe/browser.ts
/** Reports until `signal` aborts. Returns the function to call when the player's state changes. */
function reportQoe(player, url, signal) {
	const reporter = new QoeReporter({
		send: async (body) => (await fetch(url(), {
			method: "POST",
			headers: { "content-type": CONTENT_TYPE },
			body,
			keepalive: true
		})).status,
		now: () => performance.now(),
		latencyMs: () => {
			const seconds = player.stats().latency_s;
			return seconds === null ? null : seconds * 1e3;
		}
	});
	const followVisibility = () => {
		if (document.hidden) reporter.hide();
	};
	player.video.addEventListener("playing", () => reporter.enter("playing"), { signal });
	player.video.addEventListener("waiting", () => reporter.enter("stalled"), { signal });
	document.addEventListener("visibilitychange", followVisibility, { signal });
	window.addEventListener("pagehide", () => reporter.enter("quit"), { signal });
	signal.addEventListener("abort", () => reporter.enter("quit"));
	return () => {
		const { name } = player.state;
		if (name === "loading") {
			reporter.start(player.protocol);
			followVisibility();
		} else if (name === "waiting" || name === "reconnecting") reporter.enter("stalled");
		else if (name !== "playing") reporter.enter(name === "offline" ? "ended" : name);
		else if (player.video.readyState >= HTMLMediaElement.HAVE_FUTURE_DATA) reporter.enter("playing");
	};
}
// src/player/patience.ts
var UP_AFTER_MS, SHARE_OF_WAIT, TRIAL, Patience;
var init_patience = __esmMin((() => {
	UP_AFTER_MS = {
		first: 6e3,
		most: 12e4
	};
	SHARE_OF_WAIT = .3;
	TRIAL = {
		ms: 3e4,
		backOff: 3
	};
	Patience = class {
		returnedMs = -Infinity;
		leastPauseMs = UP_AFTER_MS.first;
		/** Whether the last return has failed. */
		get hasFailed() {
			return this.leastPauseMs > UP_AFTER_MS.first;
		}
		pauseMs(sinceStepDownMs) {
			return Math.min(UP_AFTER_MS.most, Math.max(this.leastPauseMs, sinceStepDownMs * SHARE_OF_WAIT));
		}
		returned(nowMs) {
			this.returnedMs = nowMs;
		}
		fell(nowMs) {
			if (nowMs - this.returnedMs < TRIAL.ms) this.leastPauseMs *= TRIAL.backOff;
			else if (this.returnedMs !== -Infinity) this.leastPauseMs = UP_AFTER_MS.first;
			this.returnedMs = -Infinity;
		}
	};
}));
// src/player/adapter.ts
/** The best of `rungs`, which are sorted, that a link of `bps` carries. */
function fitting(rungs, bps) {
	return rungs.find((rung) => rateOf(rung) <= bps * USABLE);
}
/** The ceiling below which playback begins with a need of at most `bps`, or else with the smallest picture. */
function firstCeiling(ladder, bps) {
	const pictures = ladder.filter(({ height, missingCodec }) => height !== null && missingCodec === void 0).sort(bestFirst);
	const first = pictures.find((rung) => rateOf(rung) <= bps) ?? pictures.at(-1);
	return first === pictures[0] ? null : first?.name ?? null;
}
var ARRIVAL_MS, ARRIVAL_ROUND_TRIPS, LAST_RESORT_MS, NEARLY, PAUSE, TOO_SLOW, TOO_SLOW_TO_START, START_MS$1, USABLE, LOW_BUFFER, MIN_LOW_BUFFER_S, DRY_BUFFER_S, FULL_BUFFER, DOWN_AFTER_MS, AUDIO_ONLY_PAUSE, OVERDUE_PAUSES, LEAVE_AUDIO_ONLY, CHOKED, KEPT_MS, SMALLEST_TRIAL_MS, rateOf, bestFirst, startBps, NEAR_RESPONSE_MS, assumedBps, Adapter;
var init_adapter = __esmMin((() => {
	init_patience();
	init_renditions();
	ARRIVAL_MS = 1e3;
	ARRIVAL_ROUND_TRIPS = 6;
	LAST_RESORT_MS = 3e3;
	NEARLY = .7;
	PAUSE = {
		seconds: .25,
		roundTrips: 2
	};
	TOO_SLOW = .85;
	TOO_SLOW_TO_START = .7;
	START_MS$1 = 2e3;
	USABLE = .75;
	LOW_BUFFER = .5;
	MIN_LOW_BUFFER_S = 1;
	DRY_BUFFER_S = .2;
	FULL_BUFFER = {
		share: .5,
		seconds: 1.5
	};
	DOWN_AFTER_MS = 3e3;
	AUDIO_ONLY_PAUSE = .4;
	OVERDUE_PAUSES = 2;
	LEAVE_AUDIO_ONLY = {
		first: .7,
		later: 1
	};
	CHOKED = {
		periodMs: 2e3,
		behind: .4
	};
	KEPT_MS = 7e3;
	SMALLEST_TRIAL_MS = 15e3;
	rateOf = ({ averageBps, bitrateBps }) => Math.max(averageBps ?? bitrateBps, bitrateBps * .75);
	bestFirst = (a, b) => (b.height ?? 0) - (a.height ?? 0) || rateOf(b) - rateOf(a);
	startBps = (bps) => Math.floor(bps * USABLE);
	NEAR_RESPONSE_MS = 100;
	assumedBps = (responseMs) => responseMs < NEAR_RESPONSE_MS ? Infinity : 0;
	Adapter = class {
		probe;
		changed;
		limit = null;
		hasBegun = false;
		readings = [];
		newest = {
			nowMs: 0,
			endS: 0,
			heardMs: -Infinity
		};
		probing = null;
		probedMs = -Infinity;
		steppedDownMs = -Infinity;
		fellMs = -Infinity;
		shown = {
			name: null,
			sinceMs: 0
		};
		/** A failed return to a large picture says nothing about the smallest. */
		patience = {
			video: new Patience(),
			audioOnly: new Patience()
		};
		/** `changed` is told whether the link is too slow for what is playing. */
		constructor(probe, changed) {
			this.probe = probe;
			this.changed = changed;
		}
		/** The highest rendition to play; null for no limit. */
		get ceiling() {
			return this.limit;
		}
		/** Whether the link has just proved too slow, so that a queue may still hold what was requested before. */
		hasJustFallen(nowMs) {
			return nowMs - this.fellMs < SMALLEST_TRIAL_MS;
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
		/**
		* The edge's responses no longer get through, and the player reconnects. They may wait behind what was requested
		* before the link narrowed, so the next engine begins with the smallest picture, and probes at once. If it has just
		* stepped down to that one, with no more than a few parts on their way, the link is unlikely to carry any.
		*/
		unanswered(nowMs, ladder, hasShortBacklog) {
			const smallest = firstCeiling(ladder, 0);
			const hasFailed = hasShortBacklog && this.limit === smallest && nowMs - this.steppedDownMs < SMALLEST_TRIAL_MS;
			if (this.limit !== "audio") this.limit = hasFailed && ladder.some(({ name }) => name === "audio") ? AUDIO : smallest;
			this.probedMs = this.steppedDownMs = -Infinity;
		}
		/**
		* A reading before the first frame; `endS` is null while nothing is buffered. What an engine loads then is at the edge,
		* so only the link can delay it. After a step down, bytes are evidence enough: the first keyframe may take seconds.
		*/
		starting(nowMs, ladder, endS, transfer) {
			this.record({
				nowMs,
				endS: endS ?? NaN,
				link: transfer
			});
			const rungs = [...ladder].sort(bestFirst);
			const at = rungs.findIndex(({ name }) => name === this.limit);
			const [current, arrival] = [rungs[at], this.arrival(START_MS$1)];
			if (current === void 0 || arrival === null || rungs[at + 1]?.name !== "audio") return;
			const speed = this.hasJustFallen(nowMs) && arrival.bps !== null ? arrival.bps / rateOf(current) : arrival.speed;
			if (speed > 0 && speed < TOO_SLOW_TO_START) this.stepTo(nowMs, AUDIO);
		}
		/** Lifts the limit. */
		reset() {
			this.interrupt();
			[this.limit, this.patience] = [null, {
				video: new Patience(),
				audioOnly: new Patience()
			}];
		}
		/** Takes a reading; settles when what follows from it is done. */
		async observe(nowMs, { ladder, playing, endS, aheadS, targetS, link, roundTripS = 0, heardMs = -Infinity }) {
			this.record({
				nowMs,
				endS,
				link
			});
			this.newest = {
				nowMs,
				endS,
				heardMs
			};
			if (playing !== this.shown.name) this.shown = {
				name: playing,
				sinceMs: nowMs
			};
			const rungs = [...ladder].sort(bestFirst);
			const at = rungs.findIndex(({ name }) => name === playing);
			const current = rungs[at];
			if (this.probing !== null || current === void 0) return;
			if (this.limit !== null && this.steppedDownMs === -Infinity) this.steppedDownMs = nowMs - DOWN_AFTER_MS;
			const isLastResort = rungs[at + 1]?.name === AUDIO;
			const arrivalMs = Math.min(LAST_RESORT_MS, Math.max(ARRIVAL_MS, ARRIVAL_ROUND_TRIPS * (link?.roundTripMs ?? 0)));
			const recent = this.arrival(arrivalMs);
			const arrival = isLastResort || (recent?.bps ?? 0) >= rateOf(current) * NEARLY ? this.arrival(LAST_RESORT_MS) : recent;
			const isLow = aheadS < (isLastResort ? DRY_BUFFER_S : Math.max(targetS * LOW_BUFFER, Math.min(targetS, MIN_LOW_BUFFER_S)));
			const isFull = aheadS >= Math.min(targetS * FULL_BUFFER.share, FULL_BUFFER.seconds);
			const pauseS = aheadS < DRY_BUFFER_S ? 0 : PAUSE.seconds + PAUSE.roundTrips * (link === void 0 ? roundTripS : link.roundTripMs / 1e3);
			const isStarving = isLow && arrival !== null && arrival.speed < TOO_SLOW && arrival.missingS > pauseS;
			const patience = playing === "audio" ? this.patience.audioOnly : this.patience.video;
			const pauses = (nowMs - this.probedMs) / (patience.pauseMs(nowMs - this.steppedDownMs) * (playing === "audio" ? AUDIO_ONLY_PAUSE : 1));
			const mayProbe = isFull ? pauses >= 1 : playing === "audio" && aheadS >= DRY_BUFFER_S && pauses >= OVERDUE_PAUSES;
			if (isLastResort && (link === void 0 ? !isFull && this.failsTrial(nowMs) : isLow && this.isChoked(nowMs, current))) this.stepTo(nowMs, AUDIO);
			else if (isStarving) {
				if (at + 1 < rungs.length && nowMs - this.steppedDownMs >= DOWN_AFTER_MS) await this.stepDown(nowMs, current, rungs.slice(at + 1), arrival, link);
			} else if (this.limit !== null && mayProbe && link?.isBehind !== true) {
				const [top = current, higher = current] = [rungs[0], rungs[at - 1]];
				const besideBps = playing === "audio" ? rateOf(current) : 0;
				const download = async () => (await this.probe(higher.name) ?? 0) * rateOf(higher) + besideBps;
				const bps = await this.measure(nowMs, link?.probe(rateOf(top) / USABLE, playing === "audio" ? rateOf(higher) : void 0) ?? download());
				const share = patience.hasFailed ? LEAVE_AUDIO_ONLY.later : LEAVE_AUDIO_ONLY.first;
				const endsAudioOnly = playing === "audio" && bps !== null && bps > besideBps && bps >= rateOf(higher) * share;
				const next = fitting(rungs.slice(0, Math.max(1, at)), bps ?? 0) ?? (endsAudioOnly ? higher : void 0);
				if (next === void 0) return;
				if (this.fellMs !== -Infinity) patience.returned(nowMs);
				this.set(next === top ? null : next.name, false);
			}
		}
		/** The step down has shown that the link is to blame. Another probe would only add to its queue. */
		failsTrial(nowMs) {
			const speed = this.arrival(LAST_RESORT_MS)?.speed ?? 0;
			return this.hasJustFallen(nowMs) && nowMs - this.shown.sinceMs >= LAST_RESORT_MS && speed > 0 && speed < TOO_SLOW_TO_START;
		}
		/**
		* Whether the link has delivered something, but too little, in three periods in a row, which no outage does. A link that
		* loses much pauses so often that it is never behind throughout, and the edge's skips pass for media that has arrived.
		*/
		isChoked(nowMs, current) {
			const bytesAt = (periodsAgo) => this.readings.filter((it) => it.nowMs <= nowMs - periodsAgo * CHOKED.periodMs).at(-1)?.link?.bytes ?? NaN;
			const speeds = [
				0,
				1,
				2
			].map((ago) => (bytesAt(ago) - bytesAt(ago + 1)) * 8e3 / CHOKED.periodMs / rateOf(current));
			return this.readings.filter(({ link }) => link?.isBehind).length / this.readings.length >= CHOKED.behind && speeds.every((speed) => speed > 0 && speed < TOO_SLOW_TO_START);
		}
		async stepDown(nowMs, current, lower, arrival, link) {
			const pictures = lower.filter(({ name }) => name !== AUDIO);
			let { bps } = arrival;
			const isReceiving = nowMs - this.newest.heardMs < 1e3 || (this.arrival(LAST_RESORT_MS)?.speed ?? 0) > 0;
			const hasArrived = arrival.speed > 0 || pictures.length > 0 && isReceiving;
			if (link === void 0 && hasArrived && nowMs - this.probedMs >= DOWN_AFTER_MS) {
				const { newest: { endS }, probedMs } = this;
				const speed = await this.measure(nowMs, this.probe(current.name, pictures.length === 0));
				if (speed === 0 && this.newest.endS === endS && this.newest.heardMs < nowMs) return void (this.probedMs = probedMs);
				const [probeS, windowS] = [(this.newest.nowMs - nowMs) / 1e3, ARRIVAL_MS / 1e3];
				if (this.newest.endS - endS + arrival.speed * windowS >= (probeS + windowS) * TOO_SLOW) return;
				const meanwhile = probeS < windowS ? null : (this.newest.endS - endS) / probeS;
				if (pictures.length === 0 && (meanwhile ?? 0) >= NEARLY) return;
				const beside = Math.min(arrival.speed, meanwhile ?? Infinity);
				if (speed !== null && speed < TOO_SLOW) bps = (speed + beside) * rateOf(current);
			}
			if (bps === null || link === void 0 && bps >= rateOf(current)) return;
			this.stepTo(nowMs, (fitting(pictures, bps) ?? pictures.at(-1) ?? lower[0] ?? current).name);
		}
		stepTo(nowMs, lower) {
			(lower === "audio" ? this.patience.audioOnly : this.patience.video).fell(nowMs);
			this.steppedDownMs = this.probedMs = this.fellMs = nowMs;
			this.set(lower, true);
		}
		record(reading) {
			this.readings = [...this.readings.filter((it) => reading.nowMs - it.nowMs < KEPT_MS), reading];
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
			const arrivedS = endS - oldest.endS;
			return {
				speed: arrivedS / seconds,
				missingS: seconds - arrivedS,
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
}));
// src/player/cea608.ts
init_adapter();
/**
* Decodes the caption channel CC1 (CTA-608-E) to lines of text.
*
* In: byte pairs of field 1, in presentation order. Out: the text on screen. Colours and positions are dropped.
*/
/** Characters in which the basic set differs from ASCII. */
var BASIC = {
	42: "á",
	92: "é",
	94: "í",
	95: "ó",
	96: "ú",
	123: "ç",
	124: "÷",
	125: "Ñ",
	126: "ñ",
	127: "█"
};
var SPECIAL = "®°½¿™¢£♪à èâêîôû";
var EXTENDED = "ÁÉÓÚÜü‘¡*'—©℠•“”ÀÂÇÈÊËëÎÏïÔÙùÛ«»ÃãÍÌìÒòÕõ{}\\^_|~ÄäÖöß¥¤¦ÅåØø┌┐└┘";
/** The row of a preamble address code, by the low bits of its first byte and bit 5 of its second. */
var ROWS = [
	10,
	10,
	0,
	1,
	2,
	3,
	11,
	12,
	13,
	14,
	4,
	5,
	6,
	7,
	8,
	9
];
var LAST_ROW = 14;
/** Pairs of padding that may separate a control code from its repetition. After more, it is a new command. */
var MAX_REPEAT_GAP = 2;
var Cea608 = class {
	shown = [];
	hidden = [];
	mode = "pop-on";
	depth = 2;
	row = LAST_ROW;
	column = 0;
	isOtherChannel = false;
	isTextService = false;
	lastControl = 0;
	paddings = 0;
	get text() {
		return this.shown.map((row) => Array.from(row, (char) => char ?? " ").join("").trim()).filter((line) => line !== "").join("\n");
	}
	/** Takes a pair with its parity bits. */
	push(pair) {
		const code = pair & 32639;
		this.paddings = code === 0 ? this.paddings + 1 : 0;
		if (this.paddings > MAX_REPEAT_GAP) this.lastControl = 0;
		if (code === 0) return;
		const [first, second] = [code >> 8, code & 255];
		const isControl = first >= 16 && first < 32;
		const isRepeated = isControl && code === this.lastControl;
		this.lastControl = isControl && !isRepeated ? code : 0;
		if (isControl) this.isOtherChannel = first >= 24;
		if (isRepeated || this.isOtherChannel) return;
		if (first === 20 && second >> 4 === 2) this.command(second);
		else if (this.isTextService) return;
		else if (isControl) this.control(first, second);
		else for (const byte of [first, second]) if (byte >= 32) this.write(BASIC[byte] ?? String.fromCharCode(byte));
	}
	get line() {
		return (this.mode === "pop-on" ? this.hidden : this.shown)[this.row] ??= [];
	}
	write(char) {
		const column = Math.min(this.column, 31);
		this.line[column] = char;
		this.column = column + 1;
	}
	control(first, second) {
		if (second >= 64) {
			if (this.mode !== "roll-up") this.row = ROWS[(first & 7) << 1 | second >> 5 & 1] ?? LAST_ROW;
			this.column = second & 16 ? (second & 14) * 2 : 0;
		} else if (second < 32) return;
		else if (first === 17) this.write(second < 48 ? " " : SPECIAL.charAt(second - 48));
		else if (first === 18 || first === 19) {
			this.column = Math.max(0, this.column - 1);
			this.write(EXTENDED.charAt((first - 18) * 32 + second - 32));
		} else if (first === 23 && second <= 35) this.column += second - 32;
	}
	command(code) {
		if (code === 32 || code === 41) {
			this.mode = code === 32 ? "pop-on" : "paint-on";
			this.isTextService = false;
		} else if (code >= 37 && code <= 39) {
			if (this.mode !== "roll-up") [this.shown, this.hidden, this.row, this.column] = [
				[],
				[],
				LAST_ROW,
				0
			];
			[this.mode, this.depth, this.isTextService] = [
				"roll-up",
				code - 35,
				false
			];
			this.shown = this.shown.map((line, row) => row > LAST_ROW - this.depth ? line : []);
		} else if (code === 42 || code === 43) this.isTextService = true;
		else if (code === 44) this.shown = [];
		else if (code === 46) this.hidden = [];
		else if (code === 47) [this.shown, this.hidden, this.mode] = [
			this.hidden,
			this.shown,
			"pop-on"
		];
		else if (!this.isTextService) this.edit(code);
	}
	/** Backspace, delete to the end of the row, carriage return. */
	edit(code) {
		if (code === 33 && this.column > 0) this.line[--this.column] = " ";
		else if (code === 36) this.line.splice(this.column);
		else if (code === 45 && this.mode === "roll-up") {
			const isKept = (row) => row > LAST_ROW - this.depth;
			this.shown = Array.from({ length: LAST_ROW }, (_, row) => isKept(row) ? this.shown[row + 1] ?? [] : []);
			this.column = 0;
		}
	}
};
// src/player/captions.ts
/**
* Shows CEA-608 captions in a text track of the video element.
*
* In: caption data of frames, as hls.js demuxes it. Out: one cue at a time. The caption support of hls.js 1.7 does not
* suit low latency: it resets its decoder at every part, and adds a cue only once the caption's end has been loaded.
*/
/** A caption that is never erased leaves after this time. */
var MAX_CUE_S = 16;
/** Samples ahead of the playhead; further ones are dropped. */
var MAX_PENDING = 1e4;
/** A track cannot be removed, so the players of an element share one. */
var TRACKS = /* @__PURE__ */ new WeakMap();
var Captions = class {
	video;
	decoder = new Cea608();
	pending = [];
	decodedS = -Infinity;
	text = "";
	cue = null;
	isOn = false;
	/** Whether the current engine has delivered any text. */
	hasText = false;
	constructor(video) {
		this.video = video;
	}
	show(isOn) {
		this.isOn = isOn;
		for (const track of Array.from(this.video.textTracks)) if (track.kind === "captions") track.mode = isOn ? "showing" : "hidden";
		this.draw();
	}
	/** Frames that are loaded again, as for another rendition, are ignored. */
	add(samples) {
		const known = new Set(this.pending.map(({ pts }) => pts));
		const added = samples.filter(({ pts, bytes }) => bytes !== void 0 && pts > this.decodedS && !known.has(pts));
		this.pending = [...this.pending, ...added].sort((a, b) => a.pts - b.pts).slice(0, MAX_PENDING);
	}
	/** Decodes no further than the playhead: a later part may still bring B-frames that come first. */
	advance() {
		const due = this.pending.filter(({ pts }) => pts <= this.video.currentTime);
		this.pending.splice(0, due.length);
		for (const { pts, bytes = /* @__PURE__ */ new Uint8Array() } of due) {
			this.decodedS = pts;
			for (let at = 2; at + 2 < bytes.length; at += 3) {
				const [flags = 0, high = 0, low = 0] = bytes.subarray(at, at + 3);
				if ((flags & 7) === 4) this.decoder.push(high << 8 | low);
			}
		}
		const { text } = this.decoder;
		if (text === this.text) return;
		this.text = text;
		this.hasText = true;
		this.draw();
	}
	/** The next engine has another timeline. */
	reset() {
		[this.decoder, this.pending, this.decodedS, this.text, this.hasText] = [
			new Cea608(),
			[],
			-Infinity,
			"",
			false
		];
		this.draw();
	}
	draw() {
		const { video } = this;
		this.cue?.track?.removeCue(this.cue);
		this.cue = null;
		if (!this.isOn || this.text === "") return;
		const track = TRACKS.get(video) ?? video.addTextTrack("captions", "CC1");
		TRACKS.set(video, track);
		track.mode = "showing";
		const escaped = this.text.replace(/&/g, "&amp;").replace(/</g, "&lt;");
		this.cue = new VTTCue(video.currentTime, video.currentTime + MAX_CUE_S, escaped);
		track.addCue(this.cue);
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
var init_quirks = __esmMin((() => {}));
// src/player/chaser.ts
/** Whether to seek to the live edge rather than to chase it. */
function shouldJump(latencyS, targetS) {
	return latencyS > targetS + 5;
}
/** `advice`, unless the latency is below its target: then playback slows down, so that the buffer grows without a stall. */
function widened(advice, playbackRate, { latencyS, targetS }) {
	return latencyS < targetS - (playbackRate < 1 ? BELOW_TARGET.byS / 2 : BELOW_TARGET.byS) ? {
		rate: BELOW_TARGET.rate,
		skipS: 0
	} : advice;
}
/** Does as advised. */
function follow(video, { rate, skipS }) {
	if (skipS > 0) video.currentTime += skipS;
	if (video.playbackRate !== rate && canChangeRate()) video.playbackRate = rate;
}
var CHASE_RATE, MIN_AHEAD_S, CHASE_FROM_S, SKIP_FROM_S, SKIP_GAIN, PATIENCE_MS, EPISODE_MS$1, STARVED, WIDEN, BELOW_TARGET, StartSkip, Chaser;
var init_chaser = __esmMin((() => {
	init_quirks();
	CHASE_RATE = 1.1;
	MIN_AHEAD_S = .3;
	CHASE_FROM_S = .03;
	SKIP_FROM_S = .4;
	SKIP_GAIN = 5;
	PATIENCE_MS = {
		least: 1500,
		most: 24e3
	};
	EPISODE_MS$1 = 3e3;
	STARVED = {
		readings: 4,
		withinMs: 2e3
	};
	WIDEN = {
		stepS: .2,
		mostS: .6,
		rate: .9
	};
	BELOW_TARGET = {
		rate: .92,
		byS: .1
	};
	StartSkip = class {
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
	Chaser = class {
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
		skippedMs = null;
		skipFromS = SKIP_FROM_S;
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
		/** What would be buffered if media arrived as early as it has lately. */
		get mostAheadS() {
			return Math.max(...this.leads.map(({ leadS }) => leadS)) - this.playheadS;
		}
		/** Takes a reading with the playhead at `timeS`. */
		advise(nowMs, timeS, { latencyS, targetS, aheadS }) {
			if (this.skippedMs !== null) {
				const frozenS = (nowMs - this.skippedMs - 100) / 1e3;
				[this.skipFromS, this.skippedMs] = [Math.min(5, Math.max(SKIP_FROM_S, frozenS * SKIP_GAIN)), null];
			}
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
			if (spareS >= this.skipFromS && !isGrowing) {
				this.skippedMs = nowMs;
				return {
					rate: 1,
					skipS: spareS
				};
			}
			return {
				rate: this.isChasing ? CHASE_RATE : 1,
				skipS: 0
			};
		}
		/** A stall began. */
		stalled(nowMs) {
			const sinceMs = nowMs - this.stalledMs;
			if (sinceMs >= EPISODE_MS$1 && sinceMs < 6e4 && this.playheadS > this.stalledAtS - .15) this.patienceMs = Math.min(PATIENCE_MS.most, this.patienceMs * 2);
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
}));
// src/player/protocol.ts
init_chaser();
var DEFAULT_PROTOCOL = "llhls";
/** The protocol to try first for a choice. */
function preferred(choice, { stream, isApple }) {
	if (choice !== "auto") return choice;
	return stream === true && isApple !== true ? "stream" : DEFAULT_PROTOCOL;
}
/** Why `protocol` cannot be played here; null if it can. */
function unavailable(protocol, abilities) {
	if (protocol === "webrtc") return abilities.webrtc === true ? null : "This browser cannot play WebRTC";
	if (protocol === "stream") return abilities.stream === true ? null : "This browser cannot play this protocol";
	if (protocol === "flv" || protocol === "wsflv") return abilities.mpegtsJs ? null : "This browser cannot play FLV";
	return abilities.hlsJs || abilities.nativeHls ? null : "This browser cannot play HLS";
}
/**
* Which player takes a protocol. hls.js goes first wherever it runs: Chromium also claims HLS for
* itself and then plays it seven seconds behind. Native HLS is for iPhones without ManagedMediaSource.
*/
function engineFor(protocol, abilities) {
	if (unavailable(protocol, abilities) !== null) return null;
	if (protocol === "webrtc" || protocol === "stream") return protocol;
	if (protocol === "flv" || protocol === "wsflv") return "mpegts.js";
	return abilities.hlsJs ? "hls.js" : "native";
}
// src/player/detour.ts
/**
* Playing over a WebSocket while HTTP requests get no response.
*
* A page cannot close an HTTP/2 connection that a NAT has forgotten. Where it has no second one (`pool.ts`), or has
* lost both, its requests hang until the browser gives up: about 25 s in Chromium, and 66 s in Firefox. A WebSocket
* always has a connection of its own. The player returns with the first response, since a CDN may be meant to carry the
* video.
*/
/** Time without a response to a look-up after which the detour begins. */
var DETOUR_AFTER_MS = 4e3;
/** The protocol that stands in for `protocol`; null if there is none. */
function detourFor(protocol, abilities) {
	if (protocol === "stream" || protocol === "wsflv") return protocol;
	if (protocol === "flv") return "wsflv";
	return preferred("auto", abilities) === "stream" ? "stream" : null;
}
// src/base/claims.ts
/** The claims of a JWT, unverified; none if it is something else. */
function claimsOf(token) {
	try {
		return { ...JSON.parse(atob((token?.split(".")[1] ?? "").replace(/-/g, "+").replace(/_/g, "/"))) };
	} catch {
		return {};
	}
}
var meeting = () => globalThis.tidewaterEarly ??= {};
/** An ID for a new player. */
function playerId() {
	const { player = crypto.getRandomValues(/* @__PURE__ */ new Uint32Array(2)).join("-") } = meeting();
	meeting().player = void 0;
	meeting().early ??= null;
	return player;
}
var hasSessionLimit = (token) => "tw_max_sessions" in claimsOf(token);
/** An ID makes the URLs of playlists unique, which defeats a CDN. So it is sent only where they are, or with `auto`. */
var sendsId = (choice, token) => token === null ? choice === "auto" : hasSessionLimit(token);
/** `url`, which has no query, with these parameters and the token. */
function streamUrl(url, query, token) {
	return `${url}?${Object.entries({
		...query,
		...token !== null && { token }
	}).map(([name, value]) => `${name}=${encodeURIComponent(value)}`).join("&")}`;
}
/** The early connection, if it can stand for one to `url`. */
function takeEarly(url) {
	const { early } = meeting();
	if (!early || early.url !== url.replace(/\?bps=\d+/, "?bps=0") || early.socket.readyState > WebSocket.OPEN) return closeEarly();
	meeting().early = null;
	return early;
}
/** Closes it, unless it has been taken. */
function closeEarly() {
	meeting().early?.socket.close();
	return meeting().early = null;
}
// src/base/problem.ts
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
var PROBLEM, MAX_DETAIL_CHARS;
var init_problem = __esmMin((() => {
	PROBLEM = "application/problem+json";
	MAX_DETAIL_CHARS = 300;
}));
// src/player/fault.ts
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
var SENTENCES;
var init_fault = __esmMin((() => {
	SENTENCES = {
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
}));
// src/player/pool.ts
/** The pool to try if the current one does not respond for `url`; null if there is none. */
function otherPool(url) {
	if (!url.startsWith(`${globalThis.location?.origin}/`)) return null;
	return current === "omit" ? "same-origin" : "omit";
}
function usePool(pool) {
	current = pool;
}
var current, currentPool, request$1;
var init_pool = __esmMin((() => {
	current = "same-origin";
	currentPool = () => current;
	request$1 = (url, init, pool = current) => fetch(url, {
		...init,
		credentials: pool
	});
}));
// src/player/lookup.ts
init_problem();
init_fault();
init_pool();
init_renditions();
/** The server may hold a request for a room that is just starting for 10 s. */
var LOOKUP_TIMEOUT_MS = 15e3;
/** Retry-After beyond this is not waited for. */
var MAX_RETRY_AFTER_MS = 3e4;
/** Looks the room up; never throws. */
async function lookUp(multivariantUrl, fetcher = request$1, signal) {
	const abort = new AbortController();
	const cancel = () => abort.abort();
	const timer = setTimeout(cancel, LOOKUP_TIMEOUT_MS);
	signal?.addEventListener("abort", cancel);
	const init = {
		cache: "no-store",
		signal: abort.signal
	};
	try {
		const multivariant = await fetcher(multivariantUrl, init);
		if (!multivariant.ok) return await verdictOfStatus(multivariant);
		const text = await multivariant.text();
		const mediaUrl = firstVariant(text, multivariantUrl);
		if (mediaUrl === null) return {
			kind: "unreachable",
			detail: "no stream in the multivariant playlist"
		};
		const media = await fetcher(asProbe(mediaUrl), init);
		if (!media.ok) return await verdictOfStatus(media);
		const verdict = readMediaPlaylist(await media.text());
		return verdict.kind === "live" ? {
			...verdict,
			multivariant: text
		} : verdict;
	} catch (error) {
		return {
			kind: "unreachable",
			detail: error instanceof Error ? error.message : String(error)
		};
	} finally {
		clearTimeout(timer);
		signal?.removeEventListener("abort", cancel);
	}
}
/** Each edge in the current pool, and then each in the other one. */
function routesTo(urls) {
	const others = urls.flatMap((url) => {
		const pool = otherPool(url);
		return pool === null ? [] : [{
			url,
			pool
		}];
	});
	return [...urls.map((url) => ({
		url,
		pool: currentPool()
	})), ...others];
}
/**
* Asks by one route after the other while there is no answer, each after {@link HEAD_START_MS}. The first answer counts.
* `signal` cancels all requests; the verdict is then `unreachable`.
*/
function lookUpAny(urls, ask = lookUp, signal) {
	return new Promise((resolve) => {
		const requests = new AbortController();
		const routes = routesTo(urls);
		const finish = (route, verdict) => {
			for (const timer of timers) clearTimeout(timer);
			signal?.removeEventListener("abort", cancel);
			resolve({
				...route,
				verdict
			});
			requests.abort();
		};
		const first = routes[0] ?? {
			url: "",
			pool: currentPool()
		};
		const cancel = () => finish(first, {
			kind: "unreachable",
			detail: "cancelled"
		});
		let pending = routes.length;
		let failure = {
			kind: "unreachable",
			detail: "no response"
		};
		const timers = routes.map(({ url, pool }, index) => setTimeout(async () => {
			const verdict = await ask(url, (target, init) => request$1(target, init, pool), requests.signal);
			const lacksCookies = verdict.kind === "denied" && pool === "omit" && otherPool(url) !== null;
			if (verdict.kind !== "unreachable" && !lacksCookies) return finish({
				url,
				pool
			}, verdict);
			if (verdict.kind === "unreachable") failure = verdict;
			if (--pending === 0) finish(first, failure);
		}, index * 700));
		signal?.addEventListener("abort", cancel);
	});
}
/** The text of a playlist; null if it cannot be had. */
async function readPlaylist(url, signal) {
	try {
		const response = await request$1(url, {
			signal,
			cache: "no-store"
		});
		return response.ok ? await response.text() : null;
	} catch {
		return null;
	}
}
/** The first variant of a multivariant playlist, absolute; null if there is none. */
function firstVariant(text, baseUrl) {
	const lines = text.split(/\r?\n/);
	const tag = lines.findIndex((line) => line.startsWith("#EXT-X-STREAM-INF"));
	if (tag < 0) return null;
	const uri = lines.slice(tag + 1).find((line) => line.trim() !== "" && !line.startsWith("#"));
	return uri === void 0 ? null : new URL(uri.trim(), baseUrl).href;
}
/** Reads a media playlist: over, or live with its newest part or segment as head. */
function readMediaPlaylist(text) {
	if (!text.startsWith("#EXTM3U")) return {
		kind: "unreachable",
		detail: "not a playlist"
	};
	const lines = text.split(/\r?\n/);
	if (lines.includes("#EXT-X-ENDLIST")) return { kind: "ended" };
	return {
		kind: "live",
		head: lines.filter((line) => line.startsWith("#EXT-X-PART:") || line !== "" && !line.startsWith("#")).at(-1) ?? ""
	};
}
async function verdictOfStatus(response) {
	switch (faultKindOfStatus(response.status)) {
		case "not-found": return { kind: "absent" };
		case "denied": return {
			kind: "denied",
			fault: faultOfStatus(response.status, "the server refused", await readDetail(response))
		};
		case "busy": return {
			kind: "busy",
			retryAfterMs: retryAfterMs(response.headers.get("Retry-After"))
		};
		default: return {
			kind: "unreachable",
			detail: `HTTP ${response.status}`
		};
	}
}
function retryAfterMs(header) {
	const seconds = Number(header ?? "1");
	return Number.isFinite(seconds) && seconds > 0 ? Math.min(seconds * 1e3, MAX_RETRY_AFTER_MS) : 1e3;
}
// src/player/meter.ts
var MAX_SAMPLES, SpanMeter, CounterMeter;
var init_meter = __esmMin((() => {
	MAX_SAMPLES = 64;
	SpanMeter = class {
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
	CounterMeter = class {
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
}));
// src/player/playhead.ts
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
/**
* Moves the playhead to the first media, and over a gap that it has reached. After a gap in the video alone, Chromium
* would play the audio for three seconds without a picture.
*/
function crossGap(video) {
	const { buffered, currentTime } = video;
	const at = Array.from({ length: buffered.length }, (_, at) => buffered.start(at)).findIndex((startS) => startS > currentTime);
	const restS = at > 0 ? buffered.end(at - 1) - currentTime : 0;
	const isStarved = video.readyState < video.HAVE_FUTURE_DATA && (!video.seeking || restS < SEEKABLE_S);
	if (at >= 0 && (isStarved || restS < .15)) video.currentTime = buffered.start(at) + .001;
}
var GAP_S, SEEKABLE_S;
var init_playhead = __esmMin((() => {
	GAP_S = .1;
	SEEKABLE_S = 1;
}));
// src/player/probe.ts
init_meter();
init_playhead();
init_pool();
/** Time limit for the playlist, which may need a connection. One that takes longer waits in the link's queue. */
var PLAYLIST = {
	ms: 700,
	roundTrips: 3
};
/** Time limit for a download, beyond three round trips. */
var DOWNLOAD_MS = 1e3;
/** Lengths of the downloads. What has been requested cannot be taken back, and delays the stream. */
var STAGES_BYTES = [
	24e3,
	96e3,
	384e3
];
/** Speeds of a stage that leave doubt, so that the next follows. Short downloads are slower than their link. */
var DOUBTFUL = {
	from: .5,
	to: 3
};
/** Seconds of media that arrive in a second: 0 if the link is too full for a response, null if that cannot be told. */
async function probe(playlistUrl, { roundTripS = 0, signal, isBrief = false } = {}) {
	const askedMs = performance.now();
	const playlist = await download(playlistUrl, PLAYLIST.ms + PLAYLIST.roundTrips * roundTripS * 1e3, Infinity, signal);
	if (playlist?.isLate) return 0;
	const [, durationS, uri] = [...(playlist?.pieces.map((piece) => new TextDecoder().decode(piece)).join("") ?? "").matchAll(/^#EXTINF:([\d.]+),\n(.+)$/gm)].at(-1) ?? [];
	if (uri === void 0) return null;
	const roundTripMs = Math.min(performance.now() - askedMs, roundTripS * 1e3 || Infinity);
	let speed = null;
	for (const wanted of STAGES_BYTES) {
		const beganMs = performance.now();
		const stage = await download(String(new URL(uri, playlistUrl)), DOWNLOAD_MS + 3 * roundTripMs, wanted, signal);
		if (stage?.isLate && stage.bytes === 0) return 0;
		if (stage === null || !(stage.length > 0)) break;
		speed = stage.bytes / stage.length * Number(durationS) * 1e3 / Math.max(1, performance.now() - beganMs - roundTripMs);
		if (isBrief && speed >= DOUBTFUL.from) return null;
		if (speed < DOUBTFUL.from || speed > DOUBTFUL.to || wanted >= stage.length) break;
	}
	return speed;
}
/** The first `wanted` bytes of a file, or what has arrived of them in time. Null if it fails. */
async function download(url, limitMs, wanted, signal) {
	const abort = new AbortController();
	const got = {
		pieces: [],
		bytes: 0,
		length: NaN,
		isLate: false
	};
	const cancel = () => abort.abort();
	const timer = setTimeout(() => {
		got.isLate = true;
		cancel();
	}, limitMs);
	signal?.addEventListener("abort", cancel);
	try {
		const range = Number.isFinite(wanted) ? { range: `bytes=0-${wanted - 1}` } : {};
		const { ok, body, headers } = await request$1(url, {
			cache: "no-store",
			signal: abort.signal,
			headers: range
		});
		if (!ok || body === null) return null;
		got.length = Number(headers.get("content-range")?.split("/")[1] ?? headers.get("content-length"));
		for (const reader = body.getReader(); got.bytes < wanted;) {
			const { value } = await reader.read();
			if (value === void 0) break;
			got.pieces.push(value);
			got.bytes += value.length;
		}
		return got;
	} catch {
		return got.isLate ? got : null;
	} finally {
		clearTimeout(timer);
		signal?.removeEventListener("abort", cancel);
		cancel();
	}
}
/** Downloads smaller than this say little about a link. */
var MIN_SAMPLE_BYTES = 16e3;
/** Older ones may be from another network. */
var MAX_SAMPLE_AGE_MS = 3e4;
/** The bits per second at which the page's own files have just arrived from `server`; null if there are none. */
function recentDownloadBps(server) {
	const samples = recentFiles(server).filter(({ transferSize }) => transferSize >= MIN_SAMPLE_BYTES);
	if (samples.length === 0) return null;
	const roundTripMs = (recentRoundTripS(server) ?? 0) * 1e3;
	return Math.max(...[samples, ...samples.map((sample) => [sample])].map((files) => rateBps(files, roundTripMs)));
}
/** The shortest time in which `server` has just begun to respond with one of them. */
function recentRoundTripS(server) {
	const samples = recentFiles(server).map(({ requestStart, responseStart }) => (responseStart - requestStart) / 1e3);
	return samples.length === 0 ? null : Math.min(...samples);
}
/** Without those from the cache. */
function recentFiles(server) {
	return (performance.getEntriesByType?.("resource") ?? []).filter(({ name, transferSize, responseEnd }) => {
		return name.startsWith(`${server}/assets/`) && transferSize > 0 && performance.now() - responseEnd < MAX_SAMPLE_AGE_MS;
	});
}
/** Timed from the request: a response that has waited behind others, or for a whole TLS record, arrives at once. */
function rateBps(samples, roundTripMs) {
	const bytes = samples.reduce((sum, { transferSize }) => sum + transferSize, 0);
	const ms = Math.max(...samples.map(({ responseEnd }) => responseEnd)) - Math.min(...samples.map(({ requestStart }) => requestStart)) - roundTripMs;
	return bytes * 8e3 / Math.max(1, ms);
}
// src/player/reserve.ts
/** The least reserve on a link with this round trip. */
function roundTripReserveS(roundTripS) {
	return Math.min(3 / 2, Math.max(0, roundTripS - FREE_ROUND_TRIP_S) * ROUND_TRIPS);
}
var ROUND_TRIPS, FREE_ROUND_TRIP_S, STEP_S, EPISODE_MS, HOLD_MS, SHRINK_S, Reserve;
var init_reserve = __esmMin((() => {
	ROUND_TRIPS = 4;
	FREE_ROUND_TRIP_S = .02;
	STEP_S = .4;
	EPISODE_MS = 2e3;
	HOLD_MS = 3e4;
	SHRINK_S = .02;
	Reserve = class {
		roundTripS = 0;
		grownS = 0;
		stalledMs = -Infinity;
		seconds(nowMs) {
			const calmS = Math.max(0, nowMs - this.stalledMs - HOLD_MS) / 1e3;
			return Math.max(roundTripReserveS(this.roundTripS), this.grownS - calmS * SHRINK_S);
		}
		stalled(nowMs) {
			const before = this.seconds(nowMs);
			if (nowMs - this.stalledMs < EPISODE_MS) return;
			this.grownS = Math.min(3, before + Math.max(STEP_S, before / 2));
			this.stalledMs = nowMs;
		}
	};
}));
// src/player/room.ts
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
var DEFAULT_APP, RESERVED_APPS, PART, RESERVED_ENDING;
var init_room = __esmMin((() => {
	DEFAULT_APP = "live";
	RESERVED_APPS = /* @__PURE__ */ new Set([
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
	PART = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/;
	RESERVED_ENDING = /\.(m3u8|flv)$/;
}));
// src/player/padding-probe.ts
init_reserve();
init_room();
/**
* Measures a link with the padding of the pushed stream. Pure.
*
* In: the bytes that have arrived. Out: how much padding to request, and the result. Padding delays the media behind it,
* so little more is outstanding than the link has delivered of it in a round trip and {@link QUEUE_MS}. A lost packet
* delays some padding, and a full link all of it: the probe ends when none has been on time for a while, or the rate has
* stopped rising.
*/
/** Delay that a probe may add. */
var QUEUE_MS = 200;
var FIRST_BYTES = 16384;
/** The edge sends padding in messages of this size. */
var PAD_BYTES = 4096;
/** Padding is on time if it arrives within one and a half round trips and this. */
var ON_TIME_MS = 100;
/** Factor by which the outstanding padding grows while it is. */
var GROWTH = 1.5;
/** A rate has risen if it is this many times the last that has. */
var RISE = 1.1;
/** The longest probe, in windows. */
var MAX_WINDOWS = 8;
/** The same once it has found the rate that is needed. */
var ENOUGH_WINDOWS = 2;
/** Padding is requested at no more than this times the goal, which is within the edge's limit. */
var PACE = 1.2;
var PaddingProbe = class {
	goalBps;
	roundTripMs;
	beganMs;
	padBytes;
	neededBps;
	readings;
	requested = 0;
	/** When each request that is not complete yet was made, and the padding requested before it. */
	requests = [];
	/** Time from its request until the newest padding arrived. */
	tookMs = 0;
	onTimeMs;
	bestBps = 0;
	risen = {
		bps: 0,
		nowMs: 0
	};
	/**
	* `roundTripMs` may be too high. `bytes` and `padBytes` are the connection's counts so far: of everything, and of padding.
	* `neededBps` is a rate that matters more than delay. Up to it, late padding does not end a probe whose rate rises: TCP
	* with a small window looks like a full link, but speeds up. Beyond it, an early result is worth more than a higher one.
	*/
	constructor(goalBps, roundTripMs, beganMs, bytes, padBytes, neededBps = null) {
		this.goalBps = goalBps;
		this.roundTripMs = roundTripMs;
		this.beganMs = beganMs;
		this.padBytes = padBytes;
		this.neededBps = neededBps;
		this.readings = [{
			nowMs: beganMs,
			bytes,
			padBytes
		}];
		this.onTimeMs = beganMs + roundTripMs;
	}
	/** The bytes to request now, or the bits per second that the link carries. */
	step(nowMs, bytes, padBytes) {
		if (padBytes > (this.readings.at(-1)?.padBytes ?? 0)) this.arrived(nowMs, padBytes - this.padBytes);
		this.readings.push({
			nowMs,
			bytes,
			padBytes
		});
		const windowMs = Math.max(800, 4 * this.roundTripMs);
		this.bestBps = Math.max(this.bestBps, this.rateBps("bytes", windowMs));
		const elapsedMs = nowMs - this.beganMs;
		if (this.bestBps > this.risen.bps * RISE || elapsedMs < windowMs) this.risen = {
			bps: this.bestBps,
			nowMs
		};
		const steadyWindows = (nowMs - this.risen.nowMs) / windowMs;
		const isOver = nowMs - this.onTimeMs >= windowMs && (this.neededBps === null || steadyWindows >= .5) || steadyWindows >= 1.5 || elapsedMs >= (this.bestBps >= (this.neededBps ?? Infinity) ? ENOUGH_WINDOWS : MAX_WINDOWS) * windowMs;
		if (this.bestBps >= this.goalBps || isOver) return { bps: this.bestBps };
		const loopMs = this.roundTripMs + QUEUE_MS;
		const padBps = this.rateBps("padBytes", Math.max(loopMs, this.tookMs));
		const window = Math.max(FIRST_BYTES, padBps * loopMs * (this.isOnTime ? GROWTH : 1) / 8e3);
		const allowed = Math.min(window + padBytes - this.padBytes, this.goalBps * PACE * (elapsedMs + loopMs) / 8e3);
		const request = Math.max(0, Math.floor((allowed - this.requested) / (2 * PAD_BYTES)) * 2 * PAD_BYTES);
		if (request > 0) this.requests.push({
			nowMs,
			before: this.requested
		});
		this.requested += request;
		return { request };
	}
	arrived(nowMs, received) {
		while ((this.requests[1]?.before ?? Infinity) < received) this.requests.shift();
		this.tookMs = nowMs - (this.requests[0]?.nowMs ?? this.beganMs);
		this.roundTripMs = Math.min(this.roundTripMs, this.tookMs);
		if (this.isOnTime) this.onTimeMs = nowMs;
	}
	get isOnTime() {
		return this.tookMs <= 1.5 * this.roundTripMs + ON_TIME_MS;
	}
	/** Over the last `ms`, or as if the probe had run that long. */
	rateBps(of, ms) {
		const newest = this.readings.at(-1) ?? {
			nowMs: 0,
			bytes: 0,
			padBytes: 0
		};
		const from = this.readings.filter(({ nowMs }) => nowMs <= newest.nowMs - ms).at(-1) ?? this.readings[0] ?? newest;
		return (newest[of] - from[of]) * 8e3 / Math.max(ms, newest.nowMs - from.nowMs);
	}
};
// src/player/stream-buffer.ts
/** Played media that is kept: more than a GOP, since a removal takes the frames up to the next key frame too. */
var BACK_BUFFER_S$1 = 20;
/** It is removed in steps of this. */
var TRIM_S = 5;
var StreamBuffer = class {
	video;
	idle;
	fault;
	source = new MediaSource();
	url = URL.createObjectURL(this.source);
	buffer = null;
	type = "";
	queue = [];
	isEnding = false;
	isClosed = false;
	/** `idle` is called whenever all that was added is in the element. */
	constructor(video, idle, fault) {
		this.video = video;
		this.idle = idle;
		this.fault = fault;
	}
	attach() {
		this.source.addEventListener("sourceopen", () => this.pump(), { once: true });
		this.video.src = this.url;
	}
	add(media) {
		this.queue.push(...media);
		this.pump();
	}
	/** Lets the element play to the end of what it has. */
	end() {
		this.isEnding = true;
		this.pump();
	}
	close() {
		this.isClosed = true;
		this.video.removeAttribute("src");
		this.video.load();
		URL.revokeObjectURL(this.url);
	}
	pump() {
		if (this.isClosed || this.source.readyState !== "open" || this.buffer?.updating) return;
		const { buffered, currentTime } = this.video;
		try {
			if (buffered.length > 0 && buffered.start(0) < currentTime - BACK_BUFFER_S$1 - TRIM_S) return this.buffer?.remove(0, currentTime - BACK_BUFFER_S$1);
			const next = this.queue.shift();
			if (next !== void 0) return this.bufferFor(next.type).appendBuffer(next.bytes);
			this.idle();
			if (this.isEnding) this.source.endOfStream();
		} catch (error) {
			const isCodec = error instanceof DOMException && error.name === "NotSupportedError";
			this.fault({
				kind: isCodec ? "unsupported" : "decode",
				detail: String(error)
			});
		}
	}
	bufferFor(type = this.type) {
		if (this.buffer === null) {
			this.source.duration = Infinity;
			this.buffer = this.source.addSourceBuffer(type);
			this.buffer.addEventListener("updateend", () => this.pump());
		} else if (type !== this.type) this.buffer.changeType(type);
		this.type = type;
		return this.buffer;
	}
};
/** No wait is longer. */
var MAX_DELAY_MS = 8e3;
/** Wait before retry number `attempt` (0 is the first); `random` in [0, 1). */
function retryDelayMs(attempt, random) {
	if (attempt <= 0) return random * 300;
	return Math.min(MAX_DELAY_MS, 500 * 2 ** (attempt - 1)) * (.5 + random / 2);
}
// src/player/stream-socket.ts
/**
* The connection of the pushed stream (docs/reference/stream.md), for as long as one can be had.
*
* In: where to continue, and messages to send. Out: whole init segments and parts, or one fault or end. A connection that
* closes or falls silent is replaced, at the same edge or another; a silent one stays until its successor is open.
*/
init_fault();
/** Time for the first connection. A network that blocks WebSockets may do so in silence. */
var FIRST_OPEN_MS = 6e3;
/** Time for a later one, beyond three round trips. */
var OPEN_MS = 2e3;
/** Time for which a session limit may still count a connection that was lost. */
var LOST_SESSION_MS = 25e3;
/** Longest wait between attempts. */
var MAX_RETRY_MS = 2e3;
/** Time in which a full queue on the link makes room for a handshake, once the edge has stopped sending. */
var RESTART_MS = 50;
var CHECK_MS = 200;
/** No part is larger. */
var MAX_MEDIA_BYTES = 64 << 20;
/** Close codes of refusals are this plus an HTTP status. */
var CLOSE_BASE = 4e3;
var GOING_AWAY = 1001;
var StreamSocket = class {
	token;
	events;
	/** Bytes received on all connections: in all, and as padding. */
	bytes = 0;
	padBytes = 0;
	roundTripMs = 0;
	active = null;
	candidate = null;
	incoming = null;
	/** The given URL, then those at the edges that were offered. */
	urls;
	edge = 0;
	attempt = 0;
	retryAtMs = 0;
	heardMs = performance.now();
	mediaMs = null;
	abandonedMs = -Infinity;
	presentedToken = null;
	timer = setInterval(() => this.check(), CHECK_MS);
	/** `url` has no query. */
	constructor(url, token, events) {
		this.token = token;
		this.events = events;
		this.urls = [url];
	}
	open() {
		this.check();
	}
	/** Whether a part has begun to arrive and is not whole yet. */
	get isReceiving() {
		return this.incoming !== null;
	}
	/** Whether the edge has been heard lately. */
	isAlive(nowMs) {
		return this.active !== null && nowMs - this.heardMs < 2200 + 2 * this.roundTripMs;
	}
	send(message) {
		this.active?.send(JSON.stringify(message));
	}
	setToken(token) {
		this.token = token;
		if (this.active !== null) this.present();
	}
	/** Gives up the connection, and with it what the edge has already sent, for a new one. */
	restart() {
		if (this.active === null) return;
		drop(this.active);
		[this.active, this.incoming, this.abandonedMs] = [
			null,
			null,
			performance.now()
		];
		this.retryAtMs = this.abandonedMs + RESTART_MS;
		setTimeout(() => this.check(), 51);
	}
	close() {
		clearInterval(this.timer);
		for (const socket of [this.active, this.candidate?.socket]) drop(socket);
		[this.active, this.candidate, this.retryAtMs] = [
			null,
			null,
			Infinity
		];
	}
	present() {
		if (this.token !== this.presentedToken) this.send({
			t: "token",
			token: this.token
		});
		this.presentedToken = this.token;
	}
	check() {
		const nowMs = performance.now();
		if (this.isAlive(nowMs)) return;
		const limitMs = this.mediaMs === null ? FIRST_OPEN_MS : OPEN_MS + 3 * this.roundTripMs;
		if (this.candidate !== null && nowMs - this.candidate.beganMs >= limitMs) this.failed(nowMs, "no response");
		else if (this.candidate === null && nowMs >= this.retryAtMs) this.dial(nowMs);
	}
	dial(nowMs) {
		const { token } = this;
		const url = streamUrl(this.urls[this.edge % this.urls.length] ?? "", this.events.query(), token);
		const early = takeEarly(url);
		let socket;
		try {
			socket = early?.socket ?? new WebSocket(url);
		} catch (error) {
			return this.failed(nowMs, String(error));
		}
		socket.binaryType = "arraybuffer";
		this.candidate = {
			socket,
			beganMs: nowMs
		};
		const onOpen = () => {
			const wasSilent = this.mediaMs !== null && performance.now() - this.heardMs >= 2200;
			if (wasSilent) this.attempt ||= 1;
			drop(this.active);
			[this.active, this.candidate, this.incoming, this.heardMs] = [
				socket,
				null,
				null,
				performance.now()
			];
			const roundTripMs = ((early?.openedMs ?? this.heardMs) - (early?.beganMs ?? nowMs)) / (url.startsWith("wss:") ? 3 : 2);
			if (!wasSilent && nowMs - this.abandonedMs >= 2200) this.roundTripMs = roundTripMs;
			this.presentedToken = token;
			this.present();
			this.events.opened(wasSilent);
		};
		socket.onopen = onOpen;
		socket.onmessage = ({ data }) => this.receive(data);
		socket.onclose = ({ code, reason }) => socket === this.active ? this.closed(code, reason) : this.failed(performance.now(), `closed with ${code}`);
		if (early === null || early.openedMs === null) return;
		onOpen();
		for (const data of early.messages) if (socket === this.active) this.receive(data);
	}
	receive(data) {
		this.heardMs = performance.now();
		if (this.candidate !== null) {
			drop(this.candidate.socket);
			[this.candidate, this.abandonedMs] = [null, this.heardMs];
		}
		try {
			if (typeof data === "string") this.read(data);
			else this.collect(new Uint8Array(data));
		} catch (error) {
			return this.fail({
				kind: "unsupported",
				detail: `invalid message: ${String(error)}`
			});
		}
		this.events.progress();
	}
	read(text) {
		const message = JSON.parse(text);
		this.bytes += text.length;
		if (message.t === "init" || message.t === "part") this.incoming = {
			message,
			bytes: new Uint8Array(Math.min(message.bytes, MAX_MEDIA_BYTES)),
			filled: 0
		};
		else if (message.t === "hello") {
			const [first = "", current = ""] = [this.urls[0], this.urls[this.edge % this.urls.length]];
			const path = first.split("/").slice(-3).join("/");
			const offered = message.edges.map((base) => `${base.replace(/^http/, "ws").replace(/\/$/, "")}/${path}`);
			this.urls = [.../* @__PURE__ */ new Set([
				first,
				...offered,
				current
			])];
			this.edge = this.urls.indexOf(current);
		} else if (message.t === "renditions") this.events.renditions(message.all);
		else if (message.t === "pad") this.padBytes += text.length;
		else if (message.t === "token" && !message.ok) this.retry(performance.now(), false);
	}
	collect(piece) {
		const { incoming } = this;
		if (incoming === null) throw new Error("unannounced bytes");
		incoming.bytes.set(piece, incoming.filled);
		incoming.filled += piece.length;
		this.bytes += piece.length;
		if (incoming.filled < incoming.bytes.length) return;
		[this.incoming, this.attempt, this.mediaMs] = [
			null,
			0,
			this.heardMs
		];
		this.events.media(incoming.message, incoming.bytes);
	}
	closed(code, reason) {
		const [nowMs, status] = [performance.now(), code - CLOSE_BASE];
		const mayBeOwnSession = this.attempt > 0 ? nowMs - (this.mediaMs ?? -Infinity) < LOST_SESSION_MS : nowMs - this.abandonedMs < LOST_SESSION_MS;
		const hasOtherEdge = this.attempt + 1 < this.urls.length;
		if (status === 410) {
			this.close();
			this.events.ended();
		} else if (status === 403 && mayBeOwnSession) {
			this.abandonedMs = -Infinity;
			this.retry(nowMs, false);
		} else if ((status === 429 || status === 503) && (hasOtherEdge || this.mediaMs !== null)) this.failed(nowMs, reason, true);
		else if (status === 400 || status === 500) this.fail({
			kind: "unsupported",
			detail: reason
		});
		else if (status >= 400) this.fail(faultOfStatus(status, "the server refused", reason));
		else if (this.mediaMs === null) this.failed(nowMs, `closed with ${code}`);
		else this.retry(nowMs, code === GOING_AWAY);
	}
	/** An attempt has brought no media. */
	failed(nowMs, detail, wasRefused = false) {
		if (this.mediaMs === null && !wasRefused) return this.fail({
			kind: "unsupported",
			detail: `no WebSocket: ${detail}`
		});
		if (nowMs - (this.mediaMs ?? nowMs) >= 6e4) return this.fail({
			kind: "network",
			detail
		});
		const waitedMs = nowMs - (this.candidate?.beganMs ?? nowMs);
		if (this.candidate === null) drop(this.active);
		else drop(this.candidate.socket);
		this.active = this.candidate === null ? null : this.active;
		this.candidate = null;
		this.schedule(nowMs - waitedMs, true);
	}
	retry(nowMs, atNextEdge) {
		drop(this.active);
		this.active = null;
		this.schedule(nowMs, atNextEdge);
	}
	schedule(fromMs, atNextEdge) {
		this.incoming = this.active === null ? null : this.incoming;
		this.edge += Number(atNextEdge);
		this.retryAtMs = fromMs + Math.min(MAX_RETRY_MS * (.5 + Math.random() / 2), retryDelayMs(this.attempt, Math.random()));
		this.attempt += 1;
	}
	fail(fault) {
		this.close();
		this.events.fault(fault);
	}
};
function drop(socket) {
	if (!socket) return;
	socket.onopen = socket.onmessage = socket.onclose = null;
	socket.close();
}
// src/player/stream-splicer.ts
/** A part that begins further before the end of the last is of another timeline. */
var MAX_OVERLAP_MS = 15e3;
/** Times of parts are rounded. */
var ROUNDING_MS = 10;
var Splicer = class {
	appended = null;
	init = null;
	held = null;
	/** The rendition and the time from which a new connection continues. */
	get position() {
		return this.appended && {
			q: this.appended.init.rendition,
			from: this.appended.endMs
		};
	}
	takeInit({ q, type }, bytes) {
		const known = this.appended?.init;
		const isKnown = known?.rendition === q && known.bytes.length === bytes.length && known.bytes.every((byte, at) => byte === bytes[at]);
		[this.init, this.held] = [isKnown ? known : {
			rendition: q,
			type,
			bytes
		}, null];
	}
	/** Null if the buffer cannot continue with this part: the timeline has restarted, or there are other tracks. */
	takePart({ start, end }, bytes) {
		const { init, appended } = this;
		if (init === null) return null;
		if (appended !== null && (start < appended.endMs - MAX_OVERLAP_MS || tracksOf(init) !== tracksOf(appended.init))) return null;
		const isCovered = appended !== null && end <= appended.endMs + ROUNDING_MS;
		if (init !== appended?.init) this.held ??= {
			startMs: start,
			media: [init]
		};
		const { startMs, media } = this.held ?? {
			startMs: start,
			media: []
		};
		media.push({ bytes });
		if (isCovered) return {
			media: [],
			replacesFromS: null
		};
		[this.appended, this.held] = [{
			init,
			endMs: end
		}, null];
		return {
			media,
			replacesFromS: appended !== null && startMs < appended.endMs - ROUNDING_MS ? startMs / 1e3 : null
		};
	}
};
function tracksOf({ type }) {
	return `${type.split("/")[0]} ${type.split(",").length}`;
}
// src/player/stream-engine.ts
init_engine();
init_quirks();
init_renditions();
/** Behind the end of a part that has just arrived: a part, and the buffer that a decoder needs. */
var TARGET_S = .5;
/** Time over which the earliest arrival of a part is taken for the live edge. */
var EDGE_WINDOW_MS = 5e3;
/** Delay above the least from which a part has waited for the link. */
var QUEUED_MS = 250;
/** Time without a part after which the stream counts as interrupted. */
var INTERRUPTED_MS = 1e3;
/** A stream that is later than this gets its lower rendition sooner on a new connection. */
var RESTART_FROM = {
	seconds: .5,
	roundTrips: 4
};
/**
* A connection is replaced if its parts are this late, so much of that is its own doing, and it has had its chance. A proxy
* hides the backlog from the edge, and its TCP may keep a low rate for long after the link has recovered.
*/
var BACKLOG = {
	lateMs: 4e3,
	ownMs: 1e3,
	afterMs: 5e3
};
var BITRATE_WINDOW_S$1 = 4;
var StreamEngine = class {
	video;
	events;
	library = "stream";
	socket;
	buffer;
	splicer = new Splicer();
	chaser = new Chaser(() => discardedFrames(this.video));
	bitrate = new SpanMeter(BITRATE_WINDOW_S$1);
	listed = [];
	/** The rendition that was asked for last; null while the edge's choice stands. */
	asked;
	newest = null;
	/** For recent parts, their end minus their arrival. */
	leads = [];
	/** The least difference between a part's arrival and the edge's clock, on this connection. */
	leastDelayMs = Infinity;
	/** The same on any connection. */
	bestDelayMs = Infinity;
	openedMs = 0;
	replacedFromS = null;
	reserveS = 0;
	probing = null;
	over = false;
	constructor(video, { url, token, player, quality, startBps }, events) {
		this.video = video;
		this.events = events;
		this.asked = quality;
		this.buffer = new StreamBuffer(video, () => this.onAppended(), (fault) => this.fail(fault));
		this.socket = new StreamSocket(url, token, {
			query: () => ({
				...this.resumption ?? (this.asked === null && startBps !== null ? { bps: startBps } : { q: this.asked ?? "main" }),
				...player !== null && { tw_player: player }
			}),
			opened: (wasSilent) => this.onOpened(wasSilent),
			renditions: (all) => this.onRenditions(all),
			media: (message, bytes) => message.t === "init" ? this.onInit(message, bytes) : this.onPart(message, bytes),
			progress: () => this.stepProbe(performance.now()),
			ended: () => this.newest === null ? this.onEnded() : this.buffer.end(),
			fault: (fault) => this.fail(fault)
		});
	}
	attach() {
		this.video.addEventListener("ended", this.onEnded);
		this.buffer.attach();
		this.socket.open();
	}
	tick(nowMs, reserveS) {
		this.reserveS = reserveS;
		this.stepProbe(nowMs);
		crossGap(this.video);
		const { video, targetS } = this;
		const latencyS = this.edgeLatencyS(nowMs);
		if (latencyS === null || video.seeking) return;
		const aheadS = (bufferedEndS(video.buffered) ?? 0) - video.currentTime;
		follow(video, widened(this.chaser.advise(nowMs, video.currentTime, {
			latencyS,
			targetS,
			aheadS
		}), video.playbackRate, {
			latencyS,
			targetS
		}));
	}
	link(nowMs) {
		const { newest, socket } = this;
		const wasQueued = newest !== null && newest.arrivedMs - newest.part.sent - this.leastDelayMs > QUEUED_MS;
		const isBehind = socket.isReceiving || wasQueued && nowMs - newest.arrivedMs < INTERRUPTED_MS;
		return {
			bytes: socket.bytes,
			isBehind,
			roundTripMs: socket.roundTripMs,
			probe: (goalBps, neededBps) => this.probe(goalBps, neededBps)
		};
	}
	cause(nowMs) {
		const { newest, socket, video } = this;
		if (newest === null || (bufferedEndS(video.buffered) ?? 0) - video.currentTime > TARGET_S) return void 0;
		if (!socket.isAlive(nowMs) || this.link(nowMs).isBehind) return "link";
		return nowMs - newest.arrivedMs >= INTERRUPTED_MS ? "publisher" : void 0;
	}
	stalled(nowMs) {
		this.chaser.stalled(nowMs);
	}
	goLive() {
		const liveS = (bufferedEndS(this.video.buffered) ?? 0) - this.targetS;
		if (liveS > this.video.currentTime + TARGET_S) this.video.currentTime = liveS;
	}
	setQuality(quality) {
		return this.setCeiling(quality);
	}
	setCeiling(ceiling, isUrgent = false) {
		this.asked = ceiling ?? "main";
		const { socket } = this;
		if (isUrgent && this.lateS(performance.now()) > RESTART_FROM.seconds + RESTART_FROM.roundTrips * socket.roundTripMs / 1e3) socket.restart();
		else socket.send({
			t: "switch",
			q: this.asked,
			now: isUrgent
		});
		return true;
	}
	setToken(token) {
		this.socket.setToken(token);
		return true;
	}
	figures() {
		const { newest, video } = this;
		const edgeLatencyS = this.edgeLatencyS(performance.now());
		if (newest === null || edgeLatencyS === null) return NO_FIGURES;
		const rendition = this.splicer.position?.q ?? null;
		return {
			latency: latencyOf(edgeLatencyS, newest.part.date + video.currentTime * 1e3 - newest.part.start),
			edgeLatencyS,
			targetS: this.targetS,
			bitrateBps: this.bitrate.perSecond(),
			codecs: this.listed.find(({ q }) => q === rendition)?.codecs.replace(",", ", ") ?? null,
			rendition
		};
	}
	destroy() {
		this.over = true;
		this.endProbe(null);
		this.video.removeEventListener("ended", this.onEnded);
		this.socket.close();
		this.buffer.close();
		this.video.playbackRate = 1;
	}
	get targetS() {
		return TARGET_S + this.reserveS + this.chaser.extraS;
	}
	/** Where a new connection continues, unless another rendition is wanted. */
	get resumption() {
		const { asked, splicer: { position } } = this;
		return position !== null && (asked ?? position.q) === position.q ? position : null;
	}
	/** Seconds by which what has arrived is behind the live edge. */
	lateS(nowMs) {
		return Math.max(...this.leads.map(({ leadS }) => leadS)) + (nowMs - (this.newest?.part.end ?? 0)) / 1e3;
	}
	edgeLatencyS(nowMs) {
		if (this.leads.length === 0 || this.video.readyState < HTMLMediaElement.HAVE_CURRENT_DATA) return null;
		return Math.max(...this.leads.map(({ leadS }) => leadS)) + nowMs / 1e3 - this.video.currentTime;
	}
	onOpened(wasSilent) {
		[this.leastDelayMs, this.openedMs] = [Infinity, performance.now()];
		this.endProbe(null);
		this.events.roundTrip?.(this.socket.roundTripMs / 1e3);
		if (this.newest !== null && this.resumption === null) this.socket.send({
			t: "switch",
			q: this.asked,
			now: true
		});
		if (wasSilent) this.events.reconnected?.();
	}
	onRenditions(all) {
		this.listed = all;
		const read = ({ q, bps, peak_bps, codecs, height }) => {
			const missing = missingCodec(this.video, codecs);
			return {
				name: q,
				height: height ?? null,
				bitrateBps: peak_bps,
				averageBps: bps,
				...missing !== void 0 && { missingCodec: missing }
			};
		};
		this.events.offered?.(all.map(read).sort((a, b) => Number(b.name === MAIN) - Number(a.name === MAIN)));
	}
	onInit(message, bytes) {
		if (!MediaSource.isTypeSupported(message.type)) return this.fail({
			kind: "unsupported",
			detail: `no decoder for ${message.type}`
		});
		if (this.newest === null && this.asked === null) this.events.began?.(message.q === "main" ? null : message.q);
		this.splicer.takeInit(message, bytes);
	}
	onPart(part, bytes) {
		const nowMs = performance.now();
		const splice = this.splicer.takePart(part, bytes);
		if (splice === null) return this.fail({
			kind: "network",
			detail: "the stream began anew"
		});
		this.newest = {
			part,
			arrivedMs: nowMs
		};
		this.leastDelayMs = Math.min(this.leastDelayMs, nowMs - part.sent);
		this.leads = [...this.leads.filter((lead) => nowMs - lead.nowMs < EDGE_WINDOW_MS), {
			nowMs,
			leadS: (part.end - nowMs) / 1e3
		}];
		this.bitrate.add(bytes.length * 8, (part.end - part.start) / 1e3);
		if (part.cc !== void 0) this.events.captions?.(part.cc.map(([ms, pairs]) => ({
			pts: ms / 1e3,
			bytes: captionData(pairs)
		})));
		this.replacedFromS = splice.replacesFromS ?? this.replacedFromS;
		this.buffer.add(splice.media);
		this.leaveBacklog(nowMs, nowMs - part.sent);
	}
	leaveBacklog(nowMs, delayMs) {
		this.bestDelayMs = Math.min(this.bestDelayMs, delayMs);
		if (delayMs - this.bestDelayMs >= BACKLOG.lateMs && delayMs - this.leastDelayMs >= BACKLOG.ownMs && nowMs - this.openedMs >= BACKLOG.afterMs) this.socket.restart();
	}
	onAppended() {
		const { replacedFromS, video } = this;
		this.replacedFromS = null;
		if (replacedFromS !== null && replacedFromS < video.currentTime + .15) video.currentTime += .001;
		crossGap(this.video);
	}
	probe(goalBps, neededBps) {
		this.endProbe(null);
		const { bytes, padBytes, roundTripMs } = this.socket;
		return new Promise((resolve) => this.probing = {
			probe: new PaddingProbe(goalBps, roundTripMs, performance.now(), bytes, padBytes, neededBps),
			resolve
		});
	}
	stepProbe(nowMs) {
		const step = this.probing?.probe.step(nowMs, this.socket.bytes, this.socket.padBytes);
		if (step === void 0) return;
		if ("bps" in step) this.endProbe(step.bps);
		else if (step.request > 0) this.socket.send({
			t: "pad",
			bytes: step.request
		});
	}
	endProbe(bps) {
		this.socket.roundTripMs = Math.min(this.socket.roundTripMs, this.probing?.probe.roundTripMs ?? Infinity);
		this.probing?.resolve(bps);
		this.probing = null;
	}
	onEnded = () => {
		if (!this.over) this.events.ended(true);
		this.over = true;
	};
	fail(fault) {
		this.socket.close();
		if (!this.over) this.events.fault(fault);
		this.over = true;
	}
};
/** The `cc_data` with these pairs of the first field. */
function captionData(pairs) {
	return Uint8Array.from([
		64 | pairs.length,
		255,
		...pairs.flatMap((pair) => [
			252,
			pair >> 8,
			pair & 255
		])
	]);
}
/** A smaller step is no movement. */
var MIN_STEP_S = .001;
var AT_REST = {
	advanced: false,
	stillMs: 0,
	stallBegan: false
};
var StallWatch = class {
	last = null;
	stillSinceMs = 0;
	inStall = false;
	count = 0;
	finishedMs = 0;
	currentMs = 0;
	/** Whether the playhead stands still where it should move. */
	get isStill() {
		return this.last !== null && this.last.nowMs > this.stillSinceMs;
	}
	/** Stalls seen since the start. */
	get stalls() {
		return this.count;
	}
	/** Time spent in them. */
	get stalledMs() {
		return this.finishedMs + this.currentMs;
	}
	/**
	* Takes one reading. `countable` says whether standing still counts as a stall of the viewer's: before
	* the first picture it is start-up time.
	*/
	observe(nowMs, sample, countable) {
		const last = this.last;
		if (!sample.expected || last === null || nowMs - last.nowMs > 1500) {
			this.rest();
			if (sample.expected) this.last = {
				nowMs,
				timeS: sample.timeS
			};
			this.stillSinceMs = nowMs;
			return AT_REST;
		}
		this.last = {
			nowMs,
			timeS: sample.timeS
		};
		if (!sample.seeking && Math.abs(sample.timeS - last.timeS) > MIN_STEP_S) {
			this.endStall();
			this.stillSinceMs = nowMs;
			return {
				advanced: sample.timeS > last.timeS,
				stillMs: 0,
				stallBegan: false
			};
		}
		const stillMs = nowMs - this.stillSinceMs;
		const stallBegan = countable && !this.inStall && stillMs >= 300;
		if (stallBegan) {
			this.inStall = true;
			this.count += 1;
		}
		if (this.inStall) this.currentMs = stillMs;
		return {
			advanced: false,
			stillMs,
			stallBegan
		};
	}
	/** Forgets the last reading: a new engine starts at a new time. */
	rest() {
		this.endStall();
		this.last = null;
	}
	endStall() {
		this.finishedMs += this.currentMs;
		this.currentMs = 0;
		this.inStall = false;
	}
};
// src/player/supervisor.ts
/**
* Decides what the player does next: load, wait, reconnect, rest, give up.
*
* In: the clock, readings of the playhead, faults of the engine, verdicts of look-ups, the viewer's wishes.
* Out: {@link Action}s for the shell, and the {@link State} to show. Pure: no timer, element or request in
* here, so every path can be replayed in a test. It is the one owner of retries; engines only report.
*
* A playhead that stands still has two causes that look alike: the player froze, or the publisher went
* silent. Reloading cures the first and, in the second, would replay the last second for ever. So a stall is
* settled by two look-ups: if the playlist's head moved between them, the player is at fault.
*/
/** Into a stall, when the server is first asked how the room is. */
var SUSPECT_AFTER_MS = 1500;
/** Into a stall, when it is asked again and the player reloaded if it is to blame. */
var FROZEN_AFTER_MS = 3e3;
/** Between look-ups while the publisher is silent. */
var WAITING_POLL_MS = 1e3;
/** Between look-ups of a room that is offline or over: at first, after {@link PATIENT_AFTER_MS}, and unseen. */
var OFFLINE_POLL_MS = 2e3;
var PATIENT_POLL_MS = 5e3;
var HIDDEN_POLL_MS = 15e3;
/**
* Between look-ups while no rendition can be decoded. They also make the server count a viewer, which is what starts
* transcoding.
*/
var RENDITION_POLL_MS = 2e3;
/** The fault of a stall in which no look-up was answered. */
var NOT_RESPONDING = {
	kind: "network",
	detail: "the server is not responding"
};
var Supervisor = class {
	random;
	current = { name: "loading" };
	watch = new StallWatch();
	actions = [];
	attached = false;
	everPlayed = false;
	visible = true;
	enteredMs = 0;
	attachedMs = 0;
	/** The last time at which the engine knew why it received nothing. */
	excusedMs = -Infinity;
	attempt = 0;
	reconnects = 0;
	/** A look-up is under way whose answer this state waits for. */
	lookingUp = false;
	/** When the next look-up is due; null if none is. */
	lookUpAtMs = null;
	/** The playlist's head as first seen in this stall. */
	suspectHead = null;
	headMovedMs = null;
	constructor(random = Math.random) {
		this.random = random;
	}
	get state() {
		return this.current;
	}
	get stalls() {
		return this.watch.stalls;
	}
	get stalledMs() {
		return this.watch.stalledMs;
	}
	/** How often the engine was dropped because of a fault. */
	get reconnectCount() {
		return this.reconnects;
	}
	/** Starts, or starts over because the viewer asked: retry, another protocol. */
	start(nowMs) {
		this.attempt = 0;
		this.lookUpAtMs = null;
		this.detach();
		this.load(nowMs);
		return this.take();
	}
	/** A reading of the playhead; also drives everything that is due by time. */
	tick(nowMs, sample) {
		const stallable = this.current.name === "playing";
		const movement = this.watch.observe(nowMs, {
			...sample,
			expected: sample.expected && this.visible
		}, stallable);
		if (this.attached && movement.advanced) this.advanced(nowMs);
		if (this.attached && sample.cause !== void 0 && this.current.name !== "paused") {
			this.awaitEngine(nowMs, sample.cause, movement.stillMs);
			return this.take();
		}
		switch (this.current.name) {
			case "playing":
				this.judgeStall(Math.min(movement.stillMs, nowMs - this.excusedMs), nowMs);
				if (nowMs - this.enteredMs >= 1e4 && movement.advanced) this.attempt = 0;
				break;
			case "loading":
			case "reconnecting":
				if (this.attached && this.visible) this.judgeLoading(nowMs, sample);
				break;
			case "waiting":
				if (!this.lookingUp) this.lookUpAtMs ??= nowMs + WAITING_POLL_MS;
				if (this.headMovedMs !== null && nowMs - this.headMovedMs >= 3e3) this.reconnect(nowMs, {
					kind: "frozen",
					detail: "did not go on with its publisher"
				});
				break;
			case "paused": if (this.attached && nowMs - this.enteredMs >= 3e4) this.detach();
		}
		if (this.lookUpAtMs !== null && nowMs >= this.lookUpAtMs) this.lookUp();
		return this.take();
	}
	/** The engine gave up. */
	fault(nowMs, fault) {
		if (!this.attached) return [];
		if (this.current.name === "paused") {
			this.detach();
			return this.take();
		}
		switch (fault.kind) {
			case "not-found":
				this.rest(nowMs, this.everPlayed ? "ended" : "offline");
				break;
			case "busy":
				this.waitFor(nowMs, WAITING_POLL_MS);
				break;
			case "denied":
			case "codec":
			case "unsupported":
				this.fail(nowMs, fault);
				break;
			case "decode":
				if (this.attempt >= 3) this.fail(nowMs, fault);
				else this.reconnect(nowMs, fault);
				break;
			default: this.reconnect(nowMs, fault);
		}
		return this.take();
	}
	/** The engine reached the end. `certain`: by an ENDLIST; otherwise a connection closed and the server decides. */
	streamEnded(nowMs, certain) {
		if (!this.attached) return [];
		if (certain) this.rest(nowMs, "ended");
		else this.reconnect(nowMs, {
			kind: "network",
			detail: "the server closed the stream"
		});
		return this.take();
	}
	/** The answer to a look-up; one that comes after the state it was asked in is ignored. */
	verdict(nowMs, verdict) {
		if (!this.lookingUp) return [];
		this.lookingUp = false;
		switch (this.current.name) {
			case "playing":
				this.verdictOnStall(nowMs, verdict);
				break;
			case "waiting":
				this.verdictWhileWaiting(nowMs, verdict);
				break;
			case "reconnecting":
				if (!this.attached) this.verdictBeforeAttach(nowMs, verdict);
				break;
			case "offline":
			case "ended":
				this.verdictWhileResting(nowMs, verdict);
				break;
			case "failed": this.verdictWithoutDecoder(nowMs, verdict);
		}
		return this.take();
	}
	/** The look-up has no answer yet, and the next engine needs none. */
	unanswered(nowMs) {
		if (!this.lookingUp) return [];
		if (this.current.name === "playing" && this.watch.isStill) this.reconnect(nowMs, NOT_RESPONDING);
		if (this.current.name !== "reconnecting" || this.attached) return this.take();
		this.lookingUp = false;
		this.attach(nowMs);
		return this.take();
	}
	/** Replaces the engine, if there is one. A paused player gets the next when it resumes. */
	replace(nowMs) {
		if (this.attached && this.current.name !== "paused") return this.start(nowMs);
		this.detach();
		return this.hurry();
	}
	/** The viewer, or the browser, paused. */
	pause(nowMs) {
		const name = this.current.name;
		if (name === "playing" || name === "loading" || name === "waiting" || name === "reconnecting") this.enter(nowMs, { name: "paused" });
		return this.take();
	}
	/** The viewer wants to see it. */
	resume(nowMs) {
		if (this.current.name !== "paused") return [];
		if (this.attached) {
			this.enter(nowMs, { name: "loading" });
			this.attachedMs = nowMs;
			this.actions.push("go-live", "play");
		} else this.load(nowMs);
		return this.take();
	}
	/** The page came into view or left it. */
	visibility(nowMs, visible) {
		if (visible === this.visible) return [];
		this.visible = visible;
		this.watch.rest();
		if (!visible) return [];
		this.attachedMs = nowMs;
		if (this.current.name === "playing") this.actions.push("go-live");
		return this.hurry();
	}
	/** The viewer is tired of waiting, or the network came back: whatever is due later is due now. */
	hurry() {
		if (this.lookUpAtMs !== null) this.lookUp();
		return this.take();
	}
	take() {
		const actions = this.actions;
		this.actions = [];
		return actions;
	}
	enter(nowMs, state) {
		this.current = state;
		this.enteredMs = nowMs;
		this.lookingUp = false;
		this.suspectHead = null;
		this.headMovedMs = null;
		this.lookUpAtMs = null;
	}
	attach(nowMs) {
		this.attached = true;
		this.attachedMs = nowMs;
		this.lookUpAtMs = null;
		this.watch.rest();
		this.actions.push("attach");
	}
	detach() {
		if (!this.attached) return;
		this.attached = false;
		this.watch.rest();
		this.actions.push("detach");
	}
	lookUp() {
		this.lookUpAtMs = null;
		if (this.lookingUp) return;
		this.lookingUp = true;
		this.actions.push("look-up");
	}
	load(nowMs) {
		this.enter(nowMs, { name: "loading" });
		this.attach(nowMs);
	}
	advanced(nowMs) {
		this.everPlayed = true;
		const name = this.current.name;
		if (name === "loading" || name === "reconnecting" || name === "waiting") this.enter(nowMs, { name: "playing" });
	}
	/** Only shows what the engine is doing: a look-up would wait on the same link, and a reload would lose the buffer. */
	awaitEngine(nowMs, cause, stillMs) {
		[this.attachedMs, this.excusedMs, this.lookUpAtMs, this.lookingUp] = [
			nowMs,
			nowMs,
			null,
			false
		];
		const name = cause === "link" ? "reconnecting" : "waiting";
		if (stillMs < 3e3 || this.current.name === name || this.current.name === "loading" && cause === "link") return;
		this.enter(nowMs, name === "waiting" ? { name } : {
			name,
			fault: {
				kind: "network",
				detail: "nothing arrives"
			},
			attempt: this.attempt + 1
		});
	}
	judgeLoading(nowMs, { heardMs = Infinity }) {
		const mayBeDead = this.everPlayed && this.current.name === "loading" && heardMs < this.attachedMs;
		const loadingMs = nowMs - this.attachedMs;
		if (mayBeDead && loadingMs >= 3e3) this.reconnect(nowMs, NOT_RESPONDING);
		else if (loadingMs >= 12e3) this.reconnect(nowMs, {
			kind: "network",
			detail: "no video in time"
		});
	}
	judgeStall(stillMs, nowMs) {
		if (stillMs === 0) {
			this.suspectHead = null;
			this.lookUpAtMs = null;
			return;
		}
		if (stillMs >= 6e3) {
			this.reconnect(nowMs, NOT_RESPONDING);
			return;
		}
		if (stillMs >= (this.suspectHead === null ? 1500 : 3e3) && this.lookUpAtMs === null) this.lookUpAtMs = nowMs;
	}
	verdictOnStall(nowMs, verdict) {
		if (!this.watch.isStill) return;
		if (verdict.kind === "live" && this.suspectHead === null) {
			this.suspectHead = verdict.head;
			this.lookUpAtMs = nowMs + FROZEN_AFTER_MS - SUSPECT_AFTER_MS;
		} else if (verdict.kind === "live" && verdict.head === this.suspectHead) {
			const head = verdict.head;
			this.enter(nowMs, { name: "waiting" });
			this.suspectHead = head;
			this.lookUpAtMs = nowMs + WAITING_POLL_MS;
		} else if (verdict.kind === "live") this.reconnect(nowMs, {
			kind: "frozen",
			detail: "time stood still while the stream went on"
		});
		else this.elsewise(nowMs, verdict);
	}
	verdictWhileWaiting(nowMs, verdict) {
		if (verdict.kind === "busy") {
			this.lookUpAtMs = nowMs + verdict.retryAfterMs;
			return;
		}
		if (verdict.kind !== "live") {
			this.elsewise(nowMs, verdict);
			return;
		}
		if (!this.attached) {
			this.load(nowMs);
			return;
		}
		if (this.suspectHead === null) this.suspectHead = verdict.head;
		else if (verdict.head !== this.suspectHead) this.headMovedMs ??= nowMs;
		this.lookUpAtMs = nowMs + WAITING_POLL_MS;
	}
	verdictBeforeAttach(nowMs, verdict) {
		if (verdict.kind === "live") this.attach(nowMs);
		else this.elsewise(nowMs, verdict);
	}
	verdictWhileResting(nowMs, verdict) {
		switch (verdict.kind) {
			case "live":
				this.attempt = 0;
				this.load(nowMs);
				break;
			case "busy":
				this.lookUpAtMs = nowMs + Math.max(verdict.retryAfterMs, WAITING_POLL_MS);
				break;
			case "denied":
				this.elsewise(nowMs, verdict);
				break;
			case "ended":
				if (this.current.name === "offline") this.enter(nowMs, { name: "ended" });
				this.lookUpAtMs = nowMs + this.restPollMs(nowMs);
				break;
			default: this.lookUpAtMs = nowMs + this.restPollMs(nowMs);
		}
	}
	/** The shell calls `start` when a look-up has found a rendition to play. */
	verdictWithoutDecoder(nowMs, verdict) {
		if (verdict.kind === "ended" || verdict.kind === "absent" || verdict.kind === "denied") {
			this.elsewise(nowMs, verdict);
			return;
		}
		const pollMs = this.visible ? RENDITION_POLL_MS : HIDDEN_POLL_MS;
		this.lookUpAtMs = nowMs + Math.max(pollMs, verdict.kind === "busy" ? verdict.retryAfterMs : 0);
	}
	/** What every verdict but "live" means, wherever it comes. */
	elsewise(nowMs, verdict) {
		switch (verdict.kind) {
			case "ended":
				this.rest(nowMs, "ended");
				break;
			case "absent":
				this.rest(nowMs, this.everPlayed ? "ended" : "offline");
				break;
			case "busy":
				this.waitFor(nowMs, verdict.retryAfterMs);
				break;
			case "denied":
				this.fail(nowMs, verdict.fault);
				break;
			case "unreachable": this.reconnect(nowMs, {
				kind: "network",
				detail: verdict.detail
			});
		}
	}
	reconnect(nowMs, fault) {
		this.detach();
		this.enter(nowMs, {
			name: "reconnecting",
			fault,
			attempt: this.attempt + 1
		});
		this.lookUpAtMs = nowMs + retryDelayMs(this.attempt, this.random());
		this.attempt += 1;
		this.reconnects += 1;
	}
	waitFor(nowMs, pollMs) {
		this.detach();
		this.enter(nowMs, { name: "waiting" });
		this.lookUpAtMs = nowMs + pollMs;
	}
	rest(nowMs, name) {
		this.detach();
		this.enter(nowMs, { name });
		this.lookUpAtMs = nowMs + this.restPollMs(nowMs);
	}
	fail(nowMs, fault) {
		this.detach();
		this.enter(nowMs, {
			name: "failed",
			fault
		});
		if (fault.codec !== void 0) this.lookUpAtMs = nowMs;
	}
	restPollMs(nowMs) {
		if (!this.visible) return HIDDEN_POLL_MS;
		return (nowMs - this.enteredMs < 6e4 ? OFFLINE_POLL_MS : PATIENT_POLL_MS) * (.9 + this.random() * .2);
	}
};
// src/rtc/ice-servers.ts
/** The STUN and TURN servers in the `Link` headers of a WHIP or WHEP response (RFC 9725, 4.6). */
var LINK = /<([^>]*)>((?:\s*;\s*[\w-]+\s*=\s*(?:"(?:[^"\\]|\\.)*"|[^\s;,]*))*)/g;
var PARAMETER = /([\w-]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s;,]*))/g;
function iceServersOf(header) {
	return [...(header ?? "").matchAll(LINK)].flatMap(([, urls = "", rest = ""]) => {
		const values = new Map([...rest.matchAll(PARAMETER)].map(([, name, quoted, plain]) => [name, quoted?.replace(/\\(.)/g, "$1") ?? plain]));
		const [username, credential] = [values.get("username"), values.get("credential")];
		if (values.get("rel") !== "ice-server") return [];
		return [username === void 0 || credential === void 0 ? { urls } : {
			urls,
			username,
			credential
		}];
	});
}
// src/rtc/session.ts
init_problem();
/** The server holds a request for up to 12 s while a room starts or a webhook decides. */
var REQUEST_TIMEOUT_MS = 15e3;
/** The server refused a request, or did not respond: then `status` is 0. */
var Refusal = class extends Error {
	status;
	detail;
	constructor(status, detail) {
		super(detail ?? (status === 0 ? "no response" : `HTTP ${status}`));
		this.status = status;
		this.detail = detail;
	}
};
var Session = class {
	peer = new RTCPeerConnection({ bundlePolicy: "max-bundle" });
	url = null;
	isClosed = false;
	/** The server's name for the session, once it is open. */
	get id() {
		return this.url?.pathname.split("/").pop() ?? null;
	}
	/** Offers the transceivers of `peer`. `lost` is called when the server closes the session or ICE fails. */
	async open(endpoint, lost) {
		const { peer } = this;
		const sdp = withStereo((await peer.createOffer()).sdp ?? "");
		const response = await request(endpoint, {
			method: "POST",
			headers: { "content-type": "application/sdp" },
			body: sdp
		});
		const location = response.headers.get("location");
		this.url = location === null ? null : new URL(location, response.url);
		if (this.isClosed) return this.close();
		const iceServers = iceServersOf(response.headers.get("link"));
		if (iceServers.length > 0) peer.setConfiguration({
			...peer.getConfiguration(),
			iceServers
		});
		await peer.setLocalDescription({
			type: "offer",
			sdp
		});
		await peer.setRemoteDescription({
			type: "answer",
			sdp: await response.text()
		});
		const transport = peer.getReceivers()[0]?.transport;
		const check = () => {
			if (!this.isClosed && (peer.connectionState === "failed" || transport?.state === "closed")) lost();
		};
		peer.addEventListener("connectionstatechange", check);
		transport?.addEventListener("statechange", check);
	}
	/** Continues the session from another network, such as mobile data after Wi-Fi. */
	async restartIce() {
		const { peer, url } = this;
		const answer = peer.remoteDescription?.sdp;
		if (url === null || answer === void 0) return;
		const offer = {
			type: "offer",
			sdp: withStereo((await peer.createOffer({ iceRestart: true })).sdp ?? "")
		};
		const body = `${attribute(offer.sdp, "ice-ufrag")}\r\n${attribute(offer.sdp, "ice-pwd")}\r\n`;
		const fragment = await (await request(url.href, {
			method: "PATCH",
			headers: {
				"content-type": "application/trickle-ice-sdpfrag",
				"if-match": "\"*\""
			},
			body
		})).text();
		await peer.setLocalDescription(offer);
		const sdp = answer.replace(/^a=(ice-ufrag|ice-pwd):.*/gm, (_, name) => attribute(fragment, name));
		await peer.setRemoteDescription({
			type: "answer",
			sdp
		});
	}
	/** Ends the session. May be called at any time, also repeatedly. */
	close() {
		this.isClosed = true;
		if (this.url !== null) fetch(this.url, {
			method: "DELETE",
			keepalive: true
		}).catch(() => void 0);
		this.url = null;
		this.peer.close();
	}
};
/** Chromium mixes Opus down to mono unless its own description asks for stereo. */
function withStereo(sdp) {
	const type = /^a=rtpmap:(\d+) opus\//im.exec(sdp)?.[1];
	return sdp.replace(new RegExp(`^a=fmtp:${type} (?!.*stereo=1)`, "m"), "$&stereo=1;");
}
function attribute(sdp, name) {
	return new RegExp(`^a=${name}:.*`, "m").exec(sdp)?.[0] ?? "";
}
async function request(url, init) {
	const abort = new AbortController();
	const timer = setTimeout(() => abort.abort(), REQUEST_TIMEOUT_MS);
	const response = await fetch(url, {
		...init,
		signal: abort.signal
	}).catch(() => null);
	clearTimeout(timer);
	if (response === null) throw new Refusal(0, void 0);
	if (!response.ok) throw new Refusal(response.status, await readDetail(response));
	return response;
}
// src/player/webrtc-reception.ts
init_meter();
var WINDOW_MS = 2e3;
/** Time without a frame, while media arrives in vain or not at all, after which the picture is frozen. */
var FROZEN_MS = 500;
/** Time without a frame beside audio from which the edge has stopped the video: a still slide has one every 2 s. */
var STOPPED_MS = 3e3;
var Reception = class {
	lastPacketMs = -Infinity;
	/** The same for any packet: the server sends reports every 300 ms while the room has no media. */
	lastContactMs = -Infinity;
	/** Whether the picture stands although it should move. A media element's time runs on meanwhile. */
	isFrozen = false;
	/** Whether the edge has stopped the video for lack of bandwidth. */
	isSoundOnly = false;
	/** Whether the media comes over TCP from a TURN server, which drops what a stalled connection cannot take. */
	isRelayedOverTcp = false;
	/** Recent time in the jitter buffer. */
	bufferS = null;
	codecs = null;
	bytes = new CounterMeter(WINDOW_MS);
	tracks = /* @__PURE__ */ new Map();
	firstVideoMs = null;
	lastFrameMs = 0;
	/** The first video after the last frame. */
	awaitedMs = null;
	contactBytes = 0;
	get bitrateBps() {
		const bytes = this.bytes.perSecond();
		return bytes === null ? null : bytes * 8;
	}
	/** Whether there is a picture, or audio and no video. */
	get isPlayable() {
		return this.has("video") ? this.hasFrame : this.has("audio");
	}
	has(kind) {
		return this.tracks.has(kind);
	}
	/** Time for which video has arrived without a first frame. */
	undecodedMs(nowMs) {
		return this.firstVideoMs === null || this.hasFrame ? 0 : nowMs - this.firstVideoMs;
	}
	read(report, nowMs) {
		const entries = /* @__PURE__ */ new Map();
		report.forEach((entry) => entries.set(entry.id, entry));
		const tracks = [...entries.values()].filter(({ type, packetsReceived = 0 }) => type === "inbound-rtp" && packetsReceived > 0);
		for (const track of tracks) {
			const before = this.tracks.get(track.kind);
			this.tracks.set(track.kind, track);
			if (track.packetsReceived !== before?.packetsReceived) this.lastPacketMs = nowMs;
			if (track.kind === "video") this.readVideo(track, before, nowMs);
			const emitted = (track.jitterBufferEmittedCount ?? 0) - (before?.jitterBufferEmittedCount ?? 0);
			const delayS = (track.jitterBufferDelay ?? 0) - (before?.jitterBufferDelay ?? 0);
			if (emitted > 0 && (track.kind === "video" || !this.has("video"))) this.bufferS = delayS / emitted;
		}
		const contactBytes = [...entries.values()].filter(({ type }) => type === "candidate-pair").reduce((sum, { bytesReceived = 0 }) => sum + bytesReceived, 0);
		this.lastContactMs = contactBytes === this.contactBytes ? Math.max(this.lastContactMs, this.lastPacketMs) : nowMs;
		this.contactBytes = contactBytes;
		const pairId = [...entries.values()].find(({ type }) => type === "transport")?.selectedCandidatePairId ?? "";
		this.isRelayedOverTcp = (entries.get(entries.get(pairId)?.localCandidateId ?? "")?.relayProtocol ?? "udp") !== "udp";
		if (this.hasFrame) this.judge(nowMs);
		this.bytes.read(nowMs, tracks.reduce((sum, { bytesReceived = 0 }) => sum + bytesReceived, 0));
		this.codecs = tracks.flatMap(({ codecId = "" }) => entries.get(codecId)?.mimeType?.split("/")[1] ?? []).join(", ") || null;
	}
	readVideo(track, before, nowMs) {
		this.firstVideoMs ??= nowMs;
		if (track.packetsReceived !== before?.packetsReceived) this.awaitedMs ??= nowMs;
		if (track.framesDecoded !== before?.framesDecoded) [this.lastFrameMs, this.awaitedMs] = [nowMs, null];
	}
	judge(nowMs) {
		const stillMs = nowMs - this.lastFrameMs;
		const isSilent = this.has("audio") && nowMs - this.lastPacketMs >= FROZEN_MS / 2;
		const isUndecoded = this.awaitedMs !== null && nowMs - this.awaitedMs >= FROZEN_MS / 2;
		this.isSoundOnly = this.has("audio") && !isSilent && stillMs >= 3750;
		this.isFrozen = !this.isSoundOnly && stillMs >= FROZEN_MS && (isSilent || isUndecoded || stillMs >= STOPPED_MS);
	}
	get hasFrame() {
		return (this.tracks.get("video")?.framesDecoded ?? 0) > 0;
	}
};
// src/player/webrtc-engine.ts
/**
* Playback over WebRTC (WHEP).
*
* The fault `unsupported` means that WebRTC cannot work here, with this stream, network or browser. The player then
* falls back to LL-HLS.
*/
init_engine();
init_fault();
init_renditions();
var POLL_MS = 250;
/** Time for ICE and DTLS. Where UDP is blocked, TCP connects within it. */
var CONNECT_LIMIT_MS = 4e3;
/** Time for which video may arrive without a decoded frame. */
var DECODE_LIMIT_MS = 5e3;
/** Longer than a failover, during which the session stays open. */
var SILENCE_LIMIT_MS = 1e4;
/** Time without any packet after which this device may have another address, and the pause between ICE restarts. */
var LOST_PATH_MS = 700;
var RESTART_PAUSE_MS = 3e3;
var WebRtcEngine = class {
	video;
	url;
	isAudioOnly;
	events;
	library = "webrtc";
	stream = new MediaStream();
	current = null;
	/** The session with a newer token. It takes over once it has media. */
	successor = null;
	timer;
	constructor(video, url, isAudioOnly, events) {
		this.video = video;
		this.url = url;
		this.isAudioOnly = isAudioOnly;
		this.events = events;
	}
	attach() {
		this.current = this.open(this.url);
		this.timer = setInterval(() => void this.poll(), POLL_MS);
	}
	get isFrozen() {
		return this.current?.reception.isFrozen ?? false;
	}
	/** A session that receives nothing is ended by `check`, later than a failover takes. */
	cause(nowMs) {
		const { lastPacketMs = -Infinity, lastContactMs = -Infinity } = this.current?.reception ?? {};
		if (!this.isFrozen || nowMs - lastPacketMs < 500) return void 0;
		return nowMs - lastContactMs < LOST_PATH_MS ? "publisher" : "link";
	}
	tick() {}
	stalled() {}
	goLive() {}
	setQuality() {
		return false;
	}
	setCeiling() {
		return false;
	}
	setToken(token) {
		this.successor?.session.close();
		this.successor = this.open(withToken(this.url, token));
		return true;
	}
	figures() {
		const { bufferS = null, bitrateBps = null, codecs = null, isSoundOnly = false } = this.current?.reception ?? {};
		const rendition = isSoundOnly ? AUDIO : null;
		return {
			...NO_FIGURES,
			rendition,
			latency: bufferS === null ? null : {
				seconds: bufferS,
				basis: "buffer"
			},
			edgeLatencyS: bufferS,
			bitrateBps,
			codecs
		};
	}
	destroy() {
		clearInterval(this.timer);
		for (const source of [this.current, this.successor]) source?.session.close();
		this.current = this.successor = null;
		this.video.srcObject = null;
	}
	open(url) {
		const source = {
			session: new Session(),
			reception: new Reception(),
			answeredMs: null,
			restartedMs: -Infinity
		};
		for (const kind of this.isAudioOnly ? ["audio"] : ["video", "audio"]) {
			const { track } = source.session.peer.addTransceiver(kind, { direction: "recvonly" }).receiver;
			track.addEventListener("unmute", () => void this.poll());
		}
		source.session.open(url, () => this.fail(source, null)).then(() => source.answeredMs = performance.now(), (error) => this.fail(source, faultOf$1(error)));
		return source;
	}
	async poll() {
		for (const source of [this.current, this.successor]) {
			if (source === null || source.answeredMs === null) continue;
			const report = await source.session.peer.getStats().catch(() => null);
			const nowMs = performance.now();
			if (report !== null) source.reception.read(report, nowMs);
			if (source === this.successor && source.reception.isPlayable) this.promote();
			this.check(source, nowMs - source.answeredMs, nowMs);
		}
		this.showTracks();
	}
	check(source, ageMs, nowMs) {
		const { session, reception } = source;
		const { connectionState } = session.peer;
		if ((connectionState === "new" || connectionState === "connecting") && ageMs > CONNECT_LIMIT_MS) this.fail(source, {
			kind: "unsupported",
			detail: "the server's WebRTC port cannot be reached"
		});
		else if (reception.undecodedMs(nowMs) > DECODE_LIMIT_MS) this.fail(source, {
			kind: "unsupported",
			detail: "video arrives, but no frame can be decoded"
		});
		else if (reception.isSoundOnly && reception.isRelayedOverTcp) this.fail(source, {
			kind: "unsupported",
			detail: "the TURN server does not carry the video"
		});
		else if (Math.min(ageMs, nowMs - reception.lastPacketMs) > SILENCE_LIMIT_MS) this.fail(source, null);
		else if (reception.isPlayable && nowMs - reception.lastContactMs > LOST_PATH_MS && nowMs - source.restartedMs > RESTART_PAUSE_MS) {
			source.restartedMs = nowMs;
			session.restartIce().catch((error) => error instanceof Refusal && error.status !== 0 && this.fail(source, null));
		}
	}
	/** An element waits for the first frame of every video track, so it gets only the tracks that have media. */
	showTracks() {
		const { current, stream } = this;
		const tracks = current?.session.peer.getReceivers().map(({ track }) => track).filter(({ kind }) => current.reception.has(kind)) ?? [];
		for (const track of tracks) stream.addTrack(track);
		for (const track of stream.getTracks()) if (!tracks.includes(track)) stream.removeTrack(track);
		if (tracks.length > 0) this.video.srcObject ??= stream;
	}
	promote() {
		const previous = this.current;
		[this.current, this.successor] = [this.successor, null];
		this.showTracks();
		previous?.session.close();
	}
	/** Without a fault, the session has ended, and the server is asked why. */
	fail(source, fault) {
		if (source === this.successor) {
			source.session.close();
			this.successor = null;
		} else if (source !== this.current) return;
		else if (this.successor !== null) this.promote();
		else if (fault === null) this.events.ended(false);
		else this.events.fault(fault);
	}
};
function faultOf$1(error) {
	if (!(error instanceof Refusal)) return {
		kind: "unsupported",
		detail: String(error)
	};
	const { status, detail, message } = error;
	if (status === 409) return {
		kind: "not-found",
		detail: message
	};
	const fault = faultOfStatus(status, `HTTP ${status}`, detail);
	return fault.kind === "not-found" || fault.kind === "server" && status < 500 ? {
		kind: "unsupported",
		detail: message
	} : fault;
}
// src/player/hls-access.ts
/** A refusal with its reason, which the loader that uses `fetch` has left unread. */
async function explained(refusal, { networkDetails: failed }) {
	return failed instanceof Response ? faultOfStatus(failed.status, refusal.detail, await readDetail(failed)) : refusal;
}
var HlsAccess;
var init_hls_access = __esmMin((() => {
	init_problem();
	init_fault();
	init_pool();
	init_room();
	HlsAccess = class {
		/** Replaces the token of the URLs; null while theirs is the newest. */
		token = null;
		/** The setting of hls.js with this name. */
		xhrSetup = (xhr, url) => xhr.open("GET", withToken(url, this.token), true);
		/** The same for its loader that uses `fetch`. */
		fetchSetup = ({ url }, init) => new Request(withToken(url, this.token), {
			...init,
			credentials: currentPool()
		});
		/** Whether the failed request had a token that has been replaced since. */
		isStale({ networkDetails: failed }) {
			const url = failed instanceof XMLHttpRequest ? failed.responseURL : failed instanceof Response ? failed.url : null;
			return url !== null && withToken(url, this.token) !== url;
		}
		/** The refusal of the current token by an edge; null for any other error, such as a CDN's 403 for a missing file. */
		refusalOf(error) {
			const failed = error.networkDetails;
			if (!(failed instanceof Response || failed instanceof XMLHttpRequest) || this.isStale(error)) return null;
			const [type, body] = failed instanceof Response ? [failed.headers.get("content-type"), ""] : [failed.getResponseHeader("content-type"), failed.response];
			const reason = detailOf(body instanceof ArrayBuffer ? new TextDecoder().decode(body) : String(body));
			const fault = faultOfStatus(failed.status, `${error.details} (HTTP ${failed.status})`, reason);
			return isProblem(type) && fault.kind === "denied" ? fault : null;
		}
	};
}));
// src/player/loaded-parts.ts
/**
* Marks the parts of a playlist that are not needed. `completed` is the last part of the newest segment that was loaded
* to its end, of any rendition.
*
* Of parts that hls.js loads in a row, some do not count as loaded. It then waits at the end of their segment until the
* playlist drops its parts, two segments later.
*
* After a change of rendition, it looks up the end of the buffer without tolerance. If audio ends a moment before its
* segment, it loads that segment again, over the playhead.
*/
function markLoaded({ partList }, completed) {
	let later;
	for (const part of [...partList ?? []].reverse()) if (part.loaded) later = part;
	else if (part.fragment === later?.fragment) part.elementaryStreams = later.elementaryStreams;
	else if (completed !== null && part.fragment.sn <= completed.fragment.sn) part.elementaryStreams = completed.elementaryStreams;
}
var init_loaded_parts = __esmMin((() => {}));
// src/player/prefetch.ts
async function readAll(body, onProgress) {
	const [reader, pieces] = [body.getReader(), []];
	for (let read = await reader.read(); !read.done; read = await reader.read()) {
		pieces.push(read.value);
		onProgress(read.value.length);
	}
	const all = new Uint8Array(pieces.reduce((sum, { length }) => sum + length, 0));
	let offset = 0;
	for (const piece of pieces) {
		all.set(piece, offset);
		offset += piece.length;
	}
	return all.buffer;
}
var FAR, MAX_REQUESTS, MAX_SILENCE_MS, Prefetcher;
var init_prefetch = __esmMin((() => {
	init_pool();
	FAR = {
		any: .7,
		several: .2
	};
	MAX_REQUESTS = 4;
	MAX_SILENCE_MS = 1e4;
	Prefetcher = class {
		authorized;
		onCut;
		/** When bytes last arrived. */
		heardMs = -Infinity;
		bytes = 0;
		/** Parts that have been requested, with their bytes until hls.js takes them. */
		known = /* @__PURE__ */ new Map();
		/** Listed parts that wait for a free request. */
		wanted = [];
		requests = /* @__PURE__ */ new Set();
		/** The last two, so that one lost packet starts nothing. */
		roundTripsMs = [0, 0];
		/** `authorized` gives a URL the newest token; `onCut` is told of a request that has lost its connection. */
		constructor(authorized, onCut = () => void 0) {
			this.authorized = authorized;
			this.onCut = onCut;
		}
		get transfer() {
			return {
				bytes: this.bytes,
				isBehind: this.requests.size > 0
			};
		}
		/** hls.js wants `url`. */
		take(url) {
			const download = this.known.get(url) ?? this.begin(url);
			this.wanted = this.wanted.filter((wanted) => wanted !== url);
			this.remember(url, null);
			return download;
		}
		/** Takes the round trip of the first playlists, so that the first parts are prefetched too. */
		began(roundTripMs) {
			this.roundTripsMs = [roundTripMs, roundTripMs];
		}
		/** A playlist lists these parts beyond the buffer. */
		listed(urls, partMs) {
			const isFar = Math.min(...this.roundTripsMs) >= partMs * (urls.length > 1 ? FAR.several : FAR.any);
			this.wanted = isFar ? urls.filter((url) => !this.known.has(url)) : [];
			this.loadWanted();
		}
		destroy() {
			this.wanted = [];
			for (const abort of this.requests) abort.abort();
		}
		loadWanted() {
			for (const url of this.wanted.splice(0, MAX_REQUESTS - this.requests.size)) this.remember(url, this.begin(url));
		}
		remember(url, download) {
			this.known.set(url, download);
			for (const oldest of [...this.known.keys()].slice(0, -32)) this.known.delete(oldest);
		}
		begin(url) {
			const abort = new AbortController();
			return {
				data: this.load(url, abort),
				cancel: () => abort.abort()
			};
		}
		async load(url, abort) {
			const limitSilence = () => setTimeout(() => abort.abort(), MAX_SILENCE_MS);
			let silence = limitSilence();
			this.requests.add(abort);
			try {
				const beganMs = performance.now();
				const { ok, body } = await request$1(this.authorized(url), { signal: abort.signal });
				this.roundTripsMs = [this.roundTripsMs[1], performance.now() - beganMs];
				if (!ok || body === null) return null;
				return await readAll(body, (bytes) => {
					this.bytes += bytes;
					this.heardMs = performance.now();
					clearTimeout(silence);
					silence = limitSilence();
				});
			} catch {
				if (!abort.signal.aborted) this.onCut();
				return null;
			} finally {
				clearTimeout(silence);
				this.requests.delete(abort);
				this.loadWanted();
			}
		}
	};
}));
// src/player/prefetch-loader.ts
/** `Base` loads what the prefetcher has failed to. */
function prefetchLoader(Base, prefetcher) {
	return class extends Base {
		/** Set while it waits for the prefetcher. */
		reportAbort = null;
		download = null;
		load(context, config, callbacks) {
			const [{ url }, { stats }, start] = [
				context,
				this,
				performance.now()
			];
			this.download = prefetcher.take(url);
			this.reportAbort = () => callbacks.onAbort?.(Object.assign(stats, { aborted: true }), context, null);
			this.download.data.then((data) => {
				if (this.reportAbort === null) return;
				this.reportAbort = null;
				if (data === null) return super.load(context, config, callbacks);
				const end = performance.now();
				Object.assign(stats, {
					loaded: data.byteLength,
					total: data.byteLength,
					loading: {
						start,
						first: end,
						end
					}
				});
				callbacks.onSuccess({
					url,
					data,
					code: 200
				}, stats, context, null);
			});
		}
		abort() {
			const { reportAbort } = this;
			this.reportAbort = null;
			this.download?.cancel();
			if (reportAbort === null) super.abort();
			else reportAbort();
		}
		destroy() {
			this.reportAbort = null;
			this.download?.cancel();
			super.destroy();
		}
	};
}
var init_prefetch_loader = __esmMin((() => {}));
// src/player/hls-engine.ts
/**
* LL-HLS and classic HLS by hls.js.
*
* In: a multivariant playlist URL and a video element. Out: pictures, figures, one fault or end. hls.js
* loads and buffers; the distance to the live edge is ours (`chaser.ts`), because its own catch-up needs a
* second in the buffer and so holds LL-HLS a second behind. Where MediaSource is missing it uses
* ManagedMediaSource (iOS 17.1 and later).
*/
var hls_engine_exports = /* @__PURE__ */ __exportAll({ HlsEngine: () => HlsEngine });
function config(lowLatency, errorRetry) {
	return {
		lowLatencyMode: lowLatency,
		enableWorker: false,
		backBufferLength: BACK_BUFFER_S,
		maxBufferLength: AHEAD_BUFFER_S,
		maxLiveSyncPlaybackRate: 1,
		liveSyncOnStallIncrease: 0,
		manifestLoadPolicy: { default: {
			maxTimeToFirstByteMs: Infinity,
			maxLoadTimeMs: 2e4,
			timeoutRetry: null,
			errorRetry: null
		} },
		playlistLoadPolicy: { default: {
			maxTimeToFirstByteMs: PLAYLIST_FIRST_BYTE_MS,
			maxLoadTimeMs: 4e4,
			timeoutRetry: TIMEOUT_RETRY,
			errorRetry
		} },
		fragLoadPolicy: { default: {
			maxTimeToFirstByteMs: SEGMENT_FIRST_BYTE_MS,
			maxLoadTimeMs: 6e4,
			timeoutRetry: TIMEOUT_RETRY,
			errorRetry
		} }
	};
}
function faultOf(data, hadOldToken) {
	const status = data.response?.code;
	const detail = `${data.details}${status ? ` (HTTP ${status})` : ""}: ${data.error.message}`;
	if (CODEC_ERRORS.has(data.details)) return {
		kind: "codec",
		detail
	};
	if (data.type === ErrorTypes.MEDIA_ERROR || data.type === ErrorTypes.MUX_ERROR) return {
		kind: "decode",
		detail
	};
	if (PLAYLIST_ERRORS.has(data.details) && !hadOldToken) return faultOfStatus(status ?? 0, detail);
	return {
		kind: "network",
		detail
	};
}
var BITRATE_WINDOW_S, BACK_BUFFER_S, CLASSIC_SKIP_FROM_S, AHEAD_BUFFER_S, MAX_ROUND_TRIP_PARTS, SEGMENTS_FROM_RESERVE_S, REQUEST_RESERVE, RESTART_BELOW_S, LAST_PART_S, requestRetry, TIMEOUT_RETRY, PLAYLIST_FIRST_BYTE_MS, SEGMENT_FIRST_BYTE_MS, CODEC_ERRORS, PLAYLIST_ERRORS, HlsEngine;
var init_hls_engine = __esmMin((() => {
	init_chaser();
	init_engine();
	init_fault();
	init_hls_access();
	init_loaded_parts();
	init_meter();
	init_playhead();
	init_pool();
	init_prefetch();
	init_prefetch_loader();
	init_quirks();
	init_renditions();
	init_room();
	BITRATE_WINDOW_S = 4;
	BACK_BUFFER_S = 10;
	CLASSIC_SKIP_FROM_S = .5;
	AHEAD_BUFFER_S = 30;
	MAX_ROUND_TRIP_PARTS = 1.25;
	SEGMENTS_FROM_RESERVE_S = 2;
	REQUEST_RESERVE = 2.5;
	RESTART_BELOW_S = .5;
	LAST_PART_S = .5;
	requestRetry = (hasOtherEdge, onCut) => ({
		maxNumRetry: 4,
		retryDelayMs: 250,
		maxRetryDelayMs: 2e3,
		shouldRetry: (config, count, _isTimeout, response, retry) => {
			const isCut = (response?.code ?? 0) === 0;
			if (isCut) onCut();
			return retry || count < (config?.maxNumRetry ?? 0) && isCut && !hasOtherEdge();
		}
	});
	TIMEOUT_RETRY = {
		maxNumRetry: 1,
		retryDelayMs: 0,
		maxRetryDelayMs: 0
	};
	PLAYLIST_FIRST_BYTE_MS = 32e3;
	SEGMENT_FIRST_BYTE_MS = 1e4;
	CODEC_ERRORS = /* @__PURE__ */ new Set([
		ErrorDetails.MANIFEST_INCOMPATIBLE_CODECS_ERROR,
		ErrorDetails.BUFFER_ADD_CODEC_ERROR,
		ErrorDetails.BUFFER_INCOMPATIBLE_CODECS_ERROR
	]);
	PLAYLIST_ERRORS = /* @__PURE__ */ new Set([ErrorDetails.MANIFEST_LOAD_ERROR, ErrorDetails.LEVEL_LOAD_ERROR]);
	HlsEngine = class {
		video;
		url;
		events;
		library = "hls.js";
		hls;
		chaser = new Chaser(() => discardedFrames(this.video));
		prefetcher = new Prefetcher((url) => withToken(url, this.access.token), () => this.wasCut = true);
		bitrate = new SpanMeter(BITRATE_WINDOW_S);
		startSkip = new StartSkip();
		access = new HlsAccess();
		playlistMs = -Infinity;
		roundTripMs = Infinity;
		reserveS = 0;
		/** The level to load from the next segment on. */
		nextLevel = null;
		/** The last part of the newest segment that was loaded to its end. */
		completed = null;
		/** Where hls.js has begun to load parts. */
		firstPartS = null;
		/** A request has lost its connection since the last media arrived. */
		wasCut = false;
		over = false;
		constructor(video, url, lowLatency, { quality, ceiling, isFresh, startBps, maxRoundTripS }, events) {
			this.video = video;
			this.url = url;
			this.events = events;
			const retry = requestRetry(() => this.hls.pathways.length > 1, () => this.wasCut = true);
			const { xhrSetup, fetchSetup } = this.access;
			const loader = currentPool() === "omit" && FetchLoader !== void 0 ? FetchLoader : Hls.DefaultConfig.loader;
			this.hls = new Hls({
				...config(lowLatency, retry),
				xhrSetup,
				fetchSetup,
				loader,
				fLoader: prefetchLoader(loader, this.prefetcher)
			});
			this.hls.on(Events.ERROR, (_event, data) => this.onError(data));
			for (const event of [Events.MANIFEST_LOADED, Events.LEVEL_LOADED]) this.hls.on(event, () => this.playlistMs = performance.now());
			let hasVideo = false;
			this.hls.on(Events.MANIFEST_LOADED, (_event, { levels }) => hasVideo = levels.some(({ height }) => height));
			this.hls.on(Events.MANIFEST_PARSED, (_event, { levels, stats }) => {
				this.roundTripMs = Math.min(maxRoundTripS * 1e3, stats.loading.first - stats.loading.start);
				if (hasVideo && !levels.some(({ height }) => height)) {
					this.fail({
						kind: "codec",
						detail: "no video variant can be decoded"
					});
					return;
				}
				this.hls.startLevel = Math.max(0, this.levelOf(MAIN));
				const choosesFirst = quality === null && ceiling === null && isFresh;
				const first = choosesFirst ? firstCeiling(this.ladder, startBps ?? assumedBps(this.roundTripMs)) : ceiling;
				if (choosesFirst) events.began?.(first);
				if (quality === null) this.setCeiling(first);
				else this.setQuality(quality);
			});
			this.hls.on(Events.STEERING_MANIFEST_LOADED, (_event, data) => this.onSteering(data.steeringManifest));
			this.hls.on(Events.FRAG_PARSING_USERDATA, (_event, { samples }) => events.captions?.(samples));
			this.hls.on(Events.LEVEL_UPDATED, (_event, { details, level }) => {
				markLoaded(details, this.completed);
				if (level === this.hls.loadLevel) this.prefetch(details);
			});
			this.hls.on(Events.FRAG_LOADING, (_event, { part }) => {
				if (part === void 0 || this.firstPartS !== null) return;
				this.firstPartS = part.start;
				this.prefetcher.began(this.roundTripMs);
				if (this.hls.latestLevelDetails !== null) this.prefetch(this.hls.latestLevelDetails);
			});
			this.hls.on(Events.FRAG_LOADED, (_event, data) => {
				const { duration } = data.part ?? data.frag;
				this.bitrate.add(data.payload.byteLength * 8, duration);
				if (this.endsSegment(data.part)) {
					this.completed = data.part;
					if (this.nextLevel !== null) this.loadLevel(this.nextLevel);
				}
				if (this.wasCut) events.reconnected?.();
				this.wasCut = false;
			});
			this.hls.once(Events.LEVEL_LOADED, (_event, { stats, details }) => {
				this.roundTripMs = Math.min(this.roundTripMs, stats.loading.first - stats.loading.start);
				events.roundTrip?.(this.roundTripMs / 1e3);
				if (this.roundTripMs > details.partTarget * 1e3 * MAX_ROUND_TRIP_PARTS) this.hls.lowLatencyMode = false;
			});
			this.hls.on(Events.LEVEL_LOADED, (_event, data) => {
				if (!data.details.live && !this.started()) this.finish(true);
			});
			this.video.addEventListener("ended", this.onEnded);
		}
		get heardMs() {
			return Math.max(this.playlistMs, this.prefetcher.heardMs);
		}
		get transfer() {
			return this.prefetcher.transfer;
		}
		attach() {
			this.hls.attachMedia(this.video);
			this.hls.loadSource(this.url);
		}
		tick(nowMs, reserveS) {
			this.reserveS = reserveS + Math.min(reserveS, roundTripReserveS(this.roundTripMs / 1e3)) * REQUEST_RESERVE;
			if (this.isPlayedOut()) return this.finish(true);
			if (reserveS >= SEGMENTS_FROM_RESERVE_S) this.hls.lowLatencyMode = false;
			const [edgeLatencyS, { targetS }] = [this.edgeLatencyS(), this];
			if (edgeLatencyS === null || targetS === null || !this.started() || this.video.seeking) return;
			if (shouldJump(edgeLatencyS, targetS)) return this.goLive();
			const chase = {
				latencyS: edgeLatencyS,
				targetS,
				aheadS: bufferedAheadS(this.video.buffered, this.video.currentTime)
			};
			const { rate, skipS } = this.chaser.advise(nowMs, this.video.currentTime, chase);
			if (this.lowLatency) follow(this.video, widened({
				rate,
				skipS: this.startSkip.skipS(nowMs, chase) || skipS
			}, this.video.playbackRate, chase));
			else if (skipS >= CLASSIC_SKIP_FROM_S) follow(this.video, {
				rate,
				skipS
			});
		}
		stalled(nowMs) {
			this.chaser.stalled(nowMs);
		}
		goLive() {
			const edgeLatencyS = this.edgeLatencyS();
			const { liveSyncPosition } = this.hls;
			const position = liveSyncPosition === null ? null : liveSyncPosition - (this.lowLatency ? this.reserveS : 0);
			if (position === null || edgeLatencyS === null || position < this.video.currentTime + .5) return;
			this.video.currentTime = position;
		}
		setQuality(quality, isUrgent = true) {
			const { ladder } = this;
			const best = ladder.find(({ name }) => name === "main") ?? [...ladder].sort((a, b) => b.bitrateBps - a.bitrateBps)[0];
			const level = this.levelOf(quality ?? best?.name ?? null);
			if (quality !== null && level < 0) return false;
			if (isUrgent || !this.lowLatency || !this.started()) this.loadLevel(level);
			else this.nextLevel = level;
			return true;
		}
		setCeiling(ceiling, isUrgent = false) {
			if (isUrgent && bufferedAheadS(this.video.buffered, this.video.currentTime) < RESTART_BELOW_S) return false;
			this.hls.autoLevelCapping = this.levelOf(ceiling);
			return this.setQuality(ceiling, isUrgent) || this.setQuality(null, isUrgent);
		}
		setToken(token) {
			this.access.token = token;
			return true;
		}
		figures() {
			if (!this.started()) return NO_FIGURES;
			const edgeLatencyS = this.edgeLatencyS();
			const level = this.hls.levels[Math.max(0, this.hls.currentLevel)];
			const codecs = [level?.videoCodec, level?.audioCodec].filter((codec) => codec !== void 0).join(", ");
			return {
				latency: edgeLatencyS === null ? null : latencyOf(edgeLatencyS, this.hls.playingDate?.getTime()),
				edgeLatencyS,
				targetS: this.targetS,
				bitrateBps: this.bitrate.perSecond(),
				codecs: codecs === "" ? null : codecs,
				rendition: renditionOf(level?.uri ?? "")
			};
		}
		destroy() {
			this.over = true;
			this.video.removeEventListener("ended", this.onEnded);
			this.hls.destroy();
			this.prefetcher.destroy();
			this.video.playbackRate = 1;
		}
		onEnded = () => this.finish(true);
		/** False once it has changed to whole segments. */
		get lowLatency() {
			return this.hls.lowLatencyMode;
		}
		/** Whole segments are held back by more than any reserve. */
		get targetS() {
			const { targetLatency } = this.hls;
			return targetLatency === null ? null : targetLatency + (this.lowLatency ? this.reserveS : 0);
		}
		get ladder() {
			return this.hls.levels.map(({ uri, height, bitrate, averageBitrate }) => {
				return {
					name: renditionOf(uri) ?? "main",
					height: height || null,
					bitrateBps: bitrate,
					averageBps: averageBitrate
				};
			});
		}
		/** What is buffered is played. hls.js chooses by itself only after an error. */
		loadLevel(level) {
			this.nextLevel = null;
			this.hls.loadLevel = level;
		}
		endsSegment(part) {
			const details = this.hls.latestLevelDetails;
			if (part === null || details === null) return true;
			const { sn } = part.fragment;
			return sn <= details.endSN && !details.partList?.some(({ fragment, index }) => fragment.sn === sn && index > part.index);
		}
		started() {
			return this.video.readyState >= HTMLMediaElement.HAVE_CURRENT_DATA;
		}
		/** hls.js never ends the video if its buffer has a small gap anywhere, or if it has skipped the last part. */
		isPlayedOut() {
			const details = this.hls.latestLevelDetails;
			if (details === null || details.live || !this.started()) return false;
			const { buffered, currentTime } = this.video;
			return details.edge - currentTime < LAST_PART_S && bufferedAheadS(buffered, currentTime) < LAST_PART_S / 4;
		}
		/** Computed anew rather than taken from hls.js, which refreshes its figure four times a second. */
		edgeLatencyS() {
			const details = this.hls.latestLevelDetails;
			if (!details?.live) return null;
			return details.edge + details.age - this.video.currentTime;
		}
		prefetch({ partList, partTarget }) {
			const endS = bufferedEndS(this.video.buffered) ?? this.firstPartS ?? Infinity;
			const urls = (this.lowLatency && partList?.[0] && partList[0].start <= endS ? partList : []).filter((part) => !part.loaded && part.start > endS - partTarget / 2).map((part) => part.url);
			this.prefetcher.listed(urls, partTarget * 1e3);
		}
		onSteering(manifest) {
			const urlOf = (pathway) => {
				const main = (manifest["PATHWAY-CLONES"]?.find(({ ID }) => ID === pathway))?.["URI-REPLACEMENT"]["PER-VARIANT-URIS"]?.[MAIN];
				return main === void 0 ? this.url : multivariantUrl(main);
			};
			this.events.steered(manifest["PATHWAY-PRIORITY"].map(urlOf));
		}
		levelOf(quality) {
			return this.hls.levels.findIndex(({ uri }) => renditionOf(uri) === quality);
		}
		onError(data) {
			const refusal = this.access.refusalOf(data);
			if (refusal !== null) explained(refusal, data).then((fault) => this.fail(fault));
			else if (data.fatal) this.fail(faultOf(data, this.access.isStale(data)));
		}
		fail(fault) {
			if (this.over) return;
			this.over = true;
			this.events.fault(fault);
		}
		finish(certain) {
			if (this.over) return;
			this.over = true;
			this.events.ended(certain);
		}
	};
}));
// src/player/player.ts
/**
* The player: one video element, one room, one supervisor, and an engine at a time.
*
* In: the viewer's wishes from the page, events of element, document and network. Out: pictures, a change
* notice whenever there is something else to show, {@link Stats}. It is the shell around the pure
* supervisor: it owns the timer, runs the actions and hands in what comes of them. It knows no page.
*/
init_adapter();
init_chaser();
init_engine();
init_meter();
init_playhead();
init_pool();
init_renditions();
init_reserve();
init_room();
var FPS_WINDOW_MS = 2e3;
/** Between checks that the rendition on which a browser without the stream's decoder depends is still there. */
var RENDITION_CHECK_MS = 3e3;
/** `Player<Choice>` also takes `auto` and `stream`, and may report `stream`. */
var Player = class {
	video;
	room;
	origin;
	abilities;
	events;
	token;
	wanted;
	supervisor = new Supervisor();
	id = playerId();
	chosen;
	urls;
	/** The multivariant playlist at the server that the player was given. */
	entryUrl;
	/** Those at the edges that content steering has offered. */
	steered = [];
	adapter = new Adapter((name, isBrief) => this.probe(name, isBrief), (isUrgent) => this.applyCeiling(isUrgent));
	reserve = new Reserve();
	isSoundOnly = false;
	/** Why WebRTC or the pushed stream does not work with this broadcast. */
	fallback = null;
	/** What plays instead while HTTP requests get no response. */
	detour = null;
	/** What {@link decodable} was when the engine started. */
	attachedQuality = null;
	fps = new CounterMeter(FPS_WINDOW_MS);
	/** From `start` to `destroy`. Outside of it, no call touches the element or the network. */
	lifetime = aborted();
	timer;
	engine = null;
	/** Tells an engine that is still being loaded that it is no longer wanted. */
	attachment = 0;
	lookUps = 0;
	reportState;
	attachedMs = 0;
	startupMs = null;
	soundWasBlocked = false;
	resumeWhenShown = false;
	offered = [];
	captions;
	declaresCaptions = false;
	renditionCheckMs = 0;
	droppedBefore = {
		dropped: 0,
		frames: 0
	};
	constructor(video, room, origin, abilities, chosen, events, token = null, wanted = null) {
		this.video = video;
		this.room = room;
		this.origin = origin;
		this.abilities = abilities;
		this.events = events;
		this.token = token;
		this.wanted = wanted;
		this.chosen = chosen;
		this.urls = endpoints(room, origin, token, this.sentId);
		this.entryUrl = this.urls.hls;
		this.captions = new Captions(video);
	}
	get state() {
		return this.supervisor.state;
	}
	/** The protocol in use: LL-HLS after a fallback. */
	get protocol() {
		return this.inUse;
	}
	/** What the room offers, once that is known. */
	get renditions() {
		return this.offered;
	}
	get quality() {
		return this.wanted;
	}
	/** Whether the stream has CEA-608 captions, as far as is known. */
	get hasCaptions() {
		return this.declaresCaptions || this.captions.hasText;
	}
	/** Audio plays over a still frame: the only rendition that this browser can decode is interrupted. */
	get awaitsVideo() {
		return this.state.name === "playing" && !this.isSoundOnly && blockingCodec(this.offered) !== void 0;
	}
	/** Playing muted only because the browser would not allow sound without a tap. */
	get soundBlocked() {
		return this.soundWasBlocked && this.video.muted;
	}
	/** Plays until `destroy`, after which it may be started again. */
	start({ qoe = true } = {}) {
		this.destroy();
		this.lifetime = new AbortController();
		const url = () => withPlayer(qoeUrl(this.origin, roomLabel(this.room), this.token), this.sentId);
		this.reportState = qoe ? reportQoe(this, url, this.lifetime.signal) : void 0;
		this.listen();
		this.timer = setInterval(() => this.tick(), 100);
		this.run(this.supervisor.start(performance.now()));
	}
	destroy() {
		clearInterval(this.timer);
		this.lifetime.abort();
		this.detour = null;
		this.detach();
	}
	/** Takes another token, and tries again if playback has failed. Only native HLS has to reload for it. */
	setToken(token) {
		this.renewToken(token);
		if (this.state.name === "failed") this.retry();
	}
	/** Like `setToken`, for a token with the same rights: of all failures, only that of an invalid token is retried. */
	renewToken(token) {
		if (token === this.token) return;
		const hadToken = this.token !== null;
		this.token = token;
		const urls = endpoints(this.room, this.origin, token, this.sentId);
		this.entryUrl = urls.hls;
		this.urls = hadToken ? {
			...urls,
			hls: withToken(this.urls.hls, token)
		} : urls;
		this.steered = hadToken ? this.steered.map((url) => withToken(url, token)) : [];
		const { state, engine } = this;
		const needsReload = engine !== null && !(hadToken && engine.setToken(token));
		if (state.name === "failed" && state.fault.status === 401 || needsReload && state.name !== "paused") this.run(this.supervisor.start(performance.now()));
	}
	setProtocol(protocol) {
		const before = this.inUse;
		this.chosen = protocol;
		this.fallback = null;
		if (this.inUse === before) return;
		this.detour = null;
		this.startupMs = null;
		this.run(this.supervisor.start(performance.now()));
	}
	setQuality(quality) {
		if (quality === this.wanted) return;
		const isWhole = quality !== "audio" && !this.isSoundOnly;
		this.wanted = quality;
		this.adapter.reset();
		const { engine } = this;
		if (isWhole && (engine?.library === "stream" ? engine.setQuality(this.decodable) : engine?.setCeiling(null) && engine.setQuality(quality))) return;
		this.run(this.supervisor.start(performance.now()));
	}
	/** Tries at once whatever is being waited for, or starts over if nothing is. */
	retry() {
		const actions = this.supervisor.hurry();
		this.run(actions.length > 0 ? actions : this.supervisor.start(performance.now()));
	}
	togglePlay() {
		const name = this.state.name;
		if (name === "paused") this.run(this.supervisor.resume(performance.now()));
		else if (name === "failed") this.retry();
		else this.pause();
	}
	pause() {
		if (!this.isRunning) return;
		this.run(this.supervisor.pause(performance.now()));
		if (this.isRunning && this.state.name === "paused") this.video.pause();
	}
	goLive() {
		if (this.state.name === "paused") this.run(this.supervisor.resume(performance.now()));
		else this.engine?.goLive();
	}
	/** Captions are off at first, and are not shown with FLV or WebRTC. */
	showCaptions(isOn) {
		this.captions.show(isOn);
	}
	setMuted(muted) {
		this.video.muted = muted;
		if (!muted) {
			this.soundWasBlocked = false;
			if (this.video.volume === 0) this.video.volume = .5;
		}
	}
	/** `volume` from 0 to 1; sets and unsets muting as people expect it to. */
	setVolume(volume) {
		this.video.volume = Math.min(1, Math.max(0, volume));
		this.setMuted(this.video.volume === 0);
	}
	stats() {
		const { video, supervisor } = this;
		const figures = this.engine?.figures() ?? NO_FIGURES;
		const state = supervisor.state;
		const fault = "fault" in state ? state.fault : null;
		const quality = this.playback();
		return {
			room: roomLabel(this.room),
			protocol: this.protocol,
			...this.fallback === null ? {} : { fallback: this.fallback },
			...this.isOnDetour && { detour: true },
			engine: this.isOnDetour && this.detour === "stream" ? null : this.engine?.library ?? null,
			state: state.name,
			fault: fault === null ? null : `${fault.kind}: ${fault.detail}`,
			currentTime: video.currentTime,
			latency_s: figures.latency?.seconds ?? null,
			latency_basis: figures.latency?.basis ?? null,
			edge_latency_s: figures.edgeLatencyS,
			target_latency_s: figures.targetS,
			playback_rate: video.playbackRate,
			buffer_s: bufferedAheadS(video.buffered, video.currentTime),
			bitrate_bps: figures.bitrateBps,
			width: video.videoWidth,
			height: video.videoHeight,
			fps: state.name === "playing" ? this.fps.perSecond() : null,
			codecs: figures.codecs,
			rendition: figures.rendition,
			dropped: this.droppedBefore.dropped + quality.dropped,
			frames: this.droppedBefore.frames + quality.frames,
			stalls: supervisor.stalls,
			stalled_s: supervisor.stalledMs / 1e3,
			reconnects: supervisor.reconnectCount,
			startup_ms: this.startupMs,
			muted: video.muted,
			volume: video.volume
		};
	}
	get sentId() {
		return sendsId(this.chosen, this.token) ? this.id : null;
	}
	get inUse() {
		return this.fallback === null ? preferred(this.chosen, this.abilities) : DEFAULT_PROTOCOL;
	}
	get isOnDetour() {
		return this.detour !== null && this.detour !== this.inUse;
	}
	listen() {
		const { signal } = this.lifetime;
		const { video, supervisor } = this;
		const on = (target, name, listener) => target.addEventListener(name, listener, { signal });
		on(video, "pause", () => this.onPause());
		on(video, "play", () => {
			if (this.state.name === "paused" && !video.paused) this.run(supervisor.resume(performance.now()));
		});
		on(video, "timeupdate", () => this.advanceCaptions());
		on(video, "volumechange", () => this.notify());
		on(video, "error", () => this.onMediaError());
		on(document, "visibilitychange", () => this.onVisibility());
		on(window, "online", () => this.run(supervisor.hurry()));
	}
	/** A pause that nobody here asked for: media keys, picture-in-picture, a phone going to sleep. */
	onPause() {
		if (!this.video.paused || this.video.ended || this.engine === null) return;
		if (this.state.name !== "playing" && this.state.name !== "waiting") return;
		this.resumeWhenShown = document.hidden;
		this.run(this.supervisor.pause(performance.now()));
	}
	onMediaError() {
		const error = this.video.error;
		if (error === null || this.engine === null || this.engine.library === "native") return;
		const kind = error.code === MediaError.MEDIA_ERR_NETWORK ? "network" : "decode";
		this.onFault({
			kind,
			detail: error.message || `media error ${error.code}`
		});
	}
	/** A decoder's failure is compared with the playlist first: another rendition may play. */
	async onFault(fault) {
		const { attachment } = this;
		const isUnplayable = fault.kind === "unsupported" || fault.kind === "decode";
		if (this.detour !== null && isUnplayable) return this.run(this.supervisor.fault(performance.now(), NOT_RESPONDING));
		if ((this.inUse === "webrtc" || this.inUse === "stream") && isUnplayable) {
			this.fallback = fault.detail;
			if (this.state.name !== "paused") return this.run(this.supervisor.start(performance.now()));
		}
		if (fault.kind === "codec" || fault.kind === "decode") await this.learnRenditions();
		if (attachment === this.attachment) this.run(this.supervisor.fault(performance.now(), fault));
	}
	advanceCaptions() {
		const hadCaptions = this.hasCaptions;
		this.captions.advance();
		if (this.hasCaptions !== hadCaptions) this.notify();
	}
	onVisibility() {
		this.video.playbackRate = 1;
		this.run(this.supervisor.visibility(performance.now(), !document.hidden));
		if (!document.hidden && this.resumeWhenShown) {
			this.resumeWhenShown = false;
			this.run(this.supervisor.resume(performance.now()));
		}
	}
	/** The playhead when the picture last moved. */
	shownS = 0;
	tick() {
		const now = performance.now();
		const { video, supervisor } = this;
		const before = supervisor.stalls;
		if (this.engine?.isFrozen !== true) this.shownS = video.currentTime;
		this.run(supervisor.tick(now, {
			timeS: this.shownS,
			expected: !video.paused && !video.ended,
			seeking: video.seeking,
			cause: this.engine?.cause?.(now),
			heardMs: this.engine?.heardMs
		}));
		if (this.state.name === "playing") this.fps.read(now, this.playback().frames);
		if (this.engine === null || document.hidden || video.paused) return;
		if (supervisor.stalls > before) {
			this.engine.stalled(now);
			this.reserve.stalled(now);
		}
		this.engine.tick(now, this.reserve.seconds(now));
		if (this.wanted === null) this.adapt(now, this.engine);
		if (now >= this.renditionCheckMs && this.offered[0]?.missingCodec !== void 0) this.checkRendition();
	}
	/** The server fills an interrupted rendition with a still frame, so only the playlist shows the interruption. */
	async checkRendition() {
		this.renditionCheckMs = performance.now() + RENDITION_CHECK_MS;
		const { attachment } = this;
		const multivariant = await readPlaylist(this.urls.hls, this.lifetime.signal);
		if (multivariant === null || attachment !== this.attachment) return;
		if (blockingCodec(readRenditions(multivariant, (codecs) => missingCodec(this.video, codecs))) !== blockingCodec(this.offered)) this.learn(multivariant);
	}
	adapt(nowMs, engine) {
		const { buffered, currentTime } = this.video;
		const { rendition, targetS } = engine.figures();
		const endS = bufferedEndS(buffered);
		const [link, { roundTripS }, { ladder }] = [
			engine.link?.(nowMs),
			this.reserve,
			this
		];
		if (this.video.readyState < HTMLMediaElement.HAVE_CURRENT_DATA && this.video.played.length === 0) return this.adapter.starting(nowMs, ladder, endS, engine.transfer);
		if (endS === null || targetS === null) return;
		this.adapter.observe(nowMs, {
			ladder,
			playing: rendition,
			endS,
			aheadS: endS - currentTime,
			targetS,
			link,
			roundTripS,
			heardMs: engine.heardMs
		});
	}
	/** What the adapter may choose. With the sound off, a picture that stalls is better than none. */
	get ladder() {
		return this.offered.filter(({ name, missingCodec }) => missingCodec === void 0 && (name !== "audio" || !this.video.muted || this.isSoundOnly));
	}
	probe(rendition, isBrief = false) {
		return probe(asProbe(playlistUrl(this.urls.hls, rendition), true), {
			roundTripS: this.reserve.roundTripS,
			signal: this.lifetime.signal,
			isBrief
		});
	}
	applyCeiling(isUrgent) {
		const { ceiling } = this.adapter;
		const quality = this.engine?.library === "stream" ? this.decodable : ceiling;
		if (ceiling !== "audio" && !this.isSoundOnly && this.engine?.setCeiling(quality, isUrgent)) return;
		this.run(this.supervisor.start(performance.now()));
	}
	/** Runs what the supervisor decided and tells the page if that changed its state. */
	run(actions) {
		for (const action of actions) if (this.isRunning) this.perform(action);
		if (this.isRunning) this.notice();
	}
	get isRunning() {
		return !this.lifetime.signal.aborted;
	}
	notify() {
		if (this.isRunning) callHandler(() => this.events.changed());
	}
	shown = null;
	notice() {
		const state = this.supervisor.state;
		if (state === this.shown) return;
		const wasCut = this.shown?.name === "reconnecting" && ["network", "frozen"].includes(this.shown.fault.kind);
		this.shown = state;
		if (wasCut && state.name === "playing" && this.inUse !== "stream") callHandler(() => this.events.reconnected?.());
		if (isSilent(state)) callHandler(() => this.events.reconnected?.());
		if (isSilent(state)) this.adapter.unanswered(performance.now(), this.ladder, this.inUse === "llhls");
		this.reportState?.();
		if (state.name === "paused") this.adapter.interrupt();
		if (state.name === "ended" || state.name === "offline") {
			this.adapter.reset();
			this.fallback = null;
		}
		if (state.name === "playing") {
			this.startupMs ??= performance.now() - this.attachedMs;
			if (this.engine?.library !== "stream") this.learnRenditions();
		}
		this.notify();
	}
	/** Asks what else there is. Without an answer the stream itself is played as before. */
	async learnRenditions() {
		const { attachment } = this;
		const multivariant = await readPlaylist(this.urls.hls, this.lifetime.signal);
		if (multivariant === null) return;
		this.learn(multivariant);
		if (attachment === this.attachment) this.avoidMissingCodec();
	}
	learn(multivariant) {
		this.offered = readRenditions(multivariant, (codecs) => missingCodec(this.video, codecs));
		this.declaresCaptions = multivariant.includes("TYPE=CLOSED-CAPTIONS");
		this.notify();
	}
	/** The rendition to ask for; null for the stream itself or the engine's choice. */
	get decodable() {
		return decodableQuality(this.offered, this.wanted ?? this.adapter.ceiling);
	}
	/** Replaces an engine that shows no video for lack of a decoder, or fails with the codec's name. */
	avoidMissingCodec() {
		if (this.engine === null || this.isSoundOnly || this.video.videoWidth > 0) return;
		const codec = blockingCodec(this.offered);
		if (codec !== void 0) this.run(this.supervisor.fault(performance.now(), {
			kind: "codec",
			detail: `no decoder for ${codec}`,
			codec
		}));
		else if (this.decodable !== this.attachedQuality) this.run(this.supervisor.start(performance.now()));
	}
	perform(action) {
		switch (action) {
			case "attach":
				this.attach();
				break;
			case "detach":
				this.detach();
				break;
			case "look-up":
				this.askServer();
				break;
			case "go-live":
				this.engine?.goLive();
				break;
			case "play": this.play();
		}
	}
	async attach() {
		const attachment = ++this.attachment;
		if (this.startupMs === null) this.attachedMs = performance.now();
		const isCurrent = () => attachment === this.attachment;
		const events = {
			fault: (fault) => queueMicrotask(() => isCurrent() && void this.onFault(fault)),
			ended: (certain) => queueMicrotask(() => isCurrent() && this.run(this.supervisor.streamEnded(performance.now(), certain))),
			captions: (samples) => this.captions.add(samples),
			began: (ceiling) => this.adapter.began(ceiling),
			offered: (renditions) => {
				this.offered = renditions;
				this.notify();
			},
			roundTrip: (seconds) => this.reserve.roundTripS = Math.min(seconds, recentRoundTripS(this.origin) ?? Infinity),
			reconnected: () => callHandler(() => this.events.reconnected?.()),
			steered: (urls) => {
				this.steered = urls.map((url) => withToken(url, this.token));
				this.urls = {
					...this.urls,
					hls: this.steered[0] ?? this.urls.hls
				};
			}
		};
		try {
			const create = await this.loadEngine();
			if (!isCurrent()) return;
			this.reserve.roundTripS = recentRoundTripS(this.origin) ?? this.reserve.roundTripS;
			this.engine = create(events);
			if (this.engine === null) return;
			this.engine.attach();
			if (this.state.name !== "paused") await this.play();
		} catch (error) {
			if (isCurrent()) events.fault({
				kind: "network",
				detail: `the player could not be loaded: ${String(error)}`
			});
		}
	}
	/** Throws if the code of an engine that is loaded on demand cannot be had. The result reads the settings when called. */
	async loadEngine() {
		const chosen = this.detour ?? this.inUse;
		const library = engineFor(chosen, this.abilities);
		if (library !== "stream") closeEarly();
		const flv = library === "mpegts.js" ? await this.loadFlv() : null;
		const hls = library === "hls.js" ? await Promise.resolve().then(() => (init_hls_engine(), hls_engine_exports)) : null;
		return (events) => {
			const { video, urls, wanted, adapter: { ceiling, isFresh } } = this;
			const quality = this.attachedQuality = this.decodable;
			this.isSoundOnly = quality === AUDIO;
			const downloadBps = isFresh ? recentDownloadBps(this.origin) : null;
			if (library === "stream") {
				const knownBps = (recentRoundTripS(this.origin) ?? Infinity) < .03 ? downloadBps : null;
				return new StreamEngine(video, {
					url: urls.stream.replace(/\?.*/, ""),
					token: this.token,
					player: this.sentId,
					quality,
					startBps: isFresh ? startBps(knownBps ?? 0) : null
				}, events);
			}
			if (flv !== null) return new flv.FlvEngine(video, flvUrl(chosen === "flv" ? urls.flv : urls.wsflv, quality), events);
			if (library === "webrtc") return new WebRtcEngine(video, this.isSoundOnly ? urls.whep : flvUrl(urls.whep, quality), this.isSoundOnly, events);
			if (library === "native") return new NativeEngine(video, quality === null || (wanted ?? ceiling) === null ? urls.hls : playlistUrl(urls.hls, quality), events);
			if (hls !== null) {
				const choice = {
					quality: wanted,
					ceiling,
					isFresh,
					maxRoundTripS: this.adapter.hasJustFallen(performance.now()) && this.reserve.roundTripS || Infinity,
					startBps: downloadBps === null ? null : startBps(downloadBps)
				};
				return new hls.HlsEngine(video, quality === "audio" ? playlistUrl(urls.hls, quality) : urls.hls, chosen === "llhls", choice, events);
			}
			events.fault({
				kind: "unsupported",
				detail: `no player for ${chosen} in this browser`
			});
			return null;
		};
	}
	/** FLV knows no renditions, so they are read while its code loads, and that download tells which to begin with. */
	async loadFlv() {
		const askedMs = performance.now();
		const read = async () => [await readPlaylist(this.urls.hls, this.lifetime.signal), performance.now() - askedMs];
		const chooses = this.adapter.isFresh && this.wanted === null && this.detour === null;
		const [flv, [multivariant, responseMs]] = await Promise.all([import("./flv-engine"), chooses ? read() : [null, 0]]);
		if (multivariant === null || !this.isRunning) return flv;
		this.learn(multivariant);
		this.adapter.began(firstCeiling(this.offered, startBps(recentDownloadBps(this.origin) ?? assumedBps(responseMs))));
		return flv;
	}
	detach() {
		this.attachment += 1;
		this.adapter.interrupt();
		const { engine } = this;
		if (engine === null) return;
		this.engine = null;
		const quality = this.playback();
		this.droppedBefore.dropped += quality.dropped;
		this.droppedBefore.frames += quality.frames;
		callHandler(() => this.events.leaving());
		engine.destroy();
		this.captions.reset();
	}
	async askServer() {
		const question = ++this.lookUps;
		const { urls, token, lifetime: { signal } } = this;
		const askedMs = performance.now();
		const patienceMs = this.detour !== null && this.engine === null ? 0 : isSilent(this.state) ? 1400 : DETOUR_AFTER_MS;
		const silence = setTimeout(() => question === this.lookUps && this.beginDetour(), patienceMs);
		const { url, pool, verdict } = await lookUpAny([.../* @__PURE__ */ new Set([
			urls.hls,
			...this.steered,
			this.entryUrl
		])], lookUp, signal);
		clearTimeout(silence);
		if (signal.aborted || question !== this.lookUps) return;
		const wasSilent = verdict.kind === "unreachable" && performance.now() - askedMs >= 4e3;
		if (this.detour !== null && wasSilent) return this.askServer();
		if (verdict.kind === "denied" && token !== this.token) return this.askServer();
		const isOtherConnection = pool !== currentPool();
		usePool(pool);
		if (isOtherConnection && verdict.kind === "live") callHandler(() => this.events.reconnected?.());
		if (urls === this.urls) this.urls = {
			...urls,
			hls: url
		};
		if (verdict.kind === "live" && verdict.multivariant !== void 0) this.learn(verdict.multivariant);
		this.endDetour();
		const { state, supervisor } = this;
		const hasRendition = state.name === "failed" && state.fault.codec !== void 0 && verdict.kind === "live" && blockingCodec(this.offered) === void 0;
		this.run(hasRendition ? supervisor.start(performance.now()) : supervisor.verdict(performance.now(), verdict));
	}
	beginDetour() {
		const detour = this.fallback === null ? detourFor(this.inUse, this.abilities) : null;
		const actions = detour === null ? [] : this.supervisor.unanswered(performance.now());
		if (actions.length > 0) this.detour = detour;
		this.run(actions);
	}
	endDetour() {
		const { isOnDetour } = this;
		this.detour = null;
		if (isOnDetour) this.run(this.supervisor.replace(performance.now()));
	}
	/** Plays; muted if the browser wants that, not at all if it wants a tap for that too. */
	async play() {
		const { attachment } = this;
		const isSettled = async () => await this.tryToPlay() || attachment !== this.attachment;
		if (await isSettled()) return;
		if (!this.video.muted) {
			this.video.muted = true;
			this.soundWasBlocked = true;
			if (await isSettled()) return;
		}
		this.run(this.supervisor.pause(performance.now()));
	}
	/** False if the browser forbids it; any other failure shows by itself. */
	async tryToPlay() {
		try {
			await this.video.play();
			return true;
		} catch (error) {
			return !(error instanceof DOMException && error.name === "NotAllowedError");
		}
	}
	playback() {
		const quality = this.video.getVideoPlaybackQuality?.();
		return {
			dropped: quality?.droppedVideoFrames ?? 0,
			frames: quality?.totalVideoFrames ?? 0
		};
	}
};
var isSilent = (state) => state.name === "reconnecting" && state.fault === NOT_RESPONDING;
function aborted() {
	const controller = new AbortController();
	controller.abort();
	return controller;
}
// src/player/index.ts
/** The player as applications import it: `tidewater-client/player`. */
init_room();
init_fault();
function play(video, given) {
	const { edge, room, token, protocol = DEFAULT_PROTOCOL, qoe = true, changed = () => void 0, reconnected = () => void 0 } = given;
	const parsed = parseRoom(room);
	if (parsed === null) throw new Error(`${room} is no room: use app/name`);
	const events = {
		changed: () => changed(player),
		leaving: () => void 0,
		reconnected
	};
	const player = new Player(video, parsed, edge.replace(/\/$/, ""), detectAbilities(video), protocol, events, token);
	player.start({ qoe });
	return player;
}
export { Player, faultSentence, play };
