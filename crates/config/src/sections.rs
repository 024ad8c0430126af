//! Every section and key of the configuration: its name, type, range, default and documentation.
//!
//! This is the one place to add a key. `docs/reference/configuration.md` is made from it; see [`super::reference`].

use std::path::PathBuf;

use auth::address_rules::AddressRule;
use chat::home::EmotePattern;
use transcode::{AudioFormat, Rung};
use wire::{NodeId, Region, control::Network};

use super::{
    Change,
    acme::Domain,
    domain::{
        CompatRelease, CongestionControl, ControlNode, Distance, EventStore, HookEvent,
        HookFallback, HookFormat, LocationRule, LogFormat, PageProtocol, PublishPolicy,
        ReviewFallback, Role,
    },
    entries::{Alias, ForwardTarget, HookUrl},
    layers::{Layers, Places, Problems},
    record::{App, AppRetention, AppVisibility, RecordMode, RecordStore, RecordVisibility},
    schema::{Entry, Key, Section, key_name, sections},
    types::{
        BitRate, ByteSize, DurationMs, Host, HostPort, List, Listen, Number, OptionalListen,
        Secret, Setting, Url,
    },
    value::Value,
};

const SECOND: u64 = 1000;
const MINUTE: u64 = 60 * SECOND;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;

