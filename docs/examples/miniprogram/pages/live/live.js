/**
 * A live room: the stream in `<live-player>`, and chat, gifts and likes over it. Open it with `?room=live/…`.
 * With `&player=video` it plays MPEG-TS HLS in `<video>`, for categories that may not use `<live-player>`.
 *
 * What is played and who may talk comes from the app's back-end; the room client does the rest: it comes again
 * when the connection is lost, and tells nothing twice.
 */
const { LivePlayerQoe, RoomClient, cardsOf, postsOf, reasonOf, socketsOf } = require('../../lib/room');
const { ask } = require('../../lib/backend');

/** Lines kept on the screen. */
const MAX_LINES = 100;
/** What `<live-player>` says when it gives a stream up (statechange: the stream is gone, the server is away). */
const LOST = [-2301, 3001, 3002, 3003, 3005];
/** How long the player rests before it is given the stream again. */
const REPLAY_MS = 2000;
/** When the back-end is asked again that did not let the viewer in. */
const REENTER_MS = 10000;

/** Why something was not taken, for people. */
const WHY = {
  slow_mode: 'Not so fast', rate_limited: 'Not so fast', duplicate: 'You did that already', filtered: 'Some words are not welcome',
  muted: 'You are muted', forbidden: 'You may not talk here', too_long: 'That is too long', bad_order: 'The gift was not paid',
  exhausted: 'All gone', unauthorised: 'That is closed', unknown_counter: 'That is over',
};

