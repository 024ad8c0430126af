Object.defineProperty(exports, Symbol.toStringTag, { value: "Module" });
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
// src/talk/frames.ts
/** Reads a frame; null if the text is none. */
function readFrame(text) {
	try {
		const frame = JSON.parse(text);
		dropNulls(frame);
		return typeof frame === "object" && frame !== null && "t" in frame && typeof frame.t === "string" ? frame : null;
	} catch (_unused) {
		return null;
	}
}
/** Data and profiles of applications stay as they are. */
function dropNulls(value) {
	if (typeof value !== "object" || value === null) return;
	for (const [key, field] of Object.entries(value)) if (field === null) Reflect.deleteProperty(value, key);
	else if (key !== "d" && key !== "p") dropNulls(field);
}
// src/base/problem.ts
/** Problem documents (RFC 9457), in which an edge explains a refusal. */
var PROBLEM = "application/problem+json";
/** A longer `detail` is truncated: pages display it. */
var MAX_DETAIL_CHARS = 300;
/** Whether a response with this content type is a problem document. Other errors come from a proxy. */
function isProblem(contentType) {
	var _contentType$startsWi;
	return (_contentType$startsWi = contentType === null || contentType === void 0 ? void 0 : contentType.startsWith(PROBLEM)) !== null && _contentType$startsWi !== void 0 ? _contentType$startsWi : false;
}
/** The `detail` of a problem document; undefined if `body` has none. */
function detailOf(body) {
	try {
		const { detail } = JSON.parse(body);
		return typeof detail === "string" && detail !== "" ? detail.slice(0, MAX_DETAIL_CHARS) : void 0;
	} catch (_unused) {
		return;
	}
}
// \0@oxc-project+runtime@0.164.0/helpers/esm/typeof.js
function _typeof(o) {
	"@babel/helpers - typeof";
	return _typeof = "function" == typeof Symbol && "symbol" == typeof Symbol.iterator ? function(o) {
		return typeof o;
	} : function(o) {
		return o && "function" == typeof Symbol && o.constructor === Symbol && o !== Symbol.prototype ? "symbol" : typeof o;
	}, _typeof(o);
}
// \0@oxc-project+runtime@0.164.0/helpers/esm/toPrimitive.js
function toPrimitive(t, e) {
	if ("object" != _typeof(t) || !t) return t;
	var r;
	if ("undefined" != typeof Symbol && void 0 !== (r = t[Symbol.toPrimitive])) {
		var i = r.call(t, e || "default");
		if ("object" != _typeof(i)) return i;
		throw new TypeError("@@toPrimitive must return a primitive value.");
	}
	return ("string" === e ? String : Number)(t);
}
// \0@oxc-project+runtime@0.164.0/helpers/esm/toPropertyKey.js
function toPropertyKey(t) {
	var i = toPrimitive(t, "string");
	return "symbol" == _typeof(i) ? i : i + "";
}
// \0@oxc-project+runtime@0.164.0/helpers/esm/defineProperty.js
function _defineProperty(e, r, t) {
	return (r = toPropertyKey(r)) in e ? Object.defineProperty(e, r, {
		value: t,
		enumerable: !0,
		configurable: !0,
		writable: !0
	}) : e[r] = t, e;
}
// src/talk/http-socket.ts
/**
* A socket made of an event stream and of requests, for networks that cut WebSocket (docs/chat/rooms.md).
*
* In: the frames a client would send on a WebSocket. Out: the frames of the server, and the same close codes.
* The hello opens the stream; what else is said goes in requests of its own, which bring their answers.
*/
/** No close frame came (RFC 6455, 7.1.5). */
var ABNORMAL$2 = 1006;
/** Close codes for the status of a refused hello, as docs/chat/rooms.md compares them. An older edge answers 400. */
var CODES = {
	401: 4003,
	403: 4005,
	404: 4004,
	429: 4010,
	503: 4013
};
/** Codes for the status of something said that did not come to the room. */
var REFUSALS = {
	400: "bad_request",
	401: "unauthorised",
	403: "forbidden"
};
/** When to say again what a busy server did not take. */
var RETRY_MS = 1e3;
/** The longest event; a stream with a longer one is broken. */
var MAX_EVENT_CHARS = 1 << 20;
/** Opens a room by `post`. The URL is that of its event stream. */
function openByHttp(post, url, events) {
	const socket = new HttpSocket(post, url, events);
	Promise.resolve().then(() => events.opened());
	return socket;
}
var HttpSocket = class {
	constructor(post, url, events) {
		_defineProperty(this, "post", void 0);
		_defineProperty(this, "url", void 0);
		_defineProperty(this, "events", void 0);
		_defineProperty(this, "stops", /* @__PURE__ */ new Set());
		_defineProperty(this, "credentials", {});
		_defineProperty(this, "isOver", false);
		_defineProperty(this, "code", ABNORMAL$2);
		this.post = post;
		this.url = url;
		this.events = events;
	}
	send(text) {
		const frame = readFrame(text);
		if (frame === null || this.isOver || frame.t === "pong") return;
		if (frame.t === "hello") {
			const { guest, n: name, token } = frame;
			this.credentials = {
				guest,
				name,
				token
			};
			this.listen(text);
		} else if (frame.t === "token") {
			this.credentials = {
				...this.credentials,
				token: frame["token"]
			};
			this.tell({
				t: "ok",
				c: frame["c"]
			});
		} else this.say(JSON.stringify({
			...frame,
			...this.credentials
		}), frame["c"]);
	}
	close() {
		this.isOver = true;
		for (const stop of this.stops) stop();
		this.stops.clear();
	}
	/** Reads the room's events until they end. */
	listen(hello) {
		let [isStream, rest, refusal] = [
			false,
			"",
			""
		];
		this.request(hello, {
			isStream: true,
			head: (status, type, retryAfterS) => {
				var _CODES$status;
				isStream = status === 200 && type.startsWith("text/event-stream");
				if (isStream) return;
				this.code = isProblem(type) ? (_CODES$status = CODES[status]) !== null && _CODES$status !== void 0 ? _CODES$status : ABNORMAL$2 : ABNORMAL$2;
				if (retryAfterS !== null) this.tell({
					t: "bye",
					code: this.code,
					after_ms: retryAfterS * 1e3
				});
			},
			part: (text) => {
				var _lines$pop;
				if (!isStream) {
					refusal = (refusal + text).slice(0, MAX_EVENT_CHARS);
					return;
				}
				const lines = (rest + text).split("\n");
				rest = (_lines$pop = lines.pop()) !== null && _lines$pop !== void 0 ? _lines$pop : "";
				for (const line of lines) this.line(line);
				if (rest.length > MAX_EVENT_CHARS) this.end();
			},
			end: () => this.end(detailOf(refusal))
		});
	}
	line(line) {
		if (line.startsWith("data: ")) {
			var _frame$code;
			const text = line.slice(6);
			const frame = readFrame(text);
			if ((frame === null || frame === void 0 ? void 0 : frame.t) === "bye") this.code = Number((_frame$code = frame["code"]) !== null && _frame$code !== void 0 ? _frame$code : ABNORMAL$2);
			if (!this.isOver) this.events.text(text);
		} else if (line.startsWith(":")) this.tell({ t: "ping" });
	}
	say(body, c) {
		let [status, answer] = [0, ""];
		this.request(body, {
			head: (got) => status = got,
			part: (text) => answer += text,
			end: () => {
				var _REFUSALS$status;
				if (readFrame(answer) !== null) this.tell(answer);
				else if (status === 0) this.end();
				else if (status !== 204) this.tell({
					t: "err",
					c,
					code: (_REFUSALS$status = REFUSALS[status]) !== null && _REFUSALS$status !== void 0 ? _REFUSALS$status : "unavailable",
					retry_ms: RETRY_MS
				});
			}
		});
	}
	request(body, exchange) {
		let abort;
		const stop = () => abort === null || abort === void 0 ? void 0 : abort();
		const end = () => {
			this.stops.delete(stop);
			if (!this.isOver) exchange.end();
		};
		this.stops.add(stop);
		try {
			abort = this.post(this.url, body, {
				...exchange,
				end
			});
		} catch (_unused) {
			Promise.resolve().then(end);
		}
	}
	tell(frame) {
		if (!this.isOver) this.events.text(typeof frame === "string" ? frame : JSON.stringify(frame));
	}
	end(reason) {
		if (this.isOver) return;
		this.close();
		this.events.closed(this.code, reason);
	}
};
/** A POST of a browser. The body is plain text, so that another site needs no preflight. */
var postByFetch = (url, body, exchange) => {
	const stop = new AbortController();
	const run = async () => {
		var _response$headers$get, _response$headers$get2, _response$body;
		const response = await fetch(url, {
			method: "POST",
			body,
			signal: stop.signal,
			cache: "no-store",
			credentials: "same-origin"
		});
		const retryAfter = Number((_response$headers$get = response.headers.get("retry-after")) !== null && _response$headers$get !== void 0 ? _response$headers$get : NaN);
		exchange.head(response.status, (_response$headers$get2 = response.headers.get("content-type")) !== null && _response$headers$get2 !== void 0 ? _response$headers$get2 : "", Number.isFinite(retryAfter) ? retryAfter : null);
		const [reader, decoder] = [(_response$body = response.body) === null || _response$body === void 0 ? void 0 : _response$body.getReader(), new TextDecoder()];
		for (;;) {
			const part = await (reader === null || reader === void 0 ? void 0 : reader.read());
			if (part === void 0 || part.done) return;
			exchange.part(decoder.decode(part.value, { stream: true }));
		}
	};
	run().catch(() => void 0).then(() => exchange.end());
	return () => stop.abort();
};
// src/talk/outbox.ts
/** Frames waited for; beyond, sending is refused here. */
var MAX_WAITING = 64;
/** The longest frame that a server reads, in bytes. */
var MAX_FRAME_BYTES = 4096;
/** Refusals after which a frame that was delayed is sent again, if it is for no longer than this. */
var TOO_SOON = [
	"rate_limited",
	"slow_mode",
	"unavailable"
];
var MAX_PAUSE_MS = 1e4;
/** Kinds that every home recognises again: they are repeated while the room moves, too. */
var REPEATABLE = [
	"gift",
	"count",
	"app",
	"history",
	"who"
];
/** Repetitions of one frame after refusals; then the refusal is its answer. */
var MAX_RETRIES = 20;
var Outbox = class {
	constructor(transmit) {
		_defineProperty(this, "transmit", void 0);
		_defineProperty(this, "waiting", /* @__PURE__ */ new Map());
		_defineProperty(this, "backlog", []);
		_defineProperty(this, "pause", void 0);
		_defineProperty(this, "isConnected", false);
		this.transmit = transmit;
	}
	/** Sends a frame, now or when there is a connection. */
	send(frame) {
		const text = encode(frame);
		if (byteLength(text) > MAX_FRAME_BYTES) return Promise.resolve({
			ok: false,
			code: "too_long"
		});
		if (this.waiting.size >= MAX_WAITING) return Promise.resolve({
			ok: false,
			code: "unavailable"
		});
		return new Promise((done) => {
			this.waiting.set(frame.c, {
				text,
				done,
				isRepeatable: REPEATABLE.includes(frame["t"]),
				retries: 0
			});
			if (this.backlog.length > 0) this.backlog.push(frame.c);
			else if (this.isConnected) this.transmit(text);
		});
	}
	connected() {
		this.isConnected = true;
		this.backlog = [...this.waiting.keys()];
		this.sendNext();
	}
	disconnected() {
		this.isConnected = false;
		this.backlog = [];
		clearTimeout(this.pause);
	}
	answered(frame) {
		var _answer$retryMs;
		const c = frame["c"];
		const waiting = typeof c === "string" ? this.waiting.get(c) : void 0;
		if (waiting === void 0 || typeof c !== "string") return;
		const answer = answerOf(frame);
		const isLate = this.backlog[0] === c;
		if (!answer.ok && TOO_SOON.includes(answer.code) && ((_answer$retryMs = answer.retryMs) !== null && _answer$retryMs !== void 0 ? _answer$retryMs : 1e400) <= MAX_PAUSE_MS && (isLate || waiting.isRepeatable) && waiting.retries < MAX_RETRIES) {
			waiting.retries += 1;
			if (!this.backlog.includes(c)) this.backlog.push(c);
			if (this.backlog[0] !== c) return;
			clearTimeout(this.pause);
			this.pause = setTimeout(() => this.sendNext(), answer.retryMs);
			return;
		}
		this.waiting.delete(c);
		this.backlog = this.backlog.filter((id) => id !== c);
		waiting.done(answer);
		if (isLate) this.sendNext();
	}
	/** Nothing is sent any more. */
	end() {
		this.disconnected();
		for (const { done } of this.waiting.values()) done({
			ok: false,
			code: "unavailable"
		});
		this.waiting.clear();
	}
	sendNext() {
		var _this$backlog$;
		const next = this.waiting.get((_this$backlog$ = this.backlog[0]) !== null && _this$backlog$ !== void 0 ? _this$backlog$ : "");
		if (next !== void 0) this.transmit(next.text);
	}
};
function answerOf(frame) {
	var _frame$u;
	if (frame.t === "held") return {
		ok: false,
		code: "held"
	};
	if (frame.t === "who") return {
		ok: true,
		id: "",
		fanout: "",
		users: (_frame$u = frame["u"]) !== null && _frame$u !== void 0 ? _frame$u : [],
		online: frame["on"],
		muted: frame["muted"]
	};
	const { id = "", f: fanout = "", v: value, m: items, next, until, sanctions, code = "unavailable", retry_ms: retryMs, why } = frame;
	return frame.t === "err" ? {
		ok: false,
		code,
		retryMs,
		why
	} : {
		ok: true,
		id,
		fanout,
		value,
		items,
		next,
		until,
		sanctions
	};
}
/** A frame as text, without halves of emoji, which `slice` leaves behind and JSON cannot carry. */
function encode(frame) {
	return JSON.stringify(frame, (_key, value) => typeof value === "string" ? value.replace(/[\ud800-\udfff]/gu, "") : value);
}
/** Bytes of a text in UTF-8; mini programs have no TextEncoder. */
function byteLength(text) {
	return encodeURIComponent(text).replace(/%../g, "-").length;
}
// src/talk/route.ts
/** Sockets in a row that never came into the room, before the other way is tried. */
var MAX_REFUSED = 2;
/** Sockets in a row that were cut soon, before the other way is tried. */
var MAX_CUT = 3;
/** A connection that lasts so long is a good one. */
var GOOD_MS = 6e4;
/** When WebSocket is tried again, at first; the pause doubles. */
var FIRST_PROBE_MS = 3e5;
var MAX_PROBE_MS = 36e5;
var Route = class {
	constructor() {
		_defineProperty(this, "current", "socket");
		_defineProperty(this, "refused", 0);
		_defineProperty(this, "cut", 0);
		_defineProperty(this, "probeMs", FIRST_PROBE_MS);
	}
	get way() {
		return this.current;
	}
	/** Whether this network has cut a connection lately: then it is kept busy. */
	get isCutting() {
		return this.cut > 0;
	}
	/** A connection ended without a word of the server; it was in the room for `livedMs`, or never (null). */
	broken(livedMs) {
		if (this.current === "http") {
			if (livedMs === null) [this.current, this.refused] = ["socket", 1];
			return;
		}
		if (livedMs === null) this.refused += 1;
		else [this.refused, this.cut] = [0, livedMs < GOOD_MS ? this.cut + 1 : 0];
		if (this.refused >= MAX_REFUSED || this.cut >= MAX_CUT) this.current = "http";
	}
	/** How long to stay on the other way before WebSocket is tried beside it. */
	nextProbeMs() {
		const now = this.probeMs;
		this.probeMs = Math.min(MAX_PROBE_MS, now * 2);
		return now;
	}
	/** A WebSocket opened beside the other way: one failure leads back. */
	probed() {
		[this.current, this.refused, this.cut] = [
			"socket",
			1,
			2
		];
	}
};
// src/talk/client.ts
/**
* A client of a room: chat, likes, gifts, presence, application events and counters (docs/chat/rooms.md).
*
* In: what the application says, frames of the server. Out: events. It resumes where it left off, comes
* again with full jitter, drops what it has seen, sends likes at most once a second, and brings a newer token
* before the old one ends. What waits for an answer is in `outbox.ts`; where a network cuts WebSockets,
* `route.ts` says so and `http-socket.ts` takes their place. It names no global but timers: in a mini program
* `open` and `post` wrap functions of `wx`.
*/
/** The subprotocol. */
var PROTOCOL = "tidewater.v1.json";
var BASE_DELAY_MS = 500;
var MAX_DELAY_MS = 3e4;
/** Likes are sent at most so often, and at most so many. */
var LIKES_EVERY_MS = 1e3;
var MAX_LIKES = 50;
/** The lane of arrivals: that not all are told is no loss to anybody. */
var AMBIENT = "4";
/** Ids remembered, so that nothing is told twice. */
var MAX_SEEN = 1e3;
/** How long a connection may take until its first frame. */
var WELCOME_TIMEOUT_MS = 1e4;
/** Without a frame for so long beyond a ping, the connection is dead. */
var PONG_GRACE_MS = 15e3;
/** How often silence is looked for, by the wall clock: after a sleep, timers know nothing of the time. */
var CHECK_EVERY_MS = 5e3;
/** A newer token is asked for so long before the one in use ends. */
var RENEW_AHEAD_MS = 6e4;
/** Least pause between two requests for a token. */
var MIN_RENEW_MS = 2e3;
/** A timer's longest time: 2^31 - 1. */
var MAX_TIMER_MS = 0x7fffffff;
/** Newer tokens in a row that did not open the room. */
var MAX_RENEWALS = 8;
/** Close codes: no close frame came (RFC 6455, 7.1.5); the others as docs/chat/rooms.md has them. */
var ABNORMAL$1 = 1006;
var TOKEN_IS_OVER = 4003;
var NOT_OPEN = 4004;
var SILENT = 4009;
var TOO_MANY$1 = 4010;
/** Codes after which coming again is of no use. */
var FINAL_CODES = [
	4001,
	4002,
	TOKEN_IS_OVER,
	4005,
	4014
];
/** The least pause after codes that time alone mends, if the server names none. */
var PAUSES_MS = {
	[NOT_OPEN]: 15e3,
	[TOO_MANY$1]: 5e3
};
/** See the module. */
var RoomClient = class {
	constructor(options) {
		var _options$random;
		_defineProperty(this, "options", void 0);
		_defineProperty(this, "phase", "new");
		_defineProperty(this, "generation", 0);
		_defineProperty(this, "pending", []);
		_defineProperty(this, "socket", null);
		_defineProperty(this, "candidate", null);
		_defineProperty(this, "position", null);
		_defineProperty(this, "attempt", 0);
		_defineProperty(this, "renewals", 0);
		_defineProperty(this, "edge", 0);
		_defineProperty(this, "byeAfterMs", null);
		_defineProperty(this, "edges", void 0);
		_defineProperty(this, "inRoomSince", null);
		_defineProperty(this, "heardAt", 0);
		_defineProperty(this, "likes", 0);
		_defineProperty(this, "likesTimer", void 0);
		_defineProperty(this, "check", void 0);
		_defineProperty(this, "renewal", void 0);
		_defineProperty(this, "probe", void 0);
		_defineProperty(this, "retry", null);
		_defineProperty(this, "token", void 0);
		_defineProperty(this, "sid", void 0);
		_defineProperty(this, "name", void 0);
		_defineProperty(this, "keys", /* @__PURE__ */ new Map());
		_defineProperty(this, "heartbeatMs", 25e3);
		_defineProperty(this, "aheadMs", 0);
		_defineProperty(this, "seen", /* @__PURE__ */ new Set());
		_defineProperty(this, "outbox", new Outbox((text) => {
			var _this$socket;
			return (_this$socket = this.socket) === null || _this$socket === void 0 ? void 0 : _this$socket.send(text);
		}));
		_defineProperty(this, "route", new Route());
		_defineProperty(this, "counters", null);
		_defineProperty(this, "giftTotals", {});
		_defineProperty(this, "random", void 0);
		this.options = options;
		this.edges = options.edges;
		this.token = options.token;
		this.name = options.name;
		this.random = (_options$random = options.random) !== null && _options$random !== void 0 ? _options$random : Math.random;
	}
	/** Connects, and stays connected until `close`. After `close` it resumes where it left off. */
	start() {
		this.phase = "running";
		[this.attempt, this.renewals, this.byeAfterMs] = [
			0,
			0,
			null
		];
		this.connect();
	}
	/** Leaves the room. Requests that wait, and all until the next `start`, are refused as `unavailable`. */
	close() {
		this.phase = "closed";
		clearTimeout(this.likesTimer);
		[this.likes, this.likesTimer] = [0, void 0];
		this.disconnect();
		this.outbox.end();
	}
	/** Takes a newer token without leaving the room, or rejoins a room that was lost for lack of one. */
	setToken(token) {
		if (token === this.token) return;
		this.token = token;
		if (this.phase === "expired") this.start();
		else if (this.inRoomSince !== null) this.presentToken(token, () => this.connect());
		else if (this.isStarted) this.wake(true);
	}
	/** Whether it is connected or connecting. */
	get isStarted() {
		return this.phase === "running";
	}
	/**
	* Tries now rather than later: the device has woken up, or is back on a network. A connection over another
	* network than before, or one that has said nothing for too long, is replaced. With a new network it also starts a
	* client that was never started.
	*/
	wake(isNetworkNew = false) {
		var _this$retry;
		if (this.phase === "new" && isNetworkNew) return this.start();
		if (this.phase !== "running" || ((_this$retry = this.retry) === null || _this$retry === void 0 ? void 0 : _this$retry.isBidden) === true) return;
		if (this.retry !== null) {
			clearTimeout(this.retry.timer);
			this.retry.run();
		} else if (isNetworkNew || this.silenceMs() > this.heartbeatMs + CHECK_EVERY_MS) this.connect();
	}
	/** Moderates, if the member may. */
	moderate(act) {
		return this.send({
			t: "mod",
			c: this.newId(),
			...act
		});
	}
	/** For a host: opens the counter `host.poll` with these options, closes it, or removes it before the next poll. */
	poll(change, options = []) {
		return this.send({
			t: "mod",
			c: this.newId(),
			a: "poll",
			v: change,
			ids: options
		});
	}
	/** Says something; resolves with what became of it, after a reconnect if need be. */
	chat(text, pts, replyTo) {
		return this.send({
			t: "chat",
			c: this.newId(),
			x: text,
			pts,
			re: replyTo
		});
	}
	/** Sends an application event of a kind that the room allows. `to` and `ttl` (seconds) are for moderators. */
	emit(kind, data, { to, ttl } = {}) {
		return this.send({
			t: "app",
			c: this.newId(),
			k: kind,
			d: data,
			to,
			ttl
		});
	}
	/** Adds to a named counter: a vote, a claim, a tap. */
	count(name, option, amount) {
		return this.send({
			t: "count",
			c: this.newId(),
			k: name,
			opt: option,
			n: amount
		});
	}
	/** Reads up to 50 stored items before an item, or before the `next` of another page. */
	history(before, limit) {
		var _before$o;
		const place = typeof before === "object" ? `${before.ts}-${(_before$o = before.o) !== null && _before$o !== void 0 ? _before$o : 0}` : before;
		return this.send({
			t: "history",
			c: this.newId(),
			before: place,
			n: limit
		});
	}
	/** Lists the members: all in a room of up to 500, otherwise up to 50. */
	who() {
		return this.send({
			t: "who",
			c: this.newId()
		});
	}
	/** Asks whether this member is muted, in which case the room refuses its gifts too. */
	whoAmI() {
		return this.send({
			t: "who",
			c: this.newId(),
			me: true
		});
	}
	/** Reports the room to its moderators and operators, or the message with this id. */
	report(reason, { note, message } = {}) {
		return this.send({
			t: "report",
			c: this.newId(),
			reason,
			note,
			message
		});
	}
	/** Changes a guest's name. It starts a client that was never started. */
	rename(name) {
		this.name = name;
		this.wake(true);
	}
	/** Gives something. */
	gift(gift, count, order) {
		return this.send({
			t: "gift",
			c: this.newId(),
			g: gift,
			n: count,
			...order === void 0 ? {} : { auth: order }
		});
	}
	/** The server's clock, in milliseconds since 1970. */
	now() {
		return Date.now() + this.aheadMs;
	}
	/** Counts a like; likes of a second go together. */
	like() {
		if (this.isClosed) return;
		this.likes = Math.min(this.likes + 1, MAX_LIKES);
		if (this.likesTimer !== void 0) return;
		this.sendLikes();
	}
	sendLikes() {
		if (this.likes > 0 && this.inRoomSince !== null) {
			var _this$socket2;
			(_this$socket2 = this.socket) === null || _this$socket2 === void 0 || _this$socket2.send(JSON.stringify({
				t: "like",
				n: this.likes
			}));
			this.likes = 0;
		}
		this.likesTimer = setTimeout(() => {
			this.likesTimer = void 0;
			if (this.likes > 0) this.sendLikes();
		}, LIKES_EVERY_MS);
	}
	get isClosed() {
		return this.phase === "closed" || this.phase === "expired";
	}
	send(frame) {
		if (this.isClosed) return Promise.resolve({
			ok: false,
			code: "unavailable"
		});
		return this.outbox.send(frame);
	}
	connect() {
		this.disconnect();
		this.listen(WELCOME_TIMEOUT_MS);
		try {
			this.socket = this.dial(this.route.way);
		} catch (_unused) {
			this.lost(ABNORMAL$1);
		}
	}
	/** Opens a connection. Beside another one it takes its place as soon as it is open. */
	dial(way) {
		let own = null;
		const isCurrent = () => own !== null && this.socket === own;
		const events = {
			opened: () => {
				if (own !== null && own === this.candidate) this.adopt(own);
				if (isCurrent()) this.sayHello();
			},
			text: (text) => {
				if (isCurrent()) this.receive(text);
			},
			closed: (code, reason) => {
				if (isCurrent()) this.lost(code, reason || void 0);
				else if (own !== null && own === this.candidate) this.probeLater();
			}
		};
		if (way === "http") {
			var _ref, _named, _this$options$post;
			const named = this.options.edges;
			const base = ((_ref = (_named = named[this.edge % named.length]) !== null && _named !== void 0 ? _named : named[0]) !== null && _ref !== void 0 ? _ref : "").replace(/\/$/, "");
			own = openByHttp((_this$options$post = this.options.post) !== null && _this$options$post !== void 0 ? _this$options$post : postByFetch, `${base}/sse/${this.options.room}`, events);
		} else {
			var _this$edges, _this$options$open;
			const base = ((_this$edges = this.edges[this.edge % this.edges.length]) !== null && _this$edges !== void 0 ? _this$edges : "").replace(/^http/, "ws").replace(/\/$/, "");
			own = ((_this$options$open = this.options.open) !== null && _this$options$open !== void 0 ? _this$options$open : openBrowserSocket)(`${base}/ws`, events);
		}
		return own;
	}
	/** Looks whether WebSockets get through by now, while the other way is in use. */
	probeLater() {
		clearTimeout(this.probe);
		this.candidate = null;
		if (this.route.way !== "http" || this.inRoomSince === null) return;
		this.probe = setTimeout(() => {
			try {
				this.candidate = this.dial("socket");
			} catch (_unused2) {
				this.probeLater();
			}
		}, this.route.nextProbeMs());
	}
	adopt(socket) {
		this.candidate = null;
		this.route.probed();
		this.disconnect();
		this.socket = socket;
		this.listen(WELCOME_TIMEOUT_MS);
	}
	/** Lets the connection go, without a word to the application. */
	disconnect() {
		var _this$retry2;
		const { socket, candidate } = this;
		this.generation += 1;
		this.socket = this.candidate = null;
		this.inRoomSince = null;
		this.outbox.disconnected();
		for (const timer of [
			(_this$retry2 = this.retry) === null || _this$retry2 === void 0 ? void 0 : _this$retry2.timer,
			this.check,
			this.renewal,
			this.probe
		]) clearTimeout(timer);
		this.retry = null;
		socket === null || socket === void 0 || socket.close();
		candidate === null || candidate === void 0 || candidate.close();
	}
	sayHello() {
		var _this$position, _this$socket3;
		const { room, guest } = this.options;
		const { token, sid, name } = this;
		const hello = {
			t: "hello",
			v: 1,
			room,
			guest,
			n: name,
			token,
			cap: ["combo", "pts"],
			pos: (_this$position = this.position) !== null && _this$position !== void 0 ? _this$position : void 0,
			sid
		};
		(_this$socket3 = this.socket) === null || _this$socket3 === void 0 || _this$socket3.send(encode(hello));
	}
	/** The connection is dead if nothing comes for so long. */
	listen(ms) {
		clearTimeout(this.check);
		this.heardAt = Date.now();
		const look = () => {
			var _this$socket4;
			if (this.silenceMs() >= ms) {
				this.lost(SILENT);
				return;
			}
			if (this.route.isCutting && this.inRoomSince !== null) (_this$socket4 = this.socket) === null || _this$socket4 === void 0 || _this$socket4.send("{\"t\":\"pong\"}");
			this.check = setTimeout(look, CHECK_EVERY_MS);
		};
		this.check = setTimeout(look, CHECK_EVERY_MS);
	}
	/** Time since the last frame; a clock that was set back counts as well. */
	silenceMs() {
		return Math.abs(Date.now() - this.heardAt);
	}
	receive(text) {
		const frame = readFrame(text);
		if (frame === null) return;
		if (this.inRoomSince !== null && this.silenceMs() > this.heartbeatMs + PONG_GRACE_MS) {
			this.connect();
			return;
		}
		this.heardAt = Date.now();
		switch (frame.t) {
			case "welcome":
				this.welcomed(frame);
				break;
			case "b":
				this.batch(frame);
				break;
			case "ok":
			case "history":
			case "who":
			case "held":
			case "err":
				this.outbox.answered(frame);
				break;
			case "ping":
				var _this$socket5;
				(_this$socket5 = this.socket) === null || _this$socket5 === void 0 || _this$socket5.send("{\"t\":\"pong\"}");
				break;
			case "bye": this.bidden(frame);
		}
		this.deliver();
	}
	/** Calls the handlers. If one closes the client, the rest waits for the next `start`, which resumes after it. */
	deliver() {
		while (this.phase === "running") {
			const event = this.pending.shift();
			if (event === void 0) return;
			callHandler(() => event(this.options.events));
		}
	}
	welcomed(welcome) {
		var _welcome$pos$o, _welcome$pos, _welcome$pos2, _welcome$hb, _state$app, _welcome$m, _welcome$gifts;
		[this.attempt, this.renewals] = [0, 0];
		this.inRoomSince = Date.now();
		const hasForgotten = this.position !== null && ((_welcome$pos$o = (_welcome$pos = welcome.pos) === null || _welcome$pos === void 0 ? void 0 : _welcome$pos.o) !== null && _welcome$pos$o !== void 0 ? _welcome$pos$o : 0) < this.position.o;
		this.position = (_welcome$pos2 = welcome.pos) !== null && _welcome$pos2 !== void 0 ? _welcome$pos2 : null;
		this.heartbeatMs = (_welcome$hb = welcome.hb) !== null && _welcome$hb !== void 0 ? _welcome$hb : this.heartbeatMs;
		this.aheadMs = welcome.now === void 0 ? 0 : welcome.now - Date.now();
		this.sid = welcome.sid;
		this.listen(this.heartbeatMs + PONG_GRACE_MS);
		this.renewBefore(welcome.until);
		this.probeLater();
		if (welcome.edges !== void 0 && welcome.edges.length > 0 && this.route.way === "socket") {
			var _this$edges2;
			this.edges = [(_this$edges2 = this.edges[this.edge % this.edges.length]) !== null && _this$edges2 !== void 0 ? _this$edges2 : "", ...welcome.edges];
			this.edge = 0;
		}
		const { state, ...rest } = welcome;
		const known = state === void 0 ? [] : [...state.chat, ...state.paid];
		if (state !== void 0 && hasForgotten) {
			var _state$pin;
			this.pending.push((events) => {
				var _events$welcome;
				return (_events$welcome = events.welcome) === null || _events$welcome === void 0 ? void 0 : _events$welcome.call(events, rest);
			});
			const pin = {
				t: "set",
				id: `pin-${Date.now()}`,
				ts: this.now(),
				k: "pin",
				v: (_state$pin = state.pin) !== null && _state$pin !== void 0 ? _state$pin : ""
			};
			this.tell([pin, ...known]);
		} else {
			for (const item of known) this.remember(item.id);
			this.pending.push((events) => {
				var _events$welcome2;
				return (_events$welcome2 = events.welcome) === null || _events$welcome2 === void 0 ? void 0 : _events$welcome2.call(events, welcome);
			});
		}
		if (state !== void 0) this.resetKeys(state);
		this.tell([...(_state$app = state === null || state === void 0 ? void 0 : state.app) !== null && _state$app !== void 0 ? _state$app : [], ...(_welcome$m = welcome.m) !== null && _welcome$m !== void 0 ? _welcome$m : []], welcome.d);
		this.tellCounters(welcome.s);
		this.pending.push((events) => {
			var _events$namedCounters, _welcome$n;
			return (_events$namedCounters = events.namedCounters) === null || _events$namedCounters === void 0 ? void 0 : _events$namedCounters.call(events, (_welcome$n = welcome.n) !== null && _welcome$n !== void 0 ? _welcome$n : {});
		});
		this.tellGiftTotals((_welcome$gifts = welcome.gifts) !== null && _welcome$gifts !== void 0 ? _welcome$gifts : Object.keys(this.giftTotals).length > 0 ? {} : void 0);
		this.outbox.connected();
	}
	batch({ o, e, m, d, s, n, gifts }) {
		var _this$position2;
		const epoch = e !== null && e !== void 0 ? e : (_this$position2 = this.position) === null || _this$position2 === void 0 ? void 0 : _this$position2.e;
		this.position = epoch === void 0 ? null : {
			e: epoch,
			o
		};
		this.tell(m !== null && m !== void 0 ? m : [], d);
		this.tellCounters(s);
		if (n !== void 0) this.pending.push((events) => {
			var _events$namedCounters2;
			return (_events$namedCounters2 = events.namedCounters) === null || _events$namedCounters2 === void 0 ? void 0 : _events$namedCounters2.call(events, n);
		});
		this.tellGiftTotals(gifts && {
			...this.giftTotals,
			...gifts
		});
	}
	tellGiftTotals(totals) {
		if (totals === void 0) return;
		this.giftTotals = totals;
		this.pending.push((events) => {
			var _events$giftTotals;
			return (_events$giftTotals = events.giftTotals) === null || _events$giftTotals === void 0 ? void 0 : _events$giftTotals.call(events, totals);
		});
	}
	tell(items, leftOut = {}) {
		const news = items.filter((item) => this.remember(item.id) || item.combo !== void 0);
		const over = Object.entries(leftOut).filter(([lane]) => lane !== AMBIENT).reduce((sum, [, count]) => sum + Number(count), 0);
		if (news.length > 0 || over > 0) this.pending.push((events) => {
			var _events$items;
			return (_events$items = events.items) === null || _events$items === void 0 ? void 0 : _events$items.call(events, news, over);
		});
		const changes = news.filter((item) => item.t === "set");
		if (changes.length > 0) this.changeKeys(changes);
	}
	resetKeys({ kv = {}, pin = "", mode = {} }) {
		this.keys = new Map(Object.entries(kv).map(([key, { v }]) => [key, v]));
		this.changeKeys([{
			k: "pin",
			v: pin
		}, {
			k: "mode",
			v: JSON.stringify(mode)
		}]);
	}
	changeKeys(changes) {
		for (const { k = "", v = "" } of changes) if (v === "") this.keys.delete(k);
		else this.keys.set(k, v);
		const keys = new Map(this.keys);
		this.pending.push((events) => {
			var _events$keys;
			return (_events$keys = events.keys) === null || _events$keys === void 0 ? void 0 : _events$keys.call(events, keys);
		});
	}
	/** Whether it is news. */
	remember(id) {
		if (this.seen.has(id)) return false;
		this.seen.add(id);
		if (this.seen.size > MAX_SEEN) {
			const oldest = this.seen.values().next();
			if (oldest.done !== true) this.seen.delete(oldest.value);
		}
		return true;
	}
	tellCounters(counters) {
		if (counters === void 0 || this.counters !== null && counters.v < this.counters.v) return;
		this.counters = counters;
		this.pending.push((events) => {
			var _events$counters;
			return (_events$counters = events.counters) === null || _events$counters === void 0 ? void 0 : _events$counters.call(events, counters);
		});
	}
	bidden(frame) {
		const { after_ms: afterMs, edges } = frame;
		this.byeAfterMs = afterMs !== null && afterMs !== void 0 ? afterMs : null;
		if (edges !== void 0 && edges.length > 0) {
			this.edges = edges;
			this.edge = -1;
		}
	}
	lost(code, reason) {
		const livedMs = this.inRoomSince === null ? null : Date.now() - this.inRoomSince;
		this.disconnect();
		if (code === ABNORMAL$1 || code === SILENT) this.route.broken(livedMs);
		if (code === TOKEN_IS_OVER && this.options.renew !== void 0 && this.renewals < MAX_RENEWALS) {
			this.renewThenConnect(reason);
			return;
		}
		if (FINAL_CODES.includes(code)) {
			this.close();
			if (code === TOKEN_IS_OVER) this.phase = "expired";
			callHandler(() => {
				var _this$options$events$, _this$options$events;
				return (_this$options$events$ = (_this$options$events = this.options.events).lost) === null || _this$options$events$ === void 0 ? void 0 : _this$options$events$.call(_this$options$events, null, code, this.route.way, reason);
			});
			return;
		}
		if (!(livedMs !== null && code === ABNORMAL$1 && this.byeAfterMs === null)) this.edge += 1;
		this.later(code, reason, () => this.connect());
	}
	/** Asks for a newer token until the application answers; then it is tried. */
	renewThenConnect(reason) {
		this.later(TOKEN_IS_OVER, reason, () => {
			this.retry = null;
			const { generation } = this;
			this.requestToken().then(() => {
				if (generation !== this.generation) return;
				this.renewals += 1;
				this.connect();
			}, () => {
				if (generation === this.generation) this.renewThenConnect(reason);
			});
		});
	}
	/** Keeps the application's token for the next hello, unless another was set meanwhile. */
	async requestToken() {
		var _await$renew;
		const { token: before, options: { renew } } = this;
		const token = (_await$renew = await (renew === null || renew === void 0 ? void 0 : renew())) !== null && _await$renew !== void 0 ? _await$renew : null;
		if (token !== null && this.token === before) this.token = token;
		return token;
	}
	/** Runs the next try after a pause, which the server names or which grows. */
	later(code, reason, run) {
		var _this$byeAfterMs, _PAUSES_MS$code;
		const delay = (_this$byeAfterMs = this.byeAfterMs) !== null && _this$byeAfterMs !== void 0 ? _this$byeAfterMs : ((_PAUSES_MS$code = PAUSES_MS[code]) !== null && _PAUSES_MS$code !== void 0 ? _PAUSES_MS$code : 0) + retryDelayMs(this.attempt, this.random());
		const isBidden = this.byeAfterMs !== null;
		this.byeAfterMs = null;
		this.attempt += 1;
		this.retry = {
			timer: setTimeout(run, delay),
			run,
			isBidden
		};
		callHandler(() => {
			var _this$options$events$2, _this$options$events2;
			return (_this$options$events$2 = (_this$options$events2 = this.options.events).lost) === null || _this$options$events$2 === void 0 ? void 0 : _this$options$events$2.call(_this$options$events2, delay, code, this.route.way, reason);
		});
	}
	/** Has a newer token ready before the one in use ends. */
	renewBefore(until) {
		clearTimeout(this.renewal);
		if (until === void 0 || this.options.renew === void 0) return;
		const leftMs = until - this.now();
		const delay = Math.max(leftMs - RENEW_AHEAD_MS, leftMs / 3, MIN_RENEW_MS);
		this.renewal = setTimeout(() => void this.renewNow(until), Math.min(delay, MAX_TIMER_MS));
	}
	async renewNow(until) {
		const { generation } = this;
		const token = await this.requestToken().catch(() => null);
		if (generation !== this.generation) return;
		if (token === null) this.renewBefore(until);
		else await this.presentToken(token, () => this.renewBefore(until));
	}
	async presentToken(token, refused) {
		if (this.route.way === "http") {
			this.connect();
			return;
		}
		const { generation } = this;
		const answer = await this.send({
			t: "token",
			c: this.newId(),
			token
		});
		if (generation !== this.generation) return;
		if (answer.ok) this.renewBefore(answer.until);
		else refused();
	}
	newId() {
		const part = () => Math.floor(this.random() * 4294967296).toString(36);
		return `${Date.now().toString(36)}-${part()}${part()}`;
	}
};
/** Full jitter: anything up to a ceiling that doubles. */
function retryDelayMs(attempt, random) {
	return Math.min(MAX_DELAY_MS, BASE_DELAY_MS * 2 ** Math.min(attempt, 10)) * random;
}
function openBrowserSocket(url, events) {
	const socket = new WebSocket(url, PROTOCOL);
	socket.onopen = () => events.opened();
	socket.onmessage = (message) => {
		if (typeof message.data === "string") events.text(message.data);
	};
	socket.onclose = (close) => events.closed(close.code, close.reason);
	return {
		send: (text) => socket.send(text),
		close: () => socket.close(1e3)
	};
}
// src/qoe/reporter.ts
/**
* Measures start-up, stalls and play time, and reports them as CMCD version 2 events (CTA-5004-B).
*
* In: the states of a player. Out: a record when playback starts or stops, and every 30 s between. Each record has
* only what is new, so any edge can take it. It names no global but timers: mini programs use it too.
*/
/** Values of the key `sta`. */
var STATES$1 = {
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
var QoeReporter = class {
	constructor(platform) {
		_defineProperty(this, "platform", void 0);
		_defineProperty(this, "state", "quit");
		_defineProperty(this, "sinceMs", 0);
		_defineProperty(this, "session", {
			id: "",
			protocol: "",
			records: 0
		});
		_defineProperty(this, "playedMs", 0);
		_defineProperty(this, "stallsMs", []);
		_defineProperty(this, "unsent", []);
		_defineProperty(this, "isWanted", true);
		_defineProperty(this, "timer", void 0);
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
			`sta=${STATES$1[this.state]}`,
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
// src/qoe/live-player.ts
/** Connects WeChat's `<live-player>` to a reporter. */
/** Codes of the event `statechange`. */
var STATES = {
	2003: "playing",
	2004: "playing",
	2006: "ended",
	2007: "stalled",
	2103: "stalled",
	[-2301]: "failed"
};
var FLV_URL = /^(https?:.+)\/([^/?]+\/[^/?]+)\.flv(\?.*)?$/;
var LivePlayerQoe = class {
	constructor(wx) {
		_defineProperty(this, "reporter", void 0);
		_defineProperty(this, "url", null);
		_defineProperty(this, "bufferedMs", null);
		_defineProperty(this, "isDestroyed", false);
		const send = (data) => new Promise((resolve, fail) => {
			if (this.url === null) fail(/* @__PURE__ */ new Error("no stream of HTTP-FLV"));
			else wx.request({
				url: this.url,
				method: "POST",
				header: { "content-type": CONTENT_TYPE },
				data,
				success: ({ statusCode }) => resolve(statusCode),
				fail
			});
		});
		this.reporter = new QoeReporter({
			send,
			now: () => Date.now(),
			latencyMs: () => this.bufferedMs
		});
	}
	/** The player is given this URL of HTTP-FLV. Reports go to the same edge with the same credentials. */
	start(src) {
		this.stop();
		this.url = FLV_URL.test(src) ? src.replace(FLV_URL, "$1/qoe/$2$3") : null;
		this.isDestroyed = false;
		this.reporter.start("flv");
	}
	/** Takes the `detail` of `statechange`. */
	stateChanged({ code }) {
		const state = STATES[code];
		if (state !== void 0 && !this.isDestroyed) this.reporter.enter(state);
	}
	/** Takes the `detail` of `netstatus`. WeChat's typings declare its `info` as a string, although it is an object. */
	netStatus({ info }) {
		var _info$videoCache;
		this.bufferedMs = typeof info === "string" ? null : (_info$videoCache = info.videoCache) !== null && _info$videoCache !== void 0 ? _info$videoCache : null;
	}
	/** The page is hidden. Reports continue when the player plays again. */
	stop() {
		this.reporter.enter("quit");
	}
	/** The page is closed. Late events of the player are ignored. */
	destroy() {
		this.isDestroyed = true;
		this.stop();
	}
};
// src/show/cards.ts
var PREFIX = "card.";
/** The options that a counter can have. */
var MAX_BUTTONS = 16;
/** Without `URL`, which mini programs lack. */
var isWebUrl = (text) => typeof text === "string" && /^https?:\/\/[^\s/]\S*$/i.test(text);
/** The cards among a room's keys. */
function cardsOf(keys) {
	return [...keys].flatMap(([key, value]) => key.startsWith(PREFIX) && readCard(key.slice(5), value) || []);
}
function readCard(id, value) {
	const { kind, title, buttons, price, url, image, max, closed } = fieldsOf(parse(value));
	if (typeof kind !== "string" || typeof title !== "string") return null;
	return {
		id,
		kind,
		title,
		buttons: Array.isArray(buttons) ? buttons.slice(0, MAX_BUTTONS).flatMap(readButton) : [],
		...typeof price === "string" || typeof price === "number" ? { price: String(price) } : {},
		...isWebUrl(url) ? { url } : {},
		...isWebUrl(image) ? { image } : {},
		...typeof max === "number" ? { max } : {},
		...closed === true ? { closed } : {}
	};
}
function readButton(value) {
	const { label, option } = fieldsOf(value);
	return typeof label === "string" ? [typeof option === "string" ? {
		label,
		option
	} : { label }] : [];
}
function parse(text) {
	try {
		return JSON.parse(text);
	} catch (_unused) {
		return null;
	}
}
function fieldsOf(value) {
	return typeof value === "object" && value !== null ? value : {};
}
// src/talk/pause.ts
var FINAL = {
	4001: "This page does not fit the server any more. Reload it to chat.",
	4002: "This page does not fit the server any more. Reload it to chat.",
	4003: "Your access to this chat has ended. Open the room again from where you came.",
	4005: "You were removed from this chat.",
	4014: "The chat went on in another window. Reload this page to chat here."
};
var WHY = {
	4003: "Your access is being renewed.",
	4004: "The chat of this room is not open yet.",
	4008: "Your connection is too slow for this chat.",
	4010: "There are too many connections from your network.",
	4012: "The server is restarting.",
	4013: "The server is busy."
};
/** Why there is no chat. */
function reasonOf({ until, code, way, isOffline, isGuest = false }) {
	var _FINAL$code, _WHY$code;
	if (until === null && code === 4003 && isGuest) return "This chat admits no guests. Open it with a token.";
	if (until === null) return (_FINAL$code = FINAL[code]) !== null && _FINAL$code !== void 0 ? _FINAL$code : "This chat is closed to you.";
	if (isOffline) return "You are offline.";
	if (way === "http" && WHY[code] === void 0) return "The chat connection does not get through. Trying another way.";
	return (_WHY$code = WHY[code]) !== null && _WHY$code !== void 0 ? _WHY$code : "The chat connection was lost.";
}
// src/talk/mini-program.ts
/**
* The room client for WeChat mini programs, which have neither `WebSocket` nor `fetch` but functions of `wx`.
*
* In: `wx`, or what has the same functions. Out: what `Options.open` and `Options.post` of the client take. `npm
* run examples` makes one file of both for `docs/examples/miniprogram`.
*/
/** No close frame came (RFC 6455, 7.1.5): what an error means. */
var ABNORMAL = 1006;
/** WeChat ends a request after 60 s by default, even while data arrives. The client detects a dead stream itself. */
var STREAM_TIMEOUT_MS = 864e5;
/** Opens sockets by `wx.connectSocket`. */
function socketsOf(wx) {
	return (url, events) => {
		const task = wx.connectSocket({
			url,
			protocols: [PROTOCOL]
		});
		let [isOver, isClosed] = [false, false];
		const close = () => {
			isClosed = true;
			task.close({ code: 1e3 });
		};
		const end = (code, reason) => {
			if (isOver) return;
			isOver = true;
			events.closed(code, reason);
		};
		task.onOpen(() => isClosed ? close() : events.opened());
		task.onMessage(({ data }) => {
			if (typeof data === "string") events.text(data);
		});
		task.onClose(({ code, reason }) => end(code !== null && code !== void 0 ? code : ABNORMAL, reason));
		task.onError(() => end(ABNORMAL));
		return {
			send: (text) => task.send({ data: text }),
			close
		};
	};
}
/** Sends requests by `wx.request`, and reads their answers as they come (base library 2.20.2 or later). */
function postsOf(wx) {
	return (url, body, exchange) => {
		let [hasHead, hasPart] = [false, false];
		const head = (status, header) => {
			if (hasHead) return;
			hasHead = true;
			const field = (name) => {
				var _Object$entries$find$, _Object$entries$find;
				return (_Object$entries$find$ = (_Object$entries$find = Object.entries(header).find(([key]) => key.toLowerCase() === name)) === null || _Object$entries$find === void 0 ? void 0 : _Object$entries$find[1]) !== null && _Object$entries$find$ !== void 0 ? _Object$entries$find$ : "";
			};
			const retryAfter = Number(field("retry-after") || NaN);
			exchange.head(status, field("content-type"), Number.isFinite(retryAfter) ? retryAfter : null);
		};
		const read = utf8Lines((text) => exchange.part(text));
		const task = wx.request({
			url,
			method: "POST",
			data: body,
			enableChunked: true,
			dataType: "text",
			...exchange.isStream === true ? { timeout: STREAM_TIMEOUT_MS } : {},
			success: ({ statusCode, header, data }) => {
				head(statusCode, header);
				if (!hasPart && typeof data === "string") exchange.part(data);
			},
			complete: () => {
				read(null);
				exchange.end();
			}
		});
		task.onHeadersReceived(({ header, statusCode }) => head(statusCode !== null && statusCode !== void 0 ? statusCode : 200, header));
		task.onChunkReceived(({ data }) => {
			hasPart = true;
			read(data);
		});
		return () => task.abort();
	};
}
/** Decodes UTF-8 line by line, because a chunk may end within a character; mini programs have no TextDecoder. */
function utf8Lines(tell) {
	const NEWLINE = 10;
	let rest = [];
	return (chunk) => {
		rest = rest.concat(Array.from(new Uint8Array(chunk !== null && chunk !== void 0 ? chunk : /* @__PURE__ */ new ArrayBuffer(0))));
		const end = chunk === null ? rest.length : rest.lastIndexOf(NEWLINE) + 1;
		const escaped = rest.slice(0, end).map((byte) => `%${byte.toString(16).padStart(2, "0")}`);
		rest = rest.slice(end);
		try {
			if (end > 0) tell(decodeURIComponent(escaped.join("")));
		} catch (_unused) {}
	};
}
exports.LivePlayerQoe = LivePlayerQoe;
exports.RoomClient = RoomClient;
exports.cardsOf = cardsOf;
exports.postsOf = postsOf;
exports.reasonOf = reasonOf;
exports.socketsOf = socketsOf;