sections! {
    /// Identity and roles of this node.
    node: Node {
        /// ID of this node: a DNS label that matches the name in its certificate.
        id: Option<NodeId> = "",
        /// Region of this node: a label shared by nodes that are close to each other.
        region: Region = "default",
        /// Directory for persistent data.
        data: PathBuf = "data",
        /// Roles: `control`, `origin`, `edge`, `transcode`.
        roles: List<Role> = "control, origin, edge",
        /// Maximum time to wait for connections and streams to end during shutdown.
        shutdown_grace: DurationMs<0, HOUR> = "10s" [reload],
        /// Rejects new publishers, rooms and viewers while this node is short of CPU, memory or file descriptors, and
        /// sheds excess load. See [overload](../operate/capacity.md#overload).
        overload_protection: bool = "true",
        /// Outgoing bandwidth of this machine, such as `1Gbit/s`. An edge that nears it sends new viewers to other
        /// edges. See [bandwidth](../operate/capacity.md#bandwidth).
        bandwidth: BitRate = "",
    }

    /// Addresses and certificates that nodes use to discover and authenticate each other. All nodes must have the same
    /// `control`. Each node has a certificate from the same CA, whose first DNS name is its `node.id`.
    ///
    /// Unless `cluster.managed` is set, `cluster.control` lists 1, 3 or 5 nodes: exactly those with the role `control`.
    cluster: Cluster {
        /// UDP address of the QUIC endpoint.
        listen: Listen = "0.0.0.0:7400",
        /// Address at which other nodes reach this node. Default: its entry in `cluster.control`, otherwise the source
        /// address of its connections.
        advertise: Option<HostPort> = "",
        /// At each start, replaces the host of `cluster.advertise` by the address that a control node sees. `join` turns
        /// it on behind a NAT.
        follow_nat: bool = "false",
        /// Control nodes, each as `id@host:port`; must be the same on all nodes. Default: only this node.
        control: List<ControlNode> = "",
        /// Second addresses of nodes, for those [in other networks](../operate/fleets.md#addresses), each as
        /// `id@host:port`.
        public_addresses: List<ControlNode> = "" [reload],
        /// CA certificate of the cluster.
        ca: Option<PathBuf> = "",
        /// Certificate of this node.
        cert: Option<PathBuf> = "",
        /// Private key of this node.
        key: Option<PathBuf> = "",
        /// Private key of the CA, for control nodes that issue and renew node certificates. These nodes also listen on
        /// the TCP port of `cluster.listen`.
        ca_key: Option<PathBuf> = "",
        /// Set by `init` and `join`. Allows an incomplete `cluster.control`, and lets a node with `cluster.ca_key`
        /// provide [joining nodes](../operate/production.md#add-nodes) with the settings and secrets for their roles.
        managed: bool = "false",
        /// Kubernetes service account whose pods are issued edge certificates, as `namespace/name`. Used by nodes with
        /// `cluster.ca_key`. See [Kubernetes](../operate/kubernetes.md).
        kubernetes_account as "kubernetes.account": Option<String> = "",
        /// URL of the Kubernetes API server, which validates the tokens of these pods.
        kubernetes_api as "kubernetes.api": Option<Url> = "https://kubernetes.default.svc",
        /// Directory with this node's credentials for the Kubernetes API: `token` and `ca.crt`.
        kubernetes_credentials as "kubernetes.credentials": PathBuf = "/var/run/secrets/kubernetes.io/serviceaccount",
        /// Minimum number of edges in a region that must receive a room before one becomes their regional relay. With
        /// 0, the home always sends to each edge directly. The value on the control nodes applies.
        hub_edges: Number<0, 10_000> = "4",
        /// Reaches a node [through a third one](../operate/links.md#bypasses) while the direct path has failed, and
        /// forwards such traffic for other nodes.
        bypass: bool = "true",
        /// Lets a node request from others [only what its roles need](../operate/fleets.md#limits-by-role). `init` and
        /// `dev` turn it on.
        role_limits: bool = "false" [reload],
    }

    /// RTMP listener for publishers and players. Used by origins, and by edges if `rtmp.play` is set.
    ///
    /// `rtmp.tls.cert` and `rtmp.tls.key` must be set together.
    rtmp: Rtmp {
        /// Listen address for publishers. With `rtmp.tls.cert`, it accepts both `rtmp://` and `rtmps://`.
        listen: Listen = "0.0.0.0:1935",
        /// Listen address for `rtmps://` only, such as `0.0.0.0:443`. Encoders use port 443 if the URL has no port.
        tls_listen as "tls.listen": OptionalListen = "off",
        /// Certificate chain for RTMPS; reloaded when the file changes.
        tls_cert as "tls.cert": Option<PathBuf> = "",
        /// Private key of `rtmp.tls.cert`.
        tls_key as "tls.key": Option<PathBuf> = "",
        /// Enables RTMP playback at `rtmp://HOST/{app}/{name}`. On an edge-only node, `rtmp.listen` accepts only
        /// players.
        play: bool = "false",
        /// Time for which an RTMP player waits for the publisher of a room that has none.
        play_wait: DurationMs<0, DAY> = "0s",
        /// Address advertised to publishers. Default: `public.host` with the port of `rtmp.listen`.
        advertise: Option<HostPort> = "",
        /// Maximum number of RTMP connections; additional connections wait.
        max_connections: Number<1, 1_000_000> = "4096",
        /// Maximum number of RTMP connections per IP address; additional connections cannot publish. 0 disables the
        /// limit.
        max_connections_per_address: Number<0, 1_000_000> = "256",
        /// Networks of load balancers that [send the publisher's address in a PROXY
        /// header](../play/proxies.md#balancers), such as `10.0.0.0/24`.
        proxy_protocol: List<Network> = "",
        /// Interval at which publishers are read while the node has more than 16 RTMP connections per CPU. It reduces
        /// CPU usage on origins and edges, and adds up to this much latency. `0s` reads every message on arrival.
        read_interval: DurationMs<0, 100> = "30ms",
    }

    /// [SRT listener](../publish/srt.md) for publishers and players. Used by origins, and by edges if `srt.play` is
    /// set.
    srt: Srt {
        /// UDP listen address, such as `[::]:9000` for IPv4 and IPv6.
        listen: OptionalListen = "off",
        /// Passphrase of 10 to 79 characters. If set, publishers must encrypt with it.
        passphrase: Option<Secret> = "",
        /// Enables [playback](../publish/srt.md#playback) on nodes with the edge role.
        play: bool = "false",
        /// Passphrase of 10 to 79 characters. If set, players must use it.
        play_passphrase: Option<Secret> = "",
        /// Time to wait for retransmissions; a larger value of the encoder overrides it. Use at least four times the
        /// round-trip time.
        latency: DurationMs<20, { 30 * SECOND }> = "400ms",
        /// Room for encoders whose stream ID is empty or only a publish key, such as `live/main`.
        default_room: Option<String> = "",
        /// Maximum number of SRT connections; additional callers are rejected.
        max_connections: Number<1, 1_000_000> = "1024",
    }

    /// Media port for [WebRTC](../publish/webrtc.md): WHIP on origins, WHEP on edges. Signalling uses `http.listen`.
    webrtc: Webrtc {
        /// UDP and TCP listen address, such as `[::]:8189`.
        listen: OptionalListen = "off",
        /// Addresses at which clients reach this node's media port, each as `host` or `host:port`. Default: the address
        /// of `webrtc.listen`; for a wildcard, the hosts of `http.advertise`, `public.host` and `cluster.advertise`.
        advertise: List<String> = "",
        /// Lets this origin convert WebRTC audio with its own `transcode.ffmpeg` while no node with the `transcode` role
        /// is up.
        convert_audio: bool = "false",
        /// Also opens `webrtc.listen` for TCP, which clients use where UDP is blocked.
        tcp: bool = "true",
        /// Moves a WHEP viewer whose link is too slow to a [lower rendition or audio
        /// alone](../publish/webrtc.md#slow-links), and back. Also starts a rendition for WHEP viewers of a stream with
        /// B-frames, and makes renditions of simulcast layers. `init` sets `true`.
        adapt: bool = "false",
        /// [STUN and TURN servers](../publish/webrtc.md#restricted-networks) that clients are told of, such as
        /// `turns:turn.example.org:443`.
        ice_servers: List<String> = "",
        /// Secret that the TURN servers share, as coturn's `static-auth-secret`. Clients get credentials that expire.
        turn_secret: Option<Secret> = "",
        /// `user:password` for TURN servers without such a secret. Every admitted client learns it.
        turn_login: Option<Secret> = "",
    }

    /// HTTP listener for viewers. Used by edges.
    ///
    /// `http.tls.cert` and `http.tls.key` must be set together.
    http: Http {
        /// Listen address for viewers.
        listen: Listen = "0.0.0.0:8080",
        /// Certificate chain; enables TLS on `http.listen`.
        tls_cert as "tls.cert": Option<PathBuf> = "",
        /// Private key of `http.tls.cert`.
        tls_key as "tls.key": Option<PathBuf> = "",
        /// Base URL at which viewers reach this edge, such as `https://e1.example.org`.
        advertise: Option<Url> = "",
        /// Maximum number of viewer connections; additional connections wait.
        max_connections: Number<1, 10_000_000> = "100000",
        /// Maximum number of viewer connections per IP address, except loopback; additional connections receive status
        /// 429.
        max_connections_per_address: Number<1, 10_000_000> = "8192",
        /// Web origins whose pages may connect to rooms, such as `https://example.org`. Default: all.
        origins: List<String> = "",
        /// [Further paths](../start/migration.md#playback-urls) of an app's streams, each as `PATH=APP`, or as
        /// `PATH=APP:ts` for playlists with MPEG-TS segments. With the app `*`, the app follows the path.
        aliases: List<Alias> = "",
        /// Networks of proxies and CDNs in front of the edges, such as `203.0.113.0/24`. The client address and request
        /// URL are taken from their [`X-Forwarded-…` headers](../play/proxies.md#proxies), and the per-address
        /// connection limit does not apply to them.
        trusted_proxies: List<Network> = "",
        /// Networks of load balancers that [send the viewer's address in a PROXY header](../play/proxies.md#balancers),
        /// such as `10.0.0.0/24`.
        proxy_protocol: List<Network> = "",
        /// Idle timeout of keep-alive connections; capped at 60s while more than 75% of `http.max_connections` are
        /// open. Keep it above your load balancer's idle timeout (600s on Google Cloud, 60s on AWS), or the load
        /// balancer returns 502 when the edge closes a connection first.
        keep_alive: DurationMs<{ 5 * SECOND }, DAY> = "620s",
        /// TCP congestion control for viewers. `bbr` keeps its rate on [mobile
        /// links](../play/mobile.md#congestion-control) that lose packets; where the host lacks it, the system's
        /// applies. `init` sets `bbr`.
        congestion_control: CongestionControl = "system",
        /// Maximum time for which frames are batched into one FLV chunk on a fully loaded node. Lower values reduce
        /// latency and increase CPU usage.
        flv_max_flush: DurationMs<20, 2_000> = "350ms",
        /// Time for which a node that is shutting down still accepts viewers while `/readyz` returns 503; at most half
        /// of `node.shutdown_grace`.
        drain_delay: DurationMs<0, MINUTE> = "5s",
    }

    /// Public addresses for the URLs that an application gives to its users.
    public: Public {
        /// Host name or IP address in publish and playback URLs, unless `rtmp.advertise` or `public.http` overrides it.
        /// Default: the first of `acme.domains`, otherwise the host of the API request.
        host: Option<Host> = "",
        /// Base URL of the edges, such as `https://live.example.org`: a load balancer, a CDN or a single edge. Default:
        /// `public.host` with the port of `http.listen`, then `http.advertise`, then the host of the API request.
        http: Option<Url> = "" [reload],
    }

    /// [Automatic certificates](../operate/production.md#https-certificates) for HTTPS and RTMPS. If `acme.domains` is
    /// set, the `http`, `rtmp` and `api` listeners use them unless they have their own `tls.cert`. Control nodes order
    /// the certificates.
    acme: Acme {
        /// Domain names in the certificate. Setting this key accepts the CA's terms of service.
        domains: List<Domain> = "",
        /// URL of the CA's ACME directory; must be the same on all nodes.
        directory: Option<Url> = "https://acme-v02.api.letsencrypt.org/directory",
        /// Contact email address for the ACME account.
        email: Option<String> = "",
        /// CA certificates for verifying the ACME server. Default: the system trust store.
        ca: Option<PathBuf> = "",
        /// Listen address for HTTP-01 challenges, on origins and edges. Other requests are redirected to HTTPS.
        listen: OptionalListen = "[::]:80",
    }

    /// Listener for metrics, health checks and the API, for operators. Local clients need no token unless
    /// `require_token` is set; remote clients always do. `/healthz` and `/readyz` never require a token.
    admin: Admin {
        /// Listen address for metrics, health checks, the API and the console.
        listen: HostPort = "127.0.0.1:8081",
        /// Also requires the token from loopback clients.
        require_token: bool = "false" [reload],
        /// Bearer token of the admin API. Prefer the environment variable `TIDEWATER_ADMIN__TOKEN`.
        token: Option<Secret> = "" [reload],
        /// Second token that is accepted during a [rotation](../operate/production.md#rotate-a-secret).
        backup_token: Option<Secret> = "" [reload],
    }

    /// API-only listener for application back-ends. It always requires the admin token, and requires TLS except on
    /// loopback.
    ///
    /// `api.tls.cert` and `api.tls.key` must be set together.
    api: Api {
        /// Listen address for the API.
        listen: OptionalListen = "off",
        /// Certificate chain of `api.listen`; required except on loopback.
        tls_cert as "tls.cert": Option<PathBuf> = "",
        /// Private key of `api.tls.cert`.
        tls_key as "tls.key": Option<PathBuf> = "",
    }

    /// Segmentation of streams. A room's home applies these settings, so they take effect on origins; use the same
    /// values on all origins.
    ///
    /// `hls.part` ≤ `hls.segment` ≤ `hls.max_target_duration`, and `hls.target_duration` ≤ `hls.max_target_duration`.
    hls: Hls {
        /// Duration of a Low-Latency HLS part.
        part: DurationMs<50, 2_000> = "200ms",
        /// Minimum duration of a segment; it ends at the next keyframe.
        segment: DurationMs<500, { 10 * SECOND }> = "1s",
        /// Minimum value of EXT-X-TARGETDURATION.
        target_duration: DurationMs<SECOND, MINUTE> = "2s",
        /// Maximum value of EXT-X-TARGETDURATION. Longer groups of pictures (GOPs) are split between keyframes.
        max_target_duration: DurationMs<SECOND, MINUTE> = "12s",
        /// Minimum number of segments in a playlist.
        window: Number<3, 100> = "8",
        /// Minimum duration of a playlist: a player can resume at its position after an interruption of this length.
        /// Longer playlists use more of `room.cache`.
        window_time: DurationMs<0, { 10 * MINUTE }> = "30s",
    }

    /// Edge selection for viewers. On every edge, `/route/{app}/{name}?region=eu` returns the best edges for a viewer
    /// as JSON. Edges with spare capacity come first, then the nearest. Equally near edges are ranked in a
    /// room-specific order, so that a room's viewers concentrate on few edges and spread out as the audience grows.
    /// `region` defaults to the edge's own region. Edges that are draining or have no `http.advertise` are excluded.
    /// `limits.questions_per_address` limits the requests.
    route: Route {
        /// Distances between regions, such as `eu/us=80`. They are symmetric and may use any unit, such as round-trip
        /// time in milliseconds. Unlisted pairs count as the farthest.
        distances: List<Distance> = "",
        /// Regions of viewers by their location in `analytics.mmdb`, such as `DE=eu`, `US/California=us-west` or `*=eu`.
        /// The most specific entry applies; without one, the region of the requested edge.
        locations: List<LocationRule> = "",
        /// Redirects a viewer to the best edge for the room if the requested edge is not among the best three. The
        /// redirect uses status 302 and adds `via=` to the query.
        redirect: bool = "false",
        /// Uses [content steering](../play/players.md#content-steering) to move HLS players from a failed or draining
        /// edge to the `http.advertise` URL of another. Use the same value on all edges.
        steering: bool = "false",
    }

    /// Streams, chat and gifts of rooms.
    room: Room {
        /// Time that a room waits for its publisher to reconnect.
        publish_grace: DurationMs<0, HOUR> = "60s",
        /// [Bitrate limit](../publish/publishing.md#a-bitrate-limit) for each publisher, such as `8Mbit/s`.
        max_bitrate: BitRate = "",
        /// FLV file with a [slate](../publish/publishing.md#a-slate) to show while the room waits for its publisher.
        /// Default: the last frame.
        slate: Option<PathBuf> = "",
        /// Maximum size of the media cache per room, on its home and on each edge.
        cache: ByteSize<{ 1 << 20 }> = "64MiB",
        /// Maximum time for which a room's messages are batched into one frame. By default, batches cover 50 ms in
        /// small rooms and 400 ms in large ones. Lower values reduce latency and increase CPU usage.
        max_tick: DurationMs<5, 2_000> = "1s",
        /// Maximum number of chat messages per second delivered to each member. With 0, it depends on the room's size:
        /// from 200 in small rooms to 18 in the largest.
        chat_per_second: Number<0, 1_000> = "0",
        /// Maximum number of application events per second per room, in the lanes with a higher priority than chat.
        app_events_per_second: Number<1, 400> = "50",
        /// Emote patterns for emote-only mode; `*` matches the emote's name.
        emotes: List<EmotePattern> = r#"[":*:", "[*]"]"#,
        /// Accepts gifts without a shop order.
        open_gifts: bool = "false",
        /// Maximum number of guests in rooms per IP address, except loopback. 0 disables the limit.
        max_guests_per_address: Number<0, 1_000_000> = "200",
        /// File of words to filter from chat, one per line; prefix a word with `=` to match whole words only. The
        /// encoding is UTF-8, or UTF-16 with a byte order mark. Reloaded when it changes; an origin with an invalid
        /// file is not ready.
        filter: Option<PathBuf> = "",
        /// Key that shops sign their orders with; at least 32 bytes. Prefer the environment variable
        /// `TIDEWATER_ROOM__SHOP_KEY`. See [events.md](../chat/events.md).
        shop_key: Option<Secret> = "" [reload],
        /// Second key whose orders are accepted during a [rotation](../operate/production.md#rotate-a-secret).
        backup_shop_key: Option<Secret> = "" [reload],
    }

    /// Authentication of publishers, viewers and members. If any of these settings allows unauthenticated access, `run`
    /// warns at startup and in `/readyz`. [Access](../publish/access.md) describes tokens and signed URLs.
    auth: Auth {
        /// Whether publishing requires a credential, such as a publish key (`key`), or none (`open`).
        publish: PublishPolicy = "key",
        /// Lets a publisher with a newer key or token replace one with an older credential. Must be the same on all
        /// nodes.
        take_over: bool = "false",
        /// Lets guests watch, chat and open rooms without a token, unless a
        /// [rule](../play/paid-rooms.md#public-and-private-rooms) of the room or its app overrides it.
        allow_guests: bool = "false",
        /// [Rules by address](../publish/access.md#address-rules) that apply beside credentials, such as
        /// `live allow publish 10.0.0.0/8` and `* deny publish all`. The first that matches decides.
        address_rules: List<AddressRule> = "",
        /// Secret for signing tokens with HS256; at least 32 bytes, and the same on all nodes. Prefer setting it in the
        /// environment.
        token_secret: Option<Secret> = "" [reload],
        /// Second secret whose tokens are accepted during a [rotation](../operate/production.md#rotate-a-secret).
        backup_token_secret: Option<Secret> = "" [reload],
        /// File with the JSON Web Key Set (JWKS) of a token issuer; reloaded when it changes.
        jwks: Option<PathBuf> = "",
        /// URL of the JWKS, or of the issuer's OIDC discovery document (`/.well-known/openid-configuration`); an
        /// alternative to `auth.jwks`.
        jwks_url: Option<Url> = "",
        /// Refresh interval of the JWKS. A token with an unknown key also triggers a refresh.
        jwks_refresh: DurationMs<{ 10 * SECOND }, DAY> = "10m",
        /// CA certificates for verifying the issuer. Default: the system trust store.
        jwks_ca: Option<PathBuf> = "",
        /// Allows an issuer on loopback or in a private network, and without TLS.
        jwks_allow_private: bool = "false",
        /// Required `iss` claim of tokens. Default: any.
        issuer: Option<String> = "",
        /// Required `aud` claim of tokens. Default: any.
        audience: Option<String> = "",
        /// Key for publish URLs signed with txSecret and txTime.
        tx_push_key: Option<Secret> = "",
        /// Second key for publish URLs, accepted during a rotation.
        tx_push_backup_key: Option<Secret> = "",
        /// Key for playback URLs signed with txSecret and txTime.
        tx_play_key: Option<Secret> = "",
        /// Second key for playback URLs, accepted during a rotation.
        tx_play_backup_key: Option<Secret> = "",
        /// Requires URL signatures to cover `app/name`. Otherwise, a signature is valid for the rooms of that name in
        /// all apps.
        tx_signs_app: bool = "false",
        /// Grace period after txTime during which a URL is still accepted.
        tx_grace: DurationMs<0, DAY> = "0s",
    }

    /// Per-node rate limits, in operations per minute. After an idle period, a full minute's allowance may be used in
    /// one burst. 0 disables a limit. An address is an IPv4 address or an IPv6 /64 network; loopback is exempt. The
    /// defaults allow for an office or a carrier-grade NAT behind one address. A client that exceeds a limit receives
    /// an error with a retry time: see [access](../publish/access.md#limits).
    ///
    /// The concurrency limits are `rtmp.max_connections_per_address`, `http.max_connections_per_address` and
    /// `room.max_guests_per_address`.
    limits: Limits {
        /// New connections from one address.
        connects_per_address: Number<0, 1_000_000_000> = "6000" [reload],
        /// New connections from all addresses.
        connects_per_node: Number<0, 1_000_000_000> = "600000" [reload],
        /// Room joins and FLV playback starts from one address.
        joins_per_address: Number<0, 1_000_000_000> = "3000" [reload],
        /// Room joins and FLV playback starts by one user, as identified by the token.
        joins_per_user: Number<0, 1_000_000_000> = "120" [reload],
        /// Room joins and FLV playback starts in one room.
        joins_per_room: Number<0, 1_000_000_000> = "300000" [reload],
        /// Room joins and FLV playback starts in all rooms.
        joins_per_node: Number<0, 1_000_000_000> = "600000" [reload],
        /// Publish attempts from one address.
        pushes_per_address: Number<0, 1_000_000_000> = "600" [reload],
        /// Publish attempts with one key, token or signed URL.
        pushes_per_key: Number<0, 1_000_000_000> = "60" [reload],
        /// Authorized publish attempts to one room.
        pushes_per_room: Number<0, 1_000_000_000> = "120" [reload],
        /// Publish attempts to all rooms.
        pushes_per_node: Number<0, 1_000_000_000> = "6000" [reload],
        /// Requests from one address for `/route`, a stream's health and WHIP sessions.
        questions_per_address: Number<0, 1_000_000_000> = "300" [reload],
        /// Player quality (QoE) reports from one address; a player sends two per minute.
        qoe_per_address: Number<0, 1_000_000_000> = "600" [reload],
    }

    /// Webhooks to the application's back-end: see [webhooks](webhooks.md). Used by origins, and by edges for
    /// `on_play` and `on_stop`.
    ///
    /// Each key in `hooks.urls` lists [URLs for one event](webhooks.md#urls-by-event-and-app), as `URL` or `APP=URL`.
    /// They take precedence over `hooks.url`.
    hooks: Hooks {
        /// URL of the back-end for `hooks.events`.
        url: Option<Url> = "",
        /// Authorises a publisher.
        urls_on_publish as "urls.on_publish": List<HookUrl> = "",
        /// Reports the end of a push.
        urls_on_unpublish as "urls.on_unpublish": List<HookUrl> = "",
        /// Authorises a viewer.
        urls_on_play as "urls.on_play": List<HookUrl> = "",
        /// Reports that a viewer has left.
        urls_on_stop as "urls.on_stop": List<HookUrl> = "",
        /// Authorises a running session again.
        urls_on_update as "urls.on_update": List<HookUrl> = "",
        /// Names restream targets for a publisher.
        urls_on_forward as "urls.on_forward": List<HookUrl> = "",
        /// Reports recordings.
        urls_on_recording as "urls.on_recording": List<HookUrl> = "",
        /// Authorises any client before `on_publish` or `on_play`.
        urls_on_connect as "urls.on_connect": List<HookUrl> = "",
        /// Reports the end of any session.
        urls_on_done as "urls.on_done": List<HookUrl> = "",
        /// Follows `on_done`.
        urls_on_disconnect as "urls.on_disconnect": List<HookUrl> = "",
        /// Secret for signing requests. Prefer the environment variable `TIDEWATER_HOOKS__SECRET`.
        secret: Option<Secret> = "",
        /// Second secret that also signs requests during a rotation.
        backup_secret: Option<Secret> = "",
        /// Events to send to `hooks.url`.
        events: List<HookEvent> = "on_publish, on_unpublish, on_room_start, on_room_end",
        /// Limits `on_play` to playlists, covers, clips, FLV and RTMP. Rejected viewers can then still access segments
        /// and chat.
        on_play_skips_segments_and_chat: bool = "false",
        /// Format of requests and responses.
        format: HookFormat = "tidewater",
        /// Lets `on_publish` [name the room](webhooks.md#secret-stream-keys), so that a publisher's stream name can be a
        /// secret key.
        rename: bool = "false",
        /// Interval of `on_update`.
        update_interval: DurationMs<SECOND, DAY> = "30s",
        /// Response timeout.
        timeout: DurationMs<100, { 30 * SECOND }> = "3s",
        /// Response timeout for message reviews (`on_message_review`).
        review_timeout: DurationMs<10, { 5 * SECOND }> = "200ms",
        /// Action when a message review fails or times out; held messages wait for a moderator.
        on_review_failure: ReviewFallback = "hold",
        /// Action when any other authorization request fails or times out.
        on_failure: HookFallback = "deny",
        /// Allows a back-end on loopback or in a private network.
        allow_private: bool = "false",
        /// CA certificates for verifying the back-end. Default: the system trust store.
        ca: Option<PathBuf> = "",
    }

    /// Connections to restream targets and pull sources: see [restreaming](../publish/restreaming.md). Used by origins.
    forward: Forward {
        /// Targets for [every stream of an app](../publish/restreaming.md#a-whole-app), such as
        /// `live=rtmp://example.org/live/{name}`. A change applies to publishers that connect afterwards.
        targets: List<ForwardTarget> = "" [reload],
        /// Allows servers on loopback or in a private network.
        allow_private: bool = "false",
        /// CA certificates for verifying `rtmps:` and `https:` servers. Default: the system trust store.
        ca: Option<PathBuf> = "",
        /// Time for which an on-demand pull continues without viewers.
        pull_linger: DurationMs<{ 5 * SECOND }, HOUR> = "30s",
    }

    /// Adaptive bitrate (ABR) renditions encoded with ffmpeg: see [transcoding](../publish/transcoding.md). Origins use
    /// `ladder`, `viewers`, `fallback`, `audio` and `open_gop`; nodes with the `transcode` role use the other keys.
    transcode: Transcode {
        /// ABR ladder. Each rendition is named by the shorter side of its video, with an optional bitrate: `480p`,
        /// `480p@900k`.
        ladder: List<Rung> = "720p, 480p",
        /// Minimum number of viewers for a room to be transcoded; 0 transcodes all rooms. A per-room API setting
        /// overrides it.
        viewers: Number<0, 100_000_000> = "50",
        /// Adds one H.264 rendition to a room whose video is not plain H.264, as soon as it has a viewer.
        fallback: bool = "true",
        /// Audio codecs that are [converted to AAC](../publish/transcoding.md#audio): `mp3`, `g711`, `opus`, `ac3`,
        /// `eac3`, `flac`.
        audio: List<AudioFormat> = "mp3, g711",
        /// [Re-encodes](../publish/transcoding.md#open-gops) H.264 with open GOPs or intra refresh while a transcoder is
        /// up, so that it plays in all browsers. `init` sets `true`.
        open_gop: bool = "false",
        /// Name or path of ffmpeg 5.1 or later, with x264.
        ffmpeg: String = "ffmpeg",
        /// x264 preset. Slower presets improve quality and use more CPU.
        preset: String = "veryfast",
        /// Maximum number of renditions that this node encodes concurrently; 0 means one per CPU, and at least two.
        jobs: Number<0, 4096> = "0",
        /// Memory limit of each ffmpeg process.
        memory: ByteSize<{ 1 << 20 }> = "1GiB",
    }

    /// Branding of the room list, the watch page and the replay page. Used by edges.
    pages: Pages {
        /// Name of the site.
        name: Option<String> = "",
        /// Logo of the site: a PNG, JPEG, WebP, GIF or SVG file of up to 1 MiB.
        logo: Option<PathBuf> = "",
        /// Protocol of the watch page, unless its URL names one. `auto` prefers the [pushed stream](stream.md), which a
        /// CDN cannot cache. `init` sets `auto`.
        protocol: PageProtocol = "llhls",
        /// Lists public rooms at `/`. Turn it off where only those who know a room's name should find it.
        room_list: bool = "true",
        /// Page at which viewers [pay for gifts](../play/selling.md#paid-gifts). Without it, the watch page offers
        /// gifts only under `room.open_gifts`.
        checkout: Option<Url> = "",
    }

    /// Recording, DVR, video on demand (VOD) and clips: see [recording](../play/recording.md). Use the same values on
    /// all nodes, except for `recorder`.
    record: Record {
        /// `off`, `file` (the directory `recordings` in `node.data`), `file:DIR` or `s3://bucket/prefix`. All nodes
        /// must share the same store.
        store: RecordStore = "off",
        /// Rooms to record; `selected` records only the apps in `record.apps`. A per-room API setting overrides both
        /// modes.
        mode: RecordMode = "all",
        /// Apps whose rooms are recorded in `selected` mode.
        apps: List<App> = "",
        /// Retention period of a recording, measured from its end; `0s` keeps recordings indefinitely.
        retention: DurationMs<0, { 36_500 * DAY }> = "30d",
        /// Retention period per app, such as `shop=1096d`.
        app_retention: List<AppRetention> = "",
        /// Who may watch recordings: the viewers of their room, or only staff.
        visibility: RecordVisibility = "public",
        /// Visibility per app, such as `rehearsal=private`.
        app_visibility: List<AppVisibility> = "",
        /// Interval at which expired recordings are deleted.
        sweep_interval: DurationMs<SECOND, { 7 * DAY }> = "6h",
        /// Length of the DVR window in `dvr.m3u8`.
        dvr_window: DurationMs<MINUTE, DAY> = "2h",
        /// Enables recording on this edge. If disabled, the edge only serves recordings.
        recorder: bool = "true",
        /// Maximum size of the media in `node.data` that is waiting for upload to the store. Recording stops at this
        /// limit.
        spool: ByteSize<{ 1 << 20 }> = "16GiB",
        /// Minimum free space that recording leaves on the disks of `node.data` and of a `file` store.
        min_free: ByteSize<{ 1 << 20 }> = "1GiB",
        /// URL of the S3 service without the bucket, such as `https://s3.eu-west-1.amazonaws.com`; required for S3.
        s3_endpoint as "s3.endpoint": Option<Url> = "",
        /// Region of the bucket.
        s3_region as "s3.region": String = "us-east-1",
        /// Uses path-style URLs, with the bucket in the path instead of the host name. Self-hosted services often
        /// require this.
        s3_path_style as "s3.path_style": bool = "false",
        /// Access key ID; required for S3 without web identity.
        s3_access_key as "s3.access_key": Option<String> = "",
        /// Secret access key. Prefer the environment variable `TIDEWATER_RECORD__S3__SECRET_KEY`.
        s3_secret_key as "s3.secret_key": Option<Secret> = "",
        /// Session token of a temporary access key. It is not renewed.
        s3_session_token as "s3.session_token": Option<Secret> = "",
        /// File with an OIDC token that is exchanged for [temporary
        /// credentials](../operate/recording-stores.md#credentials), instead of an access key.
        s3_web_identity_token_file as "s3.web_identity_token_file": Option<PathBuf> = "",
        /// Role to assume; required for web identity.
        s3_role_arn as "s3.role_arn": Option<String> = "",
        /// URL of the STS service, such as `https://sts.eu-west-1.amazonaws.com`; required for web identity.
        s3_sts_endpoint as "s3.sts_endpoint": Option<Url> = "",
        /// CA certificates for verifying the S3 and STS services. Default: the system trust store.
        s3_ca as "s3.ca": Option<PathBuf> = "",
    }

    /// Preview images of live streams: see [thumbnails](../play/recording.md#thumbnails). Used by origins.
    thumbnails: Thumbnails {
        /// Generates thumbnails for `cover.jpg` and `on_snapshot`.
        enabled: bool = "true",
        /// Interval between thumbnails of a room.
        interval: DurationMs<SECOND, HOUR> = "10s",
    }

    /// The event store (ledger) for gifts and events: see [events.md](../chat/events.md).
    events: Events {
        /// `sqlite` (events.db in `node.data`), `sqlite:FILE` or `postgres://…`. The value is never displayed, because
        /// it may contain a password.
        store: EventStore = "sqlite",
        /// Node that hosts the store. Default: the first node in `cluster.control`, or all of them with PostgreSQL. A
        /// SQLite store [moves](../operate/cluster-state.md#moving-the-ledger) when all control nodes specify another
        /// node.
        node: Option<NodeId> = "",
        /// CA certificate for verifying the PostgreSQL server; setting it enables TLS.
        ca: Option<PathBuf> = "",
        /// Retention period of events other than gifts; `0s` keeps them indefinitely.
        retention: DurationMs<0, { 3650 * DAY }> = "90d",
    }

    /// Scheduled [backups](../operate/cluster-state.md#backups) to `record.store`. Used by the control nodes and by the
    /// node that hosts a SQLite ledger.
    backup: Backup {
        /// Interval between backups of the cluster's state and of a SQLite ledger; `0s` disables them.
        interval: DurationMs<0, { 30 * DAY }> = "0s",
        /// Number of backups of each kind to keep.
        keep: Number<1, 10_000> = "14",
        /// Shortest interval at which a control node [copies](../operate/cluster-state.md#copies-of-the-ledger) a SQLite
        /// ledger that is on another node; `0s` disables that. `init` sets `5m`.
        copy_interval: DurationMs<0, DAY> = "0s",
    }

    /// Watch time, location and quality of experience (QoE) of viewers: see [analytics](../play/analytics.md). Used by
    /// edges.
    analytics: Analytics {
        /// Interval at which an edge stores its per-room totals. An edge that is killed loses up to one interval of
        /// data.
        interval: DurationMs<SECOND, MINUTE> = "30s",
        /// Stores a `view` event for each viewer session.
        views: bool = "true",
        /// Accepts player reports at `/qoe/{app}/{name}`.
        qoe: bool = "true",
        /// MaxMind DB file with countries or cities; reloaded when it changes. If unset, viewers are not geolocated.
        mmdb: Option<PathBuf> = "",
    }

    /// [Export](../chat/export.md#export) of gifts and events. Used by the nodes that host the event store.
    export: Export {
        /// Writes Parquet files to `record.store`.
        parquet as "parquet.enabled": bool = "false",
        /// Interval at which files are written.
        parquet_interval as "parquet.interval": DurationMs<SECOND, DAY> = "1h",
        /// URL of the ClickHouse HTTP interface, such as `http://clickhouse:8123`.
        clickhouse_url as "clickhouse.url": Option<Url> = "",
        /// `table` or `database.table`; the table is created if it does not exist. Changing the name restarts the
        /// export from the beginning.
        clickhouse_table as "clickhouse.table": String = "tidewater",
        /// ClickHouse user name.
        clickhouse_user as "clickhouse.user": String = "default",
        /// ClickHouse password. Prefer the environment variable `TIDEWATER_EXPORT__CLICKHOUSE__PASSWORD`.
        clickhouse_password as "clickhouse.password": Option<Secret> = "",
        /// CA certificates for verifying ClickHouse. Default: the system trust store.
        clickhouse_ca as "clickhouse.ca": Option<PathBuf> = "",
        /// Interval at which rows are inserted.
        clickhouse_interval as "clickhouse.interval": DurationMs<SECOND, DAY> = "10s",
        /// Interval at which erased users are removed from exports and replays. Each pass reads all Parquet files.
        erasure_interval: DurationMs<SECOND, { 30 * DAY }> = "1d",
    }

    /// Export of [traces](traces.md) to an OpenTelemetry collector.
    traces: Traces {
        /// URL of an OTLP/HTTP receiver, such as `http://collector:4318`. If unset, tracing is disabled.
        endpoint: Option<Url> = "",
        /// Value of the `Authorization` header, such as `Bearer …`. Prefer the environment variable
        /// `TIDEWATER_TRACES__AUTHORIZATION`.
        authorization: Option<Secret> = "",
        /// CA certificates for verifying the receiver. Default: the system trust store.
        ca: Option<PathBuf> = "",
        /// Percentage of traces to export. Nodes with the same value sample the same traces.
        sample_percent: Number<0, 100> = "100",
    }

    /// Compatibility with programs that were written for an earlier release, or [for nginx-rtmp and
    /// SRS](../start/migration.md).
    compat: Compat {
        /// The release whose [behaviour](../operate/upgrading.md#behaviour-of-earlier-releases) applies where releases
        /// contradict each other. `auto` keeps the behaviour that the cluster had before its upgrade.
        release: CompatRelease = "auto",
        /// Accepts [any stream name](../start/migration.md#stream-names) of up to 255 bytes. A third part of an RTMP
        /// path is then part of the name, and not a key.
        any_names: bool = "false",
        /// Listen address for the [statistics and control requests](../start/migration.md#monitoring) of nginx-rtmp and
        /// SRS, such as `127.0.0.1:1985`. Used by control nodes.
        listen: OptionalListen = "off",
        /// Networks that may send those requests. They need no token.
        allow: List<Network> = "127.0.0.0/8, ::1",
    }

    /// Logging to stderr.
    log: Log {
        /// Log level filter, such as `info,origin=debug`.
        filter: String = "info" [reload],
        /// Log format; `auto` selects `human` on a terminal and `json` otherwise.
        format: LogFormat = "auto",
    }
}

