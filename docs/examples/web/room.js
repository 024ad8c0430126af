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
	} catch {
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
	post;
	url;
	events;
	stops = /* @__PURE__ */ new Set();
	credentials = {};
	isOver = false;
	/** The code of the last word, if there was one. */
	code = ABNORMAL$2;
	constructor(post, url, events) {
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
				isStream = status === 200 && type.startsWith("text/event-stream");
				if (isStream) return;
				this.code = isProblem(type) ? CODES[status] ?? ABNORMAL$2 : ABNORMAL$2;
				if (retryAfterS !== null) this.tell({
					t: "bye",
					code: this.code,
					after_ms: retryAfterS * 1e3
				});
			},
			part: (text) => {
				if (!isStream) {
					refusal = (refusal + text).slice(0, MAX_EVENT_CHARS);
					return;
				}
				const lines = (rest + text).split("\n");
				rest = lines.pop() ?? "";
				for (const line of lines) this.line(line);
				if (rest.length > MAX_EVENT_CHARS) this.end();
			},
			end: () => this.end(detailOf(refusal))
		});
	}
	line(line) {
		if (line.startsWith("data: ")) {
			const text = line.slice(6);
			const frame = readFrame(text);
			if (frame?.t === "bye") this.code = Number(frame["code"] ?? ABNORMAL$2);
			if (!this.isOver) this.events.text(text);
		} else if (line.startsWith(":")) this.tell({ t: "ping" });
	}
	say(body, c) {
		let [status, answer] = [0, ""];
		this.request(body, {
			head: (got) => status = got,
			part: (text) => answer += text,
			end: () => {
				if (readFrame(answer) !== null) this.tell(answer);
				else if (status === 0) this.end();
				else if (status !== 204) this.tell({
					t: "err",
					c,
					code: REFUSALS[status] ?? "unavailable",
					retry_ms: RETRY_MS
				});
			}
		});
	}
	request(body, exchange) {
		let abort;
		const stop = () => abort?.();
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
		} catch {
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
		const response = await fetch(url, {
			method: "POST",
			body,
			signal: stop.signal,
			cache: "no-store",
			credentials: "same-origin"
		});
		const retryAfter = Number(response.headers.get("retry-after") ?? NaN);
		exchange.head(response.status, response.headers.get("content-type") ?? "", Number.isFinite(retryAfter) ? retryAfter : null);
		const [reader, decoder] = [response.body?.getReader(), new TextDecoder()];
		for (;;) {
			const part = await reader?.read();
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
	transmit;
	waiting = /* @__PURE__ */ new Map();
	/** Ids of frames that are to be sent again, in order; the first is on its way. */
	backlog = [];
	pause;
	isConnected = false;
	constructor(transmit) {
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
		const c = frame["c"];
		const waiting = typeof c === "string" ? this.waiting.get(c) : void 0;
		if (waiting === void 0 || typeof c !== "string") return;
		const answer = answerOf(frame);
		const isLate = this.backlog[0] === c;
		if (!answer.ok && TOO_SOON.includes(answer.code) && (answer.retryMs ?? Infinity) <= MAX_PAUSE_MS && (isLate || waiting.isRepeatable) && waiting.retries < MAX_RETRIES) {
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
		const next = this.waiting.get(this.backlog[0] ?? "");
		if (next !== void 0) this.transmit(next.text);
	}
};
function answerOf(frame) {
	if (frame.t === "held") return {
		ok: false,
		code: "held"
	};
	if (frame.t === "who") return {
		ok: true,
		id: "",
		fanout: "",
		users: frame["u"] ?? [],
		online: frame["on"]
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
	current = "socket";
	refused = 0;
	cut = 0;
	probeMs = FIRST_PROBE_MS;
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
var MAX_TIMER_MS = 2147483647;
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
	options;
	/** `expired` is closed for lack of a valid token, which `setToken` can remedy. */
	phase = "new";
	/** Counts disconnects, so that asynchronous work can tell that its connection is gone. */
	generation = 0;
	/** Events that wait until the frame that caused them is fully applied. */
	pending = [];
	socket = null;
	/** A WebSocket that is being opened beside the event stream. */
	candidate = null;
	position = null;
	attempt = 0;
	renewals = 0;
	edge = 0;
	byeAfterMs = null;
	edges;
	/** When the welcome came; null outside of the room. */
	inRoomSince = null;
	heardAt = 0;
	likes = 0;
	likesTimer;
	check;
	renewal;
	probe;
	/** The next try, while it is waited for; `isBidden` when the server named its time. */
	retry = null;
	token;
	sid;
	name;
	keys = /* @__PURE__ */ new Map();
	heartbeatMs = 25e3;
	/** How far the server's clock is ahead of this one. */
	aheadMs = 0;
	seen = /* @__PURE__ */ new Set();
	outbox = new Outbox((text) => this.socket?.send(text));
	route = new Route();
	counters = null;
	giftTotals = {};
	random;
	constructor(options) {
		this.options = options;
		this.edges = options.edges;
		this.token = options.token;
		this.name = options.name;
		this.random = options.random ?? Math.random;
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
		if (this.phase === "new" && isNetworkNew) return this.start();
		if (this.phase !== "running" || this.retry?.isBidden === true) return;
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
		const place = typeof before === "object" ? `${before.ts}-${before.o ?? 0}` : before;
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
			this.socket?.send(JSON.stringify({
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
		} catch {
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
			const named = this.options.edges;
			const base = (named[this.edge % named.length] ?? named[0] ?? "").replace(/\/$/, "");
			own = openByHttp(this.options.post ?? postByFetch, `${base}/sse/${this.options.room}`, events);
		} else {
			const base = (this.edges[this.edge % this.edges.length] ?? "").replace(/^http/, "ws").replace(/\/$/, "");
			own = (this.options.open ?? openBrowserSocket)(`${base}/ws`, events);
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
			} catch {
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
		const { socket, candidate } = this;
		this.generation += 1;
		this.socket = this.candidate = null;
		this.inRoomSince = null;
		this.outbox.disconnected();
		for (const timer of [
			this.retry?.timer,
			this.check,
			this.renewal,
			this.probe
		]) clearTimeout(timer);
		this.retry = null;
		socket?.close();
		candidate?.close();
	}
	sayHello() {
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
			pos: this.position ?? void 0,
			sid
		};
		this.socket?.send(encode(hello));
	}
	/** The connection is dead if nothing comes for so long. */
	listen(ms) {
		clearTimeout(this.check);
		this.heardAt = Date.now();
		const look = () => {
			if (this.silenceMs() >= ms) {
				this.lost(SILENT);
				return;
			}
			if (this.route.isCutting && this.inRoomSince !== null) this.socket?.send("{\"t\":\"pong\"}");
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
				this.socket?.send("{\"t\":\"pong\"}");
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
		[this.attempt, this.renewals] = [0, 0];
		this.inRoomSince = Date.now();
		const hasForgotten = this.position !== null && (welcome.pos?.o ?? 0) < this.position.o;
		this.position = welcome.pos ?? null;
		this.heartbeatMs = welcome.hb ?? this.heartbeatMs;
		this.aheadMs = welcome.now === void 0 ? 0 : welcome.now - Date.now();
		this.sid = welcome.sid;
		this.listen(this.heartbeatMs + PONG_GRACE_MS);
		this.renewBefore(welcome.until);
		this.probeLater();
		if (welcome.edges !== void 0 && welcome.edges.length > 0 && this.route.way === "socket") {
			this.edges = [this.edges[this.edge % this.edges.length] ?? "", ...welcome.edges];
			this.edge = 0;
		}
		const { state, ...rest } = welcome;
		const known = state === void 0 ? [] : [...state.chat, ...state.paid];
		if (state !== void 0 && hasForgotten) {
			this.pending.push((events) => events.welcome?.(rest));
			const pin = {
				t: "set",
				id: `pin-${Date.now()}`,
				ts: this.now(),
				k: "pin",
				v: state.pin ?? ""
			};
			this.tell([pin, ...known]);
		} else {
			for (const item of known) this.remember(item.id);
			this.pending.push((events) => events.welcome?.(welcome));
		}
		if (state !== void 0) this.resetKeys(state);
		this.tell([...state?.app ?? [], ...welcome.m ?? []], welcome.d);
		this.tellCounters(welcome.s);
		this.pending.push((events) => events.namedCounters?.(welcome.n ?? {}));
		this.tellGiftTotals(welcome.gifts ?? (Object.keys(this.giftTotals).length > 0 ? {} : void 0));
		this.outbox.connected();
	}
	batch({ o, e, m, d, s, n, gifts }) {
		const epoch = e ?? this.position?.e;
		this.position = epoch === void 0 ? null : {
			e: epoch,
			o
		};
		this.tell(m ?? [], d);
		this.tellCounters(s);
		if (n !== void 0) this.pending.push((events) => events.namedCounters?.(n));
		this.tellGiftTotals(gifts && {
			...this.giftTotals,
			...gifts
		});
	}
	tellGiftTotals(totals) {
		if (totals === void 0) return;
		this.giftTotals = totals;
		this.pending.push((events) => events.giftTotals?.(totals));
	}
	tell(items, leftOut = {}) {
		const news = items.filter((item) => this.remember(item.id) || item.combo !== void 0);
		const over = Object.entries(leftOut).filter(([lane]) => lane !== AMBIENT).reduce((sum, [, count]) => sum + Number(count), 0);
		if (news.length > 0 || over > 0) this.pending.push((events) => events.items?.(news, over));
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
		this.pending.push((events) => events.keys?.(keys));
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
		this.pending.push((events) => events.counters?.(counters));
	}
	bidden(frame) {
		const { after_ms: afterMs, edges } = frame;
		this.byeAfterMs = afterMs ?? null;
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
			callHandler(() => this.options.events.lost?.(null, code, this.route.way, reason));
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
		const { token: before, options: { renew } } = this;
		const token = await renew?.() ?? null;
		if (token !== null && this.token === before) this.token = token;
		return token;
	}
	/** Runs the next try after a pause, which the server names or which grows. */
	later(code, reason, run) {
		const delay = this.byeAfterMs ?? (PAUSES_MS[code] ?? 0) + retryDelayMs(this.attempt, this.random());
		const isBidden = this.byeAfterMs !== null;
		this.byeAfterMs = null;
		this.attempt += 1;
		this.retry = {
			timer: setTimeout(run, delay),
			run,
			isBidden
		};
		callHandler(() => this.options.events.lost?.(delay, code, this.route.way, reason));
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
	reporter;
	url = null;
	bufferedMs = null;
	isDestroyed = false;
	constructor(wx) {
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
		this.bufferedMs = typeof info === "string" ? null : info.videoCache ?? null;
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
	if (until === null && code === 4003 && isGuest) return "This chat admits no guests. Open it with a token.";
	if (until === null) return FINAL[code] ?? "This chat is closed to you.";
	if (isOffline) return "You are offline.";
	if (way === "http" && WHY[code] === void 0) return "The chat connection does not get through. Trying another way.";
	return WHY[code] ?? "The chat connection was lost.";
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
		task.onClose(({ code, reason }) => end(code ?? ABNORMAL, reason));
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
			const field = (name) => Object.entries(header).find(([key]) => key.toLowerCase() === name)?.[1] ?? "";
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
		task.onHeadersReceived(({ header, statusCode }) => head(statusCode ?? 200, header));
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
		rest = rest.concat(Array.from(new Uint8Array(chunk ?? /* @__PURE__ */ new ArrayBuffer(0))));
		const end = chunk === null ? rest.length : rest.lastIndexOf(NEWLINE) + 1;
		const escaped = rest.slice(0, end).map((byte) => `%${byte.toString(16).padStart(2, "0")}`);
		rest = rest.slice(end);
		try {
			if (end > 0) tell(decodeURIComponent(escaped.join("")));
		} catch {}
	};
}
// src/talk/web-page.ts
/** Reconnects at once when the browser changes its network or wakes up. The result stops that. */
function followNetwork(client) {
	const lifetime = new AbortController();
	const on = (target, name, listener) => {
		target.addEventListener(name, listener);
		lifetime.signal.addEventListener("abort", () => target.removeEventListener(name, listener));
	};
	const reconnect = () => {
		if (client.isStarted) client.wake(true);
	};
	on(window, "online", reconnect);
	on(window, "offline", reconnect);
	on(window, "pageshow", () => client.wake());
	on(document, "visibilitychange", () => {
		if (!document.hidden) client.wake();
	});
	return () => lifetime.abort();
}
export { LivePlayerQoe, RoomClient, followNetwork, postsOf, reasonOf, socketsOf };
