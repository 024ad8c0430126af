import { D as MAIN, M as renditionOf, S as firstCeiling, T as latencyOf, _ as StartSkip, a as withToken, b as discardedFrames, d as faultOfStatus, g as Chaser, k as multivariantUrl, l as SpanMeter, m as isProblem, o as bufferedAheadS, p as detailOf, s as bufferedEndS, v as follow, w as NO_FIGURES, y as shouldJump } from "./room-D-S_UsTf.js";
import Hls, { ErrorDetails, ErrorTypes, Events } from "./hls.js";
// src/player/hls-access.ts
var HlsAccess = class {
	/** Replaces the token of the URLs; null while theirs is the newest. */
	token = null;
	/** The setting of hls.js with this name. */
	xhrSetup = (xhr, url) => xhr.open("GET", withToken(url, this.token), true);
	/** Whether the failed request had a token that has been replaced since. */
	isStale({ networkDetails: xhr }) {
		return xhr instanceof XMLHttpRequest && withToken(xhr.responseURL, this.token) !== xhr.responseURL;
	}
	/** The refusal of the current token by an edge; null for any other error, such as a CDN's 403 for a missing file. */
	refusalOf(error) {
		const xhr = error.networkDetails;
		if (!(xhr instanceof XMLHttpRequest) || !isProblem(xhr.getResponseHeader("content-type")) || this.isStale(error)) return null;
		const body = xhr.response;
		const reason = detailOf(body instanceof ArrayBuffer ? new TextDecoder().decode(body) : String(body));
		const fault = faultOfStatus(xhr.status, `${error.details} (HTTP ${xhr.status})`, reason);
		return fault.kind === "denied" ? fault : null;
	}
};
// src/player/prefetch.ts
/**
* Loads parts side by side on links with a long round trip.
*
* hls.js asks for one part after the other, so it falls behind without end once a round trip takes as long as a part.
* Parts are immutable: fetched here as soon as they are listed, they are in the browser's cache when it asks.
*/
/** Round trip from which parts are prefetched, as a share of a part's duration: any, and several that are due. */
var FAR = {
	any: .7,
	several: .2
};
/** Requests at a time; browsers open six connections to a host. */
var MAX_REQUESTS = 4;
var Prefetcher = class {
	lifetime = new AbortController();
	known = [];
	requests = 0;
	/** The last two, so that one lost packet starts nothing. */
	roundTripsMs = [0, 0];
	/** hls.js has loaded `url`, and waited so long for its first byte. */
	loaded(url, firstByteMs) {
		if (!this.known.includes(url)) this.measured(firstByteMs);
	}
	/** A playlist lists these parts beyond the buffer. */
	listed(urls, partMs) {
		if (Math.min(...this.roundTripsMs) < partMs * (urls.length > 1 ? FAR.several : FAR.any)) return;
		const missing = urls.filter((url) => !this.known.includes(url));
		for (const url of missing.slice(0, MAX_REQUESTS - this.requests)) this.load(url);
	}
	destroy() {
		this.lifetime.abort();
	}
	async load(url) {
		this.known = [...this.known, url].slice(-32);
		this.requests += 1;
		try {
			const beganMs = performance.now();
			const response = await fetch(url, { signal: this.lifetime.signal });
			this.measured(performance.now() - beganMs);
			await response.arrayBuffer();
		} catch {}
		this.requests -= 1;
	}
	measured(roundTripMs) {
		this.roundTripsMs = [this.roundTripsMs[1], roundTripMs];
	}
};
// src/player/hls-engine.ts
/**
* LL-HLS and classic HLS by hls.js.
*
* In: a multivariant playlist URL and a video element. Out: pictures, figures, one fault or end. hls.js
* loads and buffers; the distance to the live edge is ours (`chaser.ts`), because its own catch-up needs a
* second in the buffer and so holds LL-HLS a second behind. Where MediaSource is missing it uses
* ManagedMediaSource (iOS 17.1 and later).
*/
/** Seconds of media that the bitrate is averaged over. */
var BITRATE_WINDOW_S = 4;
/** Played media kept in the buffer; nobody rewinds here. */
var BACK_BUFFER_S = 10;
/** Classic HLS is not sped up, and skips no less than this. */
var CLASSIC_SKIP_FROM_S = .5;
/** Media buffered ahead at most. */
var AHEAD_BUFFER_S = 30;
/** Parts are loaded one after the other, so a round trip of more parts than this cannot keep up. */
var MAX_ROUND_TRIP_PARTS = 1.25;
/** Reserve from which whole segments serve better than parts: it has taken three stalls or more. */
var SEGMENTS_FROM_RESERVE_S = 2;
/** With less buffered, an urgent switch begins anew rather than wait for the downloads that are under way. */
var RESTART_BELOW_S = .5;
/**
* Inside one playlist or segment request hls.js retries by itself, so that an edge replaced under the same
* URL is not seen at all: a refused connection (status 0) and 5xx, but never a 4xx, which is an answer.
* Where content steering offers another edge, a refused connection leads there at once.
*/
var requestRetry = (hasOtherEdge) => ({
	maxNumRetry: 4,
	retryDelayMs: 250,
	maxRetryDelayMs: 2e3,
	shouldRetry: (config, count, _isTimeout, response, retry) => retry || count < (config?.maxNumRetry ?? 0) && (response?.code ?? 0) === 0 && !hasOtherEdge()
});
var TIMEOUT_RETRY = {
	maxNumRetry: 1,
	retryDelayMs: 0,
	maxRetryDelayMs: 0
};
/** A blocking playlist request is held for up to three target durations, which are at most 10 s. */
var PLAYLIST_FIRST_BYTE_MS = 32e3;
var SEGMENT_FIRST_BYTE_MS = 1e4;
var CODEC_ERRORS = /* @__PURE__ */ new Set([
	ErrorDetails.MANIFEST_INCOMPATIBLE_CODECS_ERROR,
	ErrorDetails.BUFFER_ADD_CODEC_ERROR,
	ErrorDetails.BUFFER_INCOMPATIBLE_CODECS_ERROR
]);
var PLAYLIST_ERRORS = /* @__PURE__ */ new Set([ErrorDetails.MANIFEST_LOAD_ERROR, ErrorDetails.LEVEL_LOAD_ERROR]);
var HlsEngine = class {
	video;
	url;
	events;
	library = "hls.js";
	hls;
	chaser = new Chaser(() => discardedFrames(this.video));
	prefetcher = new Prefetcher();
	bitrate = new SpanMeter(BITRATE_WINDOW_S);
	startSkip = new StartSkip();
	access = new HlsAccess();
	roundTripMs = Infinity;
	reserveS = 0;
	over = false;
	constructor(video, url, lowLatency, { quality, ceiling, startBps }, events) {
		this.video = video;
		this.url = url;
		this.events = events;
		const retry = requestRetry(() => this.hls.pathways.length > 1);
		this.hls = new Hls({
			...config(lowLatency, retry),
			xhrSetup: this.access.xhrSetup
		});
		this.hls.on(Events.ERROR, (_event, data) => this.onError(data));
		let hasVideo = false;
		this.hls.on(Events.MANIFEST_LOADED, (_event, { levels }) => hasVideo = levels.some(({ height }) => height));
		this.hls.on(Events.MANIFEST_PARSED, (_event, { levels, stats }) => {
			this.roundTripMs = stats.loading.first - stats.loading.start;
			if (hasVideo && !levels.some(({ height }) => height)) {
				this.fail({
					kind: "codec",
					detail: "no video variant can be decoded"
				});
				return;
			}
			this.hls.startLevel = Math.max(0, this.levelOf(MAIN));
			const choosesFirst = quality === null && ceiling === null && startBps !== null;
			const first = choosesFirst ? firstCeiling(this.ladder, startBps) : ceiling;
			if (choosesFirst) events.began?.(first);
			if (quality === null) this.setCeiling(first);
			else this.setQuality(quality);
		});
		this.hls.on(Events.STEERING_MANIFEST_LOADED, (_event, data) => this.onSteering(data.steeringManifest));
		this.hls.on(Events.FRAG_PARSING_USERDATA, (_event, { samples }) => events.captions?.(samples));
		this.hls.on(Events.LEVEL_UPDATED, (_event, data) => {
			markLoaded(data.details);
			this.prefetch(data.details);
		});
		this.hls.on(Events.FRAG_LOADED, (_event, data) => {
			const { url, duration, stats } = data.part ?? data.frag;
			this.bitrate.add(data.payload.byteLength * 8, duration);
			this.prefetcher.loaded(url, stats.loading.first - stats.loading.start);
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
	attach() {
		this.hls.attachMedia(this.video);
		this.hls.loadSource(this.url);
	}
	tick(nowMs, reserveS) {
		this.reserveS = reserveS;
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
		if (this.lowLatency) follow(this.video, {
			rate,
			skipS: this.startSkip.skipS(nowMs, chase) || skipS
		});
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
	setQuality(quality) {
		const { ladder } = this;
		const best = ladder.find(({ name }) => name === "main") ?? [...ladder].sort((a, b) => b.bitrateBps - a.bitrateBps)[0];
		const level = this.levelOf(quality ?? best?.name ?? null);
		if (quality !== null && level < 0) return false;
		this.hls.loadLevel = level;
		return true;
	}
	setCeiling(ceiling, isUrgent = false) {
		if (isUrgent && bufferedAheadS(this.video.buffered, this.video.currentTime) < RESTART_BELOW_S) return false;
		this.hls.autoLevelCapping = this.levelOf(ceiling);
		return this.setQuality(ceiling) || this.setQuality(null);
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
	started() {
		return this.video.readyState >= HTMLMediaElement.HAVE_CURRENT_DATA;
	}
	/** Computed anew rather than taken from hls.js, which refreshes its figure four times a second. */
	edgeLatencyS() {
		const details = this.hls.latestLevelDetails;
		if (!details?.live) return null;
		return details.edge + details.age - this.video.currentTime;
	}
	prefetch({ partList, partTarget }) {
		const endS = bufferedEndS(this.video.buffered) ?? Infinity;
		if (!this.lowLatency || !partList?.[0] || partList[0].start > endS) return;
		const urls = partList.filter((part) => !part.loaded && part.start > endS - partTarget / 2).map((part) => part.url);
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
		if (data.fatal || refusal !== null) this.fail(refusal ?? faultOf(data, this.access.isStale(data)));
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
/**
* Of parts that hls.js 1.7 loads in a row, some do not count as loaded. It then waits at the end of their segment until
* the playlist drops its parts, two segments later. A part before a loaded one of the same segment is not needed.
*/
function markLoaded({ partList }) {
	let later;
	for (const part of [...partList ?? []].reverse()) if (part.loaded) later = part;
	else if (part.fragment === later?.fragment) part.elementaryStreams = later.elementaryStreams;
}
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
export { HlsEngine };
