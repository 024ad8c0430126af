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
// src/talk/http-socket.ts
/**
* A socket made of an event stream and of requests, for networks that cut WebSocket (docs/rooms.md).
*
* In: the frames a client would send on a WebSocket. Out: the frames of the server, and the same close codes.
* The hello opens the stream; what else is said goes in requests of its own, which bring their answers.
*/
/** No close frame came (RFC 6455, 7.1.5). */
var ABNORMAL$1 = 1006;
/** Close codes for the status of a refused hello, as docs/rooms.md compares them. An older edge answers 400. */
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
/** What the server's own refusals are written in; others are those of a proxy. */
var PROBLEM = "application/problem+json";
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
	code = ABNORMAL$1;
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
		let [isStream, rest] = [false, ""];
		this.request(hello, {
			head: (status, type, retryAfterS) => {
				isStream = status === 200 && type.startsWith("text/event-stream");
				if (isStream) return;
				this.code = type.startsWith(PROBLEM) ? CODES[status] ?? ABNORMAL$1 : ABNORMAL$1;
				if (retryAfterS !== null) this.tell({
					t: "bye",
					code: this.code,
					after_ms: retryAfterS * 1e3
				});
			},
			part: (text) => {
				if (!isStream) return;
				const lines = (rest + text).split("\n");
				rest = lines.pop() ?? "";
				for (const line of lines) this.line(line);
				if (rest.length > MAX_EVENT_CHARS) this.end();
			},
			end: () => this.end()
		});
	}
	line(line) {
		if (line.startsWith("data: ")) {
			const text = line.slice(6);
			const frame = readFrame(text);
			if (frame?.t === "bye") this.code = Number(frame["code"] ?? ABNORMAL$1);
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
		const stop = this.post(this.url, body, {
			...exchange,
			end: () => {
				this.stops.delete(stop);
				if (!this.isOver) exchange.end();
			}
		});
		this.stops.add(stop);
	}
	tell(frame) {
		if (!this.isOver) this.events.text(typeof frame === "string" ? frame : JSON.stringify(frame));
	}
	end() {
		if (this.isOver) return;
		this.close();
		this.events.closed(this.code);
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
	"history"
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
	const { id = "", f: fanout = "", v: value, m: items, next, until, code = "unavailable", retry_ms: retryMs, why } = frame;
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
		until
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
* A client of a room: chat, likes, gifts, presence, application events and counters (docs/rooms.md).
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
/** Close codes: no close frame came (RFC 6455, 7.1.5); the others as docs/rooms.md has them. */
var ABNORMAL = 1006;
var TOKEN_IS_OVER = 4003;
var NOT_OPEN = 4004;
var SILENT = 4009;
var TOO_MANY = 4010;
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
	[TOO_MANY]: 5e3
};
/** See the module. */
var RoomClient = class {
	options;
	socket = null;
	position = null;
	attempt = 0;
	renewals = 0;
	edge = 0;
	byeAfterMs = null;
	edges;
	closedForGood = false;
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
	random;
	constructor(options) {
		this.options = options;
		this.edges = options.edges;
		this.token = options.token;
		this.name = options.name;
		this.random = options.random ?? Math.random;
	}
	/** Connects, and stays connected until `close`. */
	start() {
		this.connect();
	}
	/** Leaves for good. */
	close() {
		this.closedForGood = true;
		clearTimeout(this.likesTimer);
		this.disconnect();
		this.outbox.end();
	}
	/**
	* Tries now rather than later: the device has woken up, or is back on a network. A connection over another
	* network than before, or one that has said nothing for too long, is replaced.
	*/
	wake(isNetworkNew = false) {
		if (this.closedForGood || this.retry?.isBidden === true) return;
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
	/** Changes a guest's name. */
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
	send(frame) {
		if (this.closedForGood) return Promise.resolve({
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
			this.lost(ABNORMAL);
		}
	}
	/** Opens a connection. Beside another one it takes its place as soon as it is open. */
	dial(way, isProbe = false) {
		let own = null;
		const isCurrent = () => own !== null && this.socket === own;
		const events = {
			opened: () => {
				if (isProbe && own !== null) this.adopt(own);
				if (isCurrent()) this.sayHello();
			},
			text: (text) => {
				if (isCurrent()) this.receive(text);
			},
			closed: (code) => {
				if (isCurrent()) this.lost(code);
				else if (isProbe) this.probeLater();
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
		if (this.route.way !== "http" || this.inRoomSince === null) return;
		this.probe = setTimeout(() => {
			try {
				this.dial("socket", true);
			} catch {
				this.probeLater();
			}
		}, this.route.nextProbeMs());
	}
	adopt(socket) {
		if (this.route.way !== "http" || this.inRoomSince === null) {
			socket.close();
			return;
		}
		this.route.probed();
		this.disconnect();
		this.socket = socket;
		this.listen(WELCOME_TIMEOUT_MS);
	}
	/** Lets the connection go, without a word to the application. */
	disconnect() {
		const { socket } = this;
		this.socket = null;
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
			case "held":
			case "err":
				this.outbox.answered(frame);
				break;
			case "ping":
				this.socket?.send("{\"t\":\"pong\"}");
				break;
			case "bye": this.bidden(frame);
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
			this.options.events.welcome?.(rest);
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
			this.options.events.welcome?.(welcome);
		}
		if (state !== void 0) this.resetKeys(state);
		this.tell([...state?.app ?? [], ...welcome.m ?? []], welcome.d);
		this.tellCounters(welcome.s);
		this.options.events.namedCounters?.(welcome.n ?? {});
		this.outbox.connected();
	}
	batch({ o, e, m, d, s, n }) {
		const epoch = e ?? this.position?.e;
		this.position = epoch === void 0 ? null : {
			e: epoch,
			o
		};
		this.tell(m ?? [], d);
		this.tellCounters(s);
		if (n !== void 0) this.options.events.namedCounters?.(n);
	}
	tell(items, leftOut = {}) {
		const news = items.filter((item) => this.remember(item.id) || item.combo !== void 0);
		const over = Object.entries(leftOut).filter(([lane]) => lane !== AMBIENT).reduce((sum, [, count]) => sum + Number(count), 0);
		if (news.length > 0 || over > 0) this.options.events.items?.(news, over);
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
		this.options.events.keys?.(new Map(this.keys));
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
		this.options.events.counters?.(counters);
	}
	bidden(frame) {
		const { after_ms: afterMs, edges } = frame;
		this.byeAfterMs = afterMs ?? null;
		if (edges !== void 0 && edges.length > 0) {
			this.edges = edges;
			this.edge = -1;
		}
	}
	lost(code) {
		const livedMs = this.inRoomSince === null ? null : Date.now() - this.inRoomSince;
		this.disconnect();
		if (code === ABNORMAL || code === SILENT) this.route.broken(livedMs);
		if (code === TOKEN_IS_OVER && this.options.renew !== void 0 && this.renewals < MAX_RENEWALS) {
			this.renewThenConnect(this.options.renew);
			return;
		}
		if (FINAL_CODES.includes(code)) {
			this.closedForGood = true;
			this.outbox.end();
			this.options.events.lost?.(null, code, this.route.way);
			return;
		}
		if (!(livedMs !== null && code === ABNORMAL && this.byeAfterMs === null)) this.edge += 1;
		this.later(code, () => this.connect());
	}
	/** Asks for a newer token until the application answers; then it is tried. */
	renewThenConnect(renew) {
		this.later(TOKEN_IS_OVER, () => {
			this.retry = null;
			renew().then((token) => {
				if (this.closedForGood) return;
				this.renewals += 1;
				if (token !== null) this.token = token;
				this.connect();
			}, () => {
				if (!this.closedForGood) this.renewThenConnect(renew);
			});
		});
	}
	/** Runs the next try after a pause, which the server names or which grows. */
	later(code, run) {
		const delay = this.byeAfterMs ?? (PAUSES_MS[code] ?? 0) + retryDelayMs(this.attempt, this.random());
		const isBidden = this.byeAfterMs !== null;
		this.byeAfterMs = null;
		this.attempt += 1;
		this.retry = {
			timer: setTimeout(run, delay),
			run,
			isBidden
		};
		this.options.events.lost?.(delay, code, this.route.way);
	}
	/** Has a newer token ready before the one in use ends. */
	renewBefore(until) {
		clearTimeout(this.renewal);
		const { renew } = this.options;
		if (until === void 0 || renew === void 0) return;
		const leftMs = until - this.now();
		const delay = Math.max(leftMs - RENEW_AHEAD_MS, leftMs / 3, MIN_RENEW_MS);
		this.renewal = setTimeout(() => void this.renewNow(renew, until), Math.min(delay, MAX_TIMER_MS));
	}
	async renewNow(renew, until) {
		const { socket } = this;
		const token = await renew().catch(() => null);
		this.token = token ?? this.token;
		if (this.socket !== socket) return;
		if (token !== null && this.route.way === "http") {
			this.connect();
			return;
		}
		const answer = token === null ? null : await this.send({
			t: "token",
			c: this.newId(),
			token
		});
		if (this.socket === socket) this.renewBefore(answer?.ok === true ? answer.until : until);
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
	socket.onclose = (close) => events.closed(close.code);
	return {
		send: (text) => socket.send(text),
		close: () => socket.close(1e3)
	};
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
function reasonOf({ until, code, way, isOffline }) {
	if (until === null) return FINAL[code] ?? "This chat is closed to you.";
	if (isOffline) return "You are offline.";
	if (way === "http" && WHY[code] === void 0) return "The chat connection does not get through. Trying another way.";
	return WHY[code] ?? "The chat connection was lost.";
}
// src/talk/web-page.ts
/** Reconnects at once when the browser changes its network or wakes up. The result stops that. */
function followNetwork(client) {
	const lifetime = new AbortController();
	const on = (target, name, listener) => {
		target.addEventListener(name, listener);
		lifetime.signal.addEventListener("abort", () => target.removeEventListener(name, listener));
	};
	on(window, "online", () => client.wake(true));
	on(window, "pageshow", () => client.wake());
	on(document, "visibilitychange", () => {
		if (!document.hidden) client.wake();
	});
	return () => lifetime.abort();
}
export { RoomClient, followNetwork, reasonOf };