/// Defaults of `tidewater dev`, where they differ: everything on loopback, everything open.
pub(super) const DEV_DEFAULTS: &[(&str, &str)] = &[
    ("cluster.listen", "127.0.0.1:7400"),
    ("cluster.role_limits", "true"),
    ("rtmp.listen", "127.0.0.1:1935"),
    ("rtmp.play", "true"),
    ("srt.listen", "127.0.0.1:9000"),
    ("srt.play", "true"),
    ("webrtc.listen", "127.0.0.1:8189"),
    ("webrtc.convert_audio", "true"),
    ("webrtc.adapt", "true"),
    ("http.listen", "127.0.0.1:8080"),
    ("http.congestion_control", "bbr"),
    ("http.drain_delay", "0s"),
    ("transcode.open_gop", "true"),
    ("pages.protocol", "auto"),
    ("auth.publish", "open"),
    ("auth.allow_guests", "true"),
    ("room.open_gifts", "true"),
    ("room.max_guests_per_address", "5000"),
    ("limits.questions_per_address", "3000"),
    ("limits.qoe_per_address", "10000"),
];

/// Keys that cannot be set for `tidewater dev`, which names its nodes and makes their certificates.
pub(super) const NOT_IN_DEV: &[&str] = &[
    "node.id",
    "node.roles",
    "cluster.advertise",
    "cluster.control",
    "cluster.ca",
    "cluster.cert",
    "cluster.key",
    "cluster.ca_key",
    "cluster.kubernetes.account",
    "acme.domains",
];