Component({
  properties: { room: String, player: String },

  data: { title: '', host: '', src: '', online: 0, likes: 0, cards: [], lines: [], last: '', draft: '', coins: null, pause: '' },

  lifetimes: {
    attached() {
      // WeChat passes the parameters of a page's address as they are, percent-encoded.
      this.room = decodeURIComponent(this.data.room);
      this.keys = new Map();
      this.counters = {};
      this.qoe = new LivePlayerQoe(wx);
      this.onNetwork = ({ isConnected }) => isConnected && this.client && this.client.wake(true);
      wx.onNetworkStatusChange(this.onNetwork);
      this.enter();
    },
    detached() {
      // Requests that are under way check this when they return.
      this.isGone = true;
      wx.offNetworkStatusChange(this.onNetwork);
      clearTimeout(this.replay);
      clearTimeout(this.again);
      this.qoe.destroy();
      if (this.client) this.client.close();
    },
  },

  pageLifetimes: {
    show() {
      if (this.client) this.client.wake();
    },
    hide() {
      this.qoe.stop();
    },
  },

  methods: {
    async enter() {
      try {
        const { title, play, ws, token } = await ask('/enter', { room: this.room });
        if (this.isGone) return;
        this.setData({ title });
        this.play(this.sourceOf(play));
        this.client = new RoomClient({
          edges: [ws.replace(/^ws/, 'http').replace(/\/ws$/, '')],
          room: this.room,
          token,
          renew: async () => {
            const entered = await ask('/enter', { room: this.room });
            if (!this.isGone) this.play(this.sourceOf(entered.play));
            return entered.token;
          },
          open: socketsOf(wx),
          post: postsOf(wx),
          events: {
            welcome: ({ state }) => {
              this.setData({ pause: '' });
              if (!state) return;
              // The room anew, with what was shown before.
              this.setData({ lines: [] });
              this.show(state.chat);
            },
            items: (items) => this.show(items),
            keys: (keys) => this.showCards(keys, this.counters),
            namedCounters: (counters) => this.showCards(this.keys, counters),
            counters: ({ on, like }) => this.setData({ online: on, likes: like }),
            lost: (retryInMs, code, way) => {
              const until = retryInMs === null ? null : Date.now() + retryInMs;
              this.setData({ pause: reasonOf({ until, code, way, isOffline: false }) });
            },
          },
        });
        this.client.start();
      } catch (error) {
        if (this.isGone) return;
        this.setData({ pause: `${error.message}. Trying again in ${REENTER_MS / 1000} s.` });
        this.again = setTimeout(() => this.enter(), REENTER_MS);
      }
    },

    /** New lines of chat and gifts; what a moderator takes back goes. */
    show(items) {
      let { lines } = this.data;
      for (const item of items) {
        const line = { id: item.id, uid: item.u && item.u.id, name: (item.u && item.u.n) || 'Guest' };
        if (item.t === 'chat') lines = lines.concat({ ...line, text: item.x });
        // Only events of the back-end have no user.
        if (item.t === 'app' && item.k === 'notice' && !item.u) lines = lines.concat({ ...line, name: 'Shop', text: item.d.text });
        // A notice for this user alone may report a refund or a prize.
        if (item.t === 'app' && item.k === 'notice' && !item.u && item.to) this.showWallet();
        if (item.t === 'gift') {
          // Gifts in a row are one line, which counts on.
          const combo = item.combo || item.id;
          const others = lines.filter((known) => known.combo !== combo);
          lines = others.concat({ ...line, combo, text: `gives ${item.n} × ${item.g}` });
        }
        if (item.t === 'del') lines = lines.filter((line) => !item.ids.includes(line.id));
        if (item.t === 'clear') lines = lines.filter((line) => line.uid !== item.uid || (line.combo && !item.erased));
      }
      lines = lines.slice(-MAX_LINES);
      this.setData({ lines, last: lines.length > 0 ? `line-${lines[lines.length - 1].id}` : '' });
    },

    showWallet() {
      ask('/wallet').then(({ coins }) => this.setData({ coins }), console.error);
    },

    /** Polls, products, red packets and draws: the keys `card.…` of the room, with their counters. */
    showCards(keys, counters) {
      Object.assign(this, { keys, counters });
      const cards = cardsOf(keys).map((card) => {
        const { v = 0, by = {} } = counters[card.id] || {};
        const isOver = card.closed === true || (card.max !== undefined && v >= card.max);
        const choices = card.kind === 'product' && card.buttons.length === 0 ? [{ label: 'Buy' }] : card.buttons;
        const buttons = choices.map(({ label, option }) => ({ option, text: option === undefined ? label : `${label} · ${by[option] || 0}` }));
        return { ...card, buttons, isOver, left: card.max === undefined ? '' : `${Math.max(0, card.max - v)} left` };
      });
      this.setData({ cards, title: keys.get('title') || this.data.title, host: keys.get('host') || '' });
    },

    async onCard(event) {
      const { card, button } = event.currentTarget.dataset;
      const { id, kind, url, buttons } = this.data.cards[card];
      if (kind !== 'product') this.explain(await this.client.count(id, buttons[button].option));
      // A mini program can open only its own domains: navigate to your product page here.
      else if (url) wx.setClipboardData({ data: url });
      else await ask('/buy', { id }).then(({ coins }) => this.setData({ coins }), (error) => this.say(error.message));
    },

    onDraft(event) {
      this.setData({ draft: event.detail.value });
    },

    async onSend() {
      const text = this.data.draft.trim();
      if (text === '' || !this.client) return;
      this.setData({ draft: '' });
      this.explain(await this.client.chat(text));
    },

    onLike() {
      if (this.client) this.client.like();
    },

    /** Pays, then gives: the order proves the payment. */
    async onGift(event) {
      const { gift } = event.currentTarget.dataset;
      if (!this.client) return;
      try {
        const { order, coins } = await ask('/orders', { room: this.room, gift, count: 1 });
        this.setData({ coins });
        this.explain(await this.client.gift(gift, 1, order), '. Your coins will be refunded');
      } catch (error) {
        this.say(error.message);
      }
    },

    sourceOf({ flv, hls }) {
      if (this.data.player === 'video') return hls.replace(/\.m3u8(\?|$)/, '/ts.m3u8$1');
      // WeChat knows H.265 in FLV by codec id 12 only.
      return `${flv}${flv.includes('?') ? '&' : '?'}hevc=12`;
    },

    play(src) {
      // A pending replay has an older token.
      clearTimeout(this.replay);
      if (src !== this.data.src && this.data.player !== 'video') this.qoe.start(src);
      this.setData({ src });
    },

    onNetStatus(event) {
      this.qoe.netStatus(event.detail);
    },

    /** The stream has gone: it may be back in a moment, under the same address. */
    onPlayer(event) {
      this.qoe.stateChanged(event.detail);
      if (LOST.includes(event.detail.code)) this.onLost();
    },

    onLost() {
      const { src } = this.data;
      if (this.isGone || src === '') return;
      this.setData({ src: '' });
      this.replay = setTimeout(() => this.play(src), REPLAY_MS);
    },

    explain(answer, more = '') {
      if (!answer.ok && answer.code !== 'held') this.say((WHY[answer.code] || 'Try again in a moment') + more);
    },

    say(title) {
      if (!this.isGone) wx.showToast({ title, icon: 'none' });
    },
  },
});
