// src/base/claims.ts
/** The claims of a JWT, unverified; none if it is something else. */
function claimsOf(token) {
	try {
		return { ...JSON.parse(atob((token?.split(".")[1] ?? "").replace(/-/g, "+").replace(/_/g, "/"))) };
	} catch {
		return {};
	}
}
var RESPONSE = "tidewater:token";
// src/element/index.ts
/**
* `<tidewater-room>`: a room's player, chat and cards in one tag. Importing `tidewater-client/element` defines it.
*
* It shows the edge's watch page in a frame, so it needs no player library and always matches the server. The
* application supplies tokens and takes payments through the element's handlers.
*/
var TAG = "tidewater-room";
var STYLE = ":host{display:block;height:min(100dvh,44rem)}:host([hidden]){display:none}iframe{display:block;width:100%;height:100%;border:0}";
/** A server that renders the application imports this module without a DOM. */
var Base = typeof HTMLElement === "undefined" ? class {} : HTMLElement;
/** Takes the attributes `edge`, `room`, and optionally `token`, `protocol`, `lang` and `title`. */
var TidewaterRoom = class extends Base {
	static observedAttributes = [
		"edge",
		"room",
		"token",
		"protocol",
		"lang",
		"title"
	];
	frame = null;
	given = {};
	isDue = false;
	listener = (event) => void this.receive(event);
	/** The message of an error that `order` or `buy` throws is shown to the viewer. */
	get handlers() {
		return this.given;
	}
	set handlers(handlers) {
		this.given = handlers;
		this.announce();
	}
	connectedCallback() {
		const early = Object.getOwnPropertyDescriptor(this, "handlers");
		if (early !== void 0 && Reflect.deleteProperty(this, "handlers")) this.handlers = early.value;
		if (this.shadowRoot === null) addStyle(this.attachShadow({ mode: "open" }));
		window.addEventListener("message", this.listener);
		this.loadSoon();
	}
	disconnectedCallback() {
		window.removeEventListener("message", this.listener);
		this.unload();
	}
	attributeChangedCallback(name, before, value) {
		if (before === value) return;
		if (name === "title") this.frame?.setAttribute(name, value ?? "");
		else if (name === "token" && value && userOf(value) === userOf(before) && this.frame !== null) this.post({
			type: RESPONSE,
			token: value
		});
		else this.loadSoon();
	}
	/** Attributes and handlers that are set together cause one load. */
	loadSoon() {
		this.unload();
		if (this.isDue) return;
		this.isDue = true;
		queueMicrotask(() => {
			this.isDue = false;
			if (this.isConnected) this.load();
		});
	}
	load() {
		const [edge, room] = [this.getAttribute("edge"), this.getAttribute("room")];
		if (!edge || !room) return;
		const url = new URL(`${edge.replace(/\/$/, "")}/watch/${room.split("/").map(encodeURIComponent).join("/")}?embed`, location.href);
		if (!/^https?:$/.test(url.protocol)) throw new Error(`<${TAG}>: edge must be an HTTP(S) URL, not ${edge}`);
		const lang = this.closest("[lang]")?.getAttribute("lang");
		for (const [name, value] of [["protocol", this.getAttribute("protocol")], ["lang", lang]]) if (value) url.searchParams.set(name, value);
		url.hash = new URLSearchParams({
			embedder: location.origin,
			token: this.getAttribute("token") ?? ""
		}).toString();
		const allow = "autoplay; fullscreen; picture-in-picture; clipboard-write";
		this.frame = Object.assign(document.createElement("iframe"), {
			title: this.title || room,
			allow,
			src: url.href
		});
		this.shadowRoot?.append(this.frame);
	}
	unload() {
		this.frame?.remove();
		this.frame = null;
	}
	async receive({ source, origin, data }) {
		const { frame } = this;
		if (frame === null || source !== frame.contentWindow || origin !== new URL(frame.src).origin) return;
		if (data?.type === "tidewater:ready") this.announce();
		else if (data?.type === "tidewater:token-request") {
			const token = this.given.renew === void 0 ? this.getAttribute("token") || null : await this.given.renew();
			if (frame === this.frame) this.post({
				type: RESPONSE,
				token
			});
		} else if (data?.type === "tidewater:call") {
			const result = await this.call(data.handler, data.argument);
			if (frame === this.frame) this.post({
				type: "tidewater:result",
				id: data.id,
				...result
			});
		}
	}
	async call(handler, argument) {
		try {
			const value = await this.given[handler === "order" ? "order" : "buy"]?.(argument);
			return handler === "order" ? { value } : {};
		} catch (error) {
			return { error: error instanceof Error ? error.message : "" };
		}
	}
	announce() {
		this.post({
			type: "tidewater:handlers",
			handlers: ["order", "buy"].filter((name) => this.given[name] !== void 0)
		});
	}
	post(message) {
		this.frame?.contentWindow?.postMessage({
			...message,
			room: this.getAttribute("room")
		}, new URL(this.frame.src).origin);
	}
};
/** A strict content security policy allows only the first way, and Safari before 16.4 has only the second. */
function addStyle(root) {
	try {
		const sheet = new CSSStyleSheet();
		sheet.replaceSync(STYLE);
		root.adoptedStyleSheets = [sheet];
	} catch {
		root.append(Object.assign(document.createElement("style"), { textContent: STYLE }));
	}
}
function userOf(token) {
	return token ? claimsOf(token)["sub"] ?? "" : null;
}
if (typeof customElements !== "undefined" && customElements.get(TAG) === void 0) customElements.define(TAG, TidewaterRoom);
export { TidewaterRoom };
