//! Every section and key of the configuration: its name, type, range, default and documentation.
//!
//! This is the one place to add a key. `docs/configuration.md` is made from it; see [`super::reference`].

use std::path::PathBuf;

use chat::home::EmotePattern;
use transcode::{AudioFormat, Rung};
use wire::{NodeId, Region, control::Network};

use super::{
    Change,
    acme::Domain,
    domain::{
        ControlNode, Distance, EventStore, HookEvent, HookFallback, HookFormat, LogFormat,
        PublishPolicy, ReviewFallback, Role,
    },
    layers::{Layers, Places, Problems},
    record::{App, AppRetention, AppVisibility, RecordMode, RecordStore, RecordVisibility},
    schema::{Entry, Key, Section, key_name, sections},
    types::{
        ByteSize, DurationMs, Host, HostPort, List, Listen, Number, OptionalListen, Secret,
        Setting, Url,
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
        /// Name of this node: a DNS label, the same as in its certificate.
        id: Option<NodeId> = "",
        /// Region of this node: a name for nodes that are near each other.
        region: Region = "default",
        /// Folder for data that must survive a restart.
        data: PathBuf = "data",
        /// Roles: `control`, `origin`, `edge`, `transcode`.
        roles: List<Role> = "control, origin, edge",
        /// Time that a stop waits for connections and streams to end.
        shutdown_grace: DurationMs<0, HOUR> = "10s" [reload],
        /// Refuses new pushes, rooms and viewers while this node is short of CPU, memory or file descriptors, and sheds
        /// what it cannot carry. See [overload](operations.md#overload).
        overload_protection: bool = "true",
    }

    /// Addresses and certificates with which nodes find and trust each other. All nodes have the same `control`; every
    /// node has a certificate of the same CA, whose first DNS name is its `node.id`.
    ///
    /// Unless `cluster.managed` is set, `cluster.control` lists 1, 3 or 5 nodes: exactly those with the role `control`.
    cluster: Cluster {
        /// UDP address of the QUIC endpoint.
        listen: Listen = "0.0.0.0:7400",
        /// Address at which other nodes reach this one. Default: its own entry in `cluster.control`, else the address
        /// that its connections come from.
        advertise: Option<HostPort> = "",
        /// Control nodes, each as `id@host:port`; the same list on all nodes. Default: this node alone.
        control: List<ControlNode> = "",
        /// CA certificate of the cluster.
        ca: Option<PathBuf> = "",
        /// Certificate of this node.
        cert: Option<PathBuf> = "",
        /// Private key of this node.
        key: Option<PathBuf> = "",
        /// Private key of the CA, on control nodes that sign certificates for new nodes and renew those of the others.
        /// They listen on the TCP port of `cluster.listen` too.
        ca_key: Option<PathBuf> = "",
        /// Set by `init` and `join`. `cluster.control` need not be complete, and a node with `cluster.ca_key` gives
        /// [nodes that join](production.md#add-nodes) the settings and secrets of their roles.
        managed: bool = "false",
        /// Service account of Kubernetes whose pods get certificates as edges, as `namespace/name`; on nodes with
        /// `cluster.ca_key`. See [Kubernetes](kubernetes.md).
        kubernetes_account as "kubernetes.account": Option<String> = "",
        /// URL of the API of Kubernetes, which confirms tokens of these pods.
        kubernetes_api as "kubernetes.api": Option<Url> = "https://kubernetes.default.svc",
        /// Folder with this node's credentials for that API: `token` and `ca.crt`.
        kubernetes_credentials as "kubernetes.credentials": PathBuf = "/var/run/secrets/kubernetes.io/serviceaccount",
        /// Number of edges in a region from which a room is sent to the region once, and from there to its edges; 0
        /// sends it from the home to each edge. The value of the control nodes counts.
        hub_edges: Number<0, 10_000> = "4",
    }

    /// Listener for publishers, and for players that speak RTMP. Used by origins; by edges if `rtmp.play` is set.
    ///
    /// `rtmp.tls.cert` and `rtmp.tls.key` are set together.
    rtmp: Rtmp {
        /// Address for publishers. With `rtmp.tls.cert` it takes `rtmps://` as well as `rtmp://`.
        listen: Listen = "0.0.0.0:1935",
        /// Address for `rtmps://` alone, as in `0.0.0.0:443`, which encoders take when the URL has no port.
        tls_listen as "tls.listen": OptionalListen = "off",
        /// Certificate chain for RTMPS; read again when it changes.
        tls_cert as "tls.cert": Option<PathBuf> = "",
        /// Private key of `rtmp.tls.cert`.
        tls_key as "tls.key": Option<PathBuf> = "",
        /// Lets viewers watch `rtmp://HOST/{app}/{name}`. On a node that is an edge alone, `rtmp.listen` is for players
        /// only.
        play: bool = "false",
        /// Address that publishers are told to push to. Default: `public.host`, with the port of `rtmp.listen`.
        advertise: Option<HostPort> = "",
        /// Maximum of RTMP connections; further ones wait.
        max_connections: Number<1, 1_000_000> = "4096",
        /// Maximum of RTMP connections from one address; further ones may not publish. 0 is no limit.
        max_connections_per_address: Number<0, 1_000_000> = "256",
        /// Networks of load balancers that [send the publisher's address in a PROXY header](players.md#balancers), as
        /// in `10.0.0.0/24`.
        proxy_protocol: List<Network> = "",
    }

    /// Listener for viewers. Used by edges.
    ///
    /// `http.tls.cert` and `http.tls.key` are set together.
    http: Http {
        /// Address for viewers.
        listen: Listen = "0.0.0.0:8080",
        /// Certificate chain; with it, `http.listen` speaks TLS.
        tls_cert as "tls.cert": Option<PathBuf> = "",
        /// Private key of `http.tls.cert`.
        tls_key as "tls.key": Option<PathBuf> = "",
        /// Base URL at which viewers reach this edge, as in `https://e1.example.org`.
        advertise: Option<Url> = "",
        /// Maximum of viewer connections; further ones wait.
        max_connections: Number<1, 10_000_000> = "100000",
        /// Maximum of viewer connections from one address, except loopback; further ones are answered 429.
        max_connections_per_address: Number<1, 10_000_000> = "8192",
        /// Origins whose pages may connect to rooms, as in `https://example.org`. Default: all.
        origins: List<String> = "",
        /// Networks of proxies and CDNs in front of the edges, as in `203.0.113.0/24`. Address and URL of a request are
        /// taken from their `X-Forwarded-…` headers ([which](players.md#proxies)), and they have no limit of
        /// connections.
        trusted_proxies: List<Network> = "",
        /// Networks of load balancers that [send the viewer's address in a PROXY header](players.md#balancers), as in
        /// `10.0.0.0/24`.
        proxy_protocol: List<Network> = "",
        /// Time that a connection stays open between two requests; at most 60s while over three quarters of
        /// `http.max_connections` are open. Load balancers reuse idle connections for a time of their own (600s at
        /// Google, 60s at AWS) and answer 502 when an edge closes first, so keep this above theirs.
        keep_alive: DurationMs<{ 5 * SECOND }, DAY> = "620s",
        /// Longest time that an FLV chunk collects frames, on a full node. Lower values mean less delay and more CPU.
        flv_max_flush: DurationMs<20, 2_000> = "350ms",
        /// Time that a stopping node still takes viewers while its `/readyz` answers 503; at most half of
        /// `node.shutdown_grace`.
        drain_delay: DurationMs<0, MINUTE> = "5s",
    }

    /// Addresses that an application hands out.
    public: Public {
        /// Name or address in publish and playback URLs, unless `rtmp.advertise` or `public.http` overrides it. Default:
        /// the first of `acme.domains`, else the host of the API call.
        host: Option<Host> = "",
        /// Base URL of the edges, as in `https://live.example.org`: a load balancer, a CDN or one edge. Default:
        /// `public.host` with the port of `http.listen`, else `http.advertise`, else the host of the API call.
        http: Option<Url> = "" [reload],
    }

    /// [Automatic certificates](production.md#https-certificates) for HTTPS and RTMPS. With `acme.domains`, the sections
    /// `http`, `rtmp` and `api` use them unless they have a `tls.cert`. Control nodes order them.
    acme: Acme {
        /// Names in the certificate. Setting them accepts the CA's terms of service.
        domains: List<Domain> = "",
        /// URL of the CA's directory; the same on all nodes.
        directory: Option<Url> = "https://acme-v02.api.letsencrypt.org/directory",
        /// Contact address for the account at the CA.
        email: Option<String> = "",
        /// CA certificates for the connection to the directory. Default: those of the system.
        ca: Option<PathBuf> = "",
        /// Address for the CA's HTTP challenges, on origins and edges. Other requests are redirected to HTTPS.
        listen: OptionalListen = "[::]:80",
    }

    /// Metrics, health and the API, for operators. Callers on the same machine need no token unless `require_token` is
    /// set; callers elsewhere always do. `/healthz` and `/readyz` need none.
    admin: Admin {
        /// Address of metrics, health, API and console.
        listen: HostPort = "127.0.0.1:8081",
        /// Requires the token of loopback callers too.
        require_token: bool = "false" [reload],
        /// Bearer token of the admin API; better set in the environment, as `TIDEWATER_ADMIN__TOKEN`.
        token: Option<Secret> = "" [reload],
        /// Second token that is accepted during a [rotation](production.md#rotate-a-secret).
        backup_token: Option<Secret> = "" [reload],
    }

    /// The API alone, for application back-ends. It always requires the admin token, and TLS except on loopback.
    ///
    /// `api.tls.cert` and `api.tls.key` are set together.
    api: Api {
        /// Address of the API.
        listen: OptionalListen = "off",
        /// Certificate chain of `api.listen`; required except on loopback.
        tls_cert as "tls.cert": Option<PathBuf> = "",
        /// Private key of `api.tls.cert`.
        tls_key as "tls.key": Option<PathBuf> = "",
    }

    /// Segmentation of streams. The home of a room decides, so these matter on origins; give all origins the same.
    ///
    /// `hls.part` ≤ `hls.segment` ≤ `hls.max_target_duration`, and `hls.target_duration` ≤ `hls.max_target_duration`.
    hls: Hls {
        /// Duration of a part.
        part: DurationMs<50, 2_000> = "200ms",
        /// Minimum duration of a segment; it ends at the next key frame.
        segment: DurationMs<500, { 10 * SECOND }> = "1s",
        /// Minimum of EXT-X-TARGETDURATION.
        target_duration: DurationMs<SECOND, MINUTE> = "2s",
        /// Maximum of EXT-X-TARGETDURATION. Longer groups of pictures are cut without a key frame.
        max_target_duration: DurationMs<SECOND, MINUTE> = "12s",
        /// Minimum number of segments in a playlist.
        window: Number<3, 100> = "8",
        /// Minimum duration of a playlist: a player can be away for as long and go on where it was. Longer playlists
        /// take more of `room.cache`.
        window_time: DurationMs<0, { 10 * MINUTE }> = "30s",
    }

    /// Choice of edges for viewers. `/route/{app}/{name}?region=eu` on every edge answers with the best edges for a
    /// viewer, as JSON: those with capacity left first, then the nearest, then, among equally near ones, in an order of
    /// the room's own, so that its viewers gather on few edges and spread as they grow. Without `region` the edge takes
    /// its own. Only edges with `http.advertise` are offered, and none that drains. An address may ask 20 times at once
    /// and 5 times a second.
    route: Route {
        /// Distances between regions, as in `eu/us=80`, in both directions and in any unit, such as the round trip in
        /// ms. Pairs that are not listed are the farthest.
        distances: List<Distance> = "",
        /// Redirects viewers that open a stream on an edge that is not among the best three for their room to the best
        /// one, with 302 and `via=` in the query.
        redirect: bool = "false",
        /// Moves HLS players from an edge that fails or drains to the `http.advertise` of another, by
        /// [content steering](players.md#content-steering). Set it alike on all edges.
        steering: bool = "false",
    }

    /// Streams, chat and gifts of rooms.
    room: Room {
        /// Time that a room waits for its publisher to return.
        publish_grace: DurationMs<0, HOUR> = "60s",
        /// FLV file with a [picture to show](publishing.md#a-slate) during that time. Default: the last picture.
        slate: Option<PathBuf> = "",
        /// Maximum of media kept of one room, at its home and on each edge.
        cache: ByteSize<{ 1 << 20 }> = "64MiB",
        /// Longest time that messages of a room are collected into one frame. By default 50 ms in small rooms and 400
        /// ms in large ones; lower values mean less delay and more CPU.
        max_tick: DurationMs<5, 2_000> = "1s",
        /// Maximum of messages a second shown to each member; 0 decides by the size of the room, from 200 in small
        /// rooms to 18 in the largest.
        chat_per_second: Number<0, 1_000> = "0",
        /// Maximum of application events a second in one room, in the lanes above chat.
        app_events_per_second: Number<1, 400> = "50",
        /// Ways to write an emote, for the mode that allows nothing else; `*` stands for its name.
        emotes: List<EmotePattern> = r#"[":*:", "[*]"]"#,
        /// Accepts gifts without a shop order.
        open_gifts: bool = "false",
        /// Maximum of guests in rooms from one address, except loopback; 0 is no limit.
        max_guests_per_address: Number<0, 1_000_000> = "200",
        /// File of words that are filtered from chat, one a line; `=` before a word matches it only as a whole. UTF-8,
        /// or UTF-16 with a byte order mark. Read again when it changes; an origin with an invalid file is not ready.
        filter: Option<PathBuf> = "",
        /// Key of 32 bytes or more that shops sign their orders with; better set in the environment, as
        /// `TIDEWATER_ROOM__SHOP_KEY`. See [events.md](events.md).
        shop_key: Option<Secret> = "" [reload],
        /// Second key whose orders are accepted during a [rotation](production.md#rotate-a-secret).
        backup_shop_key: Option<Secret> = "" [reload],
    }

    /// Authentication of publishers, viewers and members. While anything here is open, `run` warns at its start and in
    /// `/readyz`. [Access](access.md) describes tokens and signed URLs.
    auth: Auth {
        /// Condition for pushing: a publish key, or none.
        publish: PublishPolicy = "key",
        /// Lets a push with a newer key or token replace one with an older; the same on all nodes.
        take_over: bool = "false",
        /// Lets guests watch, chat and open rooms without a token, unless a [rule](paid-rooms.md#public-and-private-rooms)
        /// of the room or its app overrides it.
        allow_guests: bool = "false",
        /// Secret of 32 bytes or more that tokens are signed with by HS256; the same on all nodes; better set in the
        /// environment.
        token_secret: Option<Secret> = "" [reload],
        /// Second secret whose tokens are accepted during a [rotation](production.md#rotate-a-secret).
        backup_token_secret: Option<Secret> = "" [reload],
        /// File with the JWK set of a token issuer; read again when it changes.
        jwks: Option<PathBuf> = "",
        /// URL of that set instead, or of the issuer's `/.well-known/openid-configuration`.
        jwks_url: Option<Url> = "",
        /// Interval at which it is fetched again; a token with an unknown key triggers a fetch in between.
        jwks_refresh: DurationMs<{ 10 * SECOND }, DAY> = "10m",
        /// CA certificates for the issuer. Default: those of the system.
        jwks_ca: Option<PathBuf> = "",
        /// Allows an issuer on loopback or in a private network, and without TLS.
        jwks_allow_private: bool = "false",
        /// Required `iss` of tokens. Default: any.
        issuer: Option<String> = "",
        /// Required `aud` of tokens. Default: any.
        audience: Option<String> = "",
        /// Key that signs push URLs by txSecret and txTime.
        tx_push_key: Option<Secret> = "",
        /// Second key for push URLs, while keys are changed.
        tx_push_backup_key: Option<Secret> = "",
        /// Key that signs play URLs by txSecret and txTime.
        tx_play_key: Option<Secret> = "",
        /// Second key for play URLs, while keys are changed.
        tx_play_backup_key: Option<Secret> = "",
        /// Requires signed URLs to sign `app/name`. Otherwise one URL opens the rooms of that name in all apps.
        tx_signs_app: bool = "false",
        /// Time after txTime for which a URL is still accepted.
        tx_grace: DurationMs<0, DAY> = "0s",
    }

    /// Rate limits of each node, in operations a minute, all of which may come at once after a pause; 0 is no limit.
    /// Addresses are IPv4 addresses or IPv6 /64 networks, except loopback; the defaults leave room for an office or a
    /// carrier's customers behind one. A client over a limit is told so, and when to try again: see
    /// [access](access.md#limits).
    ///
    /// Limits of concurrent use are `rtmp.max_connections_per_address`, `http.max_connections_per_address` and
    /// `room.max_guests_per_address`.
    limits: Limits {
        /// New connections from one address.
        connects_per_address: Number<0, 1_000_000_000> = "6000" [reload],
        /// New connections from all addresses.
        connects_per_node: Number<0, 1_000_000_000> = "600000" [reload],
        /// Joins of rooms and starts of FLV playback from one address.
        joins_per_address: Number<0, 1_000_000_000> = "3000" [reload],
        /// Joins and starts by one user, as tokens name users.
        joins_per_user: Number<0, 1_000_000_000> = "120" [reload],
        /// Joins and starts in one room.
        joins_per_room: Number<0, 1_000_000_000> = "300000" [reload],
        /// Joins and starts in all rooms.
        joins_per_node: Number<0, 1_000_000_000> = "600000" [reload],
        /// Publish attempts from one address.
        pushes_per_address: Number<0, 1_000_000_000> = "600" [reload],
        /// Publish attempts with one key, token or signed URL.
        pushes_per_key: Number<0, 1_000_000_000> = "60" [reload],
        /// Authorized publish attempts to one room.
        pushes_per_room: Number<0, 1_000_000_000> = "120" [reload],
        /// Publish attempts to all rooms.
        pushes_per_node: Number<0, 1_000_000_000> = "6000" [reload],
        /// Reports of players from one address; a player sends two a minute.
        qoe_per_address: Number<0, 1_000_000_000> = "600" [reload],
    }

    /// Webhooks to the application's back-end: see [webhooks](webhooks.md). Used by origins, and by edges for
    /// `on_play` and `on_stop`.
    hooks: Hooks {
        /// URL of the back-end; without it there are no webhooks.
        url: Option<Url> = "",
        /// Secret that signs every request; better set in the environment, as `TIDEWATER_HOOKS__SECRET`.
        secret: Option<Secret> = "",
        /// Second secret that signs requests too, while secrets are changed.
        backup_secret: Option<Secret> = "",
        /// Events to send.
        events: List<HookEvent> = "on_publish, on_unpublish, on_room_start, on_room_end",
        /// Limits `on_play` to playlists, covers, clips, FLV and RTMP. Refused viewers can then fetch segments and chat.
        on_play_skips_segments_and_chat: bool = "false",
        /// Format of requests and answers.
        format: HookFormat = "tidewater",
        /// Time limit for an answer.
        timeout: DurationMs<100, { 30 * SECOND }> = "3s",
        /// Time limit for the review of a message (`on_message_review`).
        review_timeout: DurationMs<10, { 5 * SECOND }> = "200ms",
        /// Verdict on a message without an answer; held messages wait for a moderator.
        on_review_failure: ReviewFallback = "hold",
        /// Decision on other requests without an answer.
        on_failure: HookFallback = "deny",
        /// Allows a back-end on loopback and in private networks.
        allow_private: bool = "false",
        /// CA certificates for the back-end. Default: those of the system.
        ca: Option<PathBuf> = "",
    }

    /// Other servers that streams are pushed to or pulled from: see [restreaming](restreaming.md). Used by origins.
    forward: Forward {
        /// Allows servers on loopback and in private networks.
        allow_private: bool = "false",
        /// CA certificates for `rtmps:` and `https:` servers. Default: those of the system.
        ca: Option<PathBuf> = "",
        /// Time for which a pull on demand goes on without viewers.
        pull_linger: DurationMs<{ 5 * SECOND }, HOUR> = "30s",
    }

    /// Renditions made by ffmpeg: see [transcoding](transcoding.md). Origins use `ladder`, `viewers`, `fallback` and
    /// `audio`, nodes with the role `transcode` the rest.
    transcode: Transcode {
        /// Renditions by the shorter side of their picture, with or without a bit rate: `480p`, `480p@900k`.
        ladder: List<Rung> = "720p, 480p",
        /// Viewers from which a room is transcoded; 0 is all rooms. A room's setting by API goes over it.
        viewers: Number<0, 100_000_000> = "50",
        /// Gives a room whose video is not plain H.264 one H.264 rendition from its first viewer on.
        fallback: bool = "true",
        /// Audio codecs that are [converted to AAC](transcoding.md#audio): `mp3`, `g711`, `opus`, `ac3`, `eac3`, `flac`.
        audio: List<AudioFormat> = "mp3, g711",
        /// Name or path of ffmpeg 5.1 or later, with x264.
        ffmpeg: String = "ffmpeg",
        /// Preset of x264; slower ones give a better picture for more CPU.
        preset: String = "veryfast",
        /// Renditions that this node makes at once; 0 is one for each CPU, and at least two.
        jobs: Number<0, 4096> = "0",
        /// Memory of one ffmpeg process.
        memory: ByteSize<{ 1 << 20 }> = "1GiB",
    }

    /// The operator's branding of the room list, the watch page and the replay page. Used by edges.
    pages: Pages {
        /// Name of the site.
        name: Option<String> = "",
        /// Logo of the site: a PNG, JPEG, WebP, GIF or SVG file of up to 1 MiB.
        logo: Option<PathBuf> = "",
    }

    /// Recording, DVR, replays and clips: see [recording](recording.md). Give all nodes the same section, `recorder`
    /// aside.
    record: Record {
        /// `off`, `file` (the folder recordings in `node.data`), `file:DIR` or `s3://bucket/prefix`. All nodes must see
        /// the same store.
        store: RecordStore = "off",
        /// Rooms to record; `selected` are those of `record.apps`. A room's setting by API goes over both.
        mode: RecordMode = "all",
        /// Apps whose rooms are recorded in the mode `selected`.
        apps: List<App> = "",
        /// Time for which a recording is kept after its end; `0s` is for ever.
        retention: DurationMs<0, { 36_500 * DAY }> = "30d",
        /// Retention by app, as in `shop=1096d`.
        app_retention: List<AppRetention> = "",
        /// Who may watch recordings: the viewers of their room, or only staff.
        visibility: RecordVisibility = "public",
        /// Visibility by app, as in `rehearsal=private`.
        app_visibility: List<AppVisibility> = "",
        /// Interval at which expired recordings are deleted.
        sweep_interval: DurationMs<SECOND, { 7 * DAY }> = "6h",
        /// Time that `dvr.m3u8` reaches back.
        dvr_window: DurationMs<MINUTE, DAY> = "2h",
        /// Lets this edge record. Without it, it only serves recordings.
        recorder: bool = "true",
        /// Maximum of media that waits in `node.data` for the store; over it recording stops.
        spool: ByteSize<{ 1 << 20 }> = "16GiB",
        /// Space that recording leaves free on the disks of `node.data` and of a `file` store.
        min_free: ByteSize<{ 1 << 20 }> = "1GiB",
        /// URL of the S3 service without the bucket, as in `https://s3.eu-west-1.amazonaws.com`; required for S3.
        s3_endpoint as "s3.endpoint": Option<Url> = "",
        /// Region of the bucket.
        s3_region as "s3.region": String = "us-east-1",
        /// Puts the bucket into the path instead of the host name, as self-hosted services often need.
        s3_path_style as "s3.path_style": bool = "false",
        /// Id of the access key; required for S3 without web identity.
        s3_access_key as "s3.access_key": Option<String> = "",
        /// Secret of the access key; better set in the environment, as `TIDEWATER_RECORD__S3__SECRET_KEY`.
        s3_secret_key as "s3.secret_key": Option<Secret> = "",
        /// Session token of a temporary access key. It is not renewed.
        s3_session_token as "s3.session_token": Option<Secret> = "",
        /// File with an OIDC token that is exchanged for [temporary credentials](recording-stores.md#credentials),
        /// instead of an access key.
        s3_web_identity_token_file as "s3.web_identity_token_file": Option<PathBuf> = "",
        /// Role to assume; required for web identity.
        s3_role_arn as "s3.role_arn": Option<String> = "",
        /// URL of the STS service, as in `https://sts.eu-west-1.amazonaws.com`; required for web identity.
        s3_sts_endpoint as "s3.sts_endpoint": Option<Url> = "",
        /// CA certificates for the S3 and STS services. Default: those of the system.
        s3_ca as "s3.ca": Option<PathBuf> = "",
    }

    /// Pictures of live streams: see [thumbnails](recording.md#thumbnails). Used by origins.
    thumbnails: Thumbnails {
        /// Makes pictures for `cover.jpg` and `on_snapshot`.
        enabled: bool = "true",
        /// Time between two pictures of a room.
        interval: DurationMs<SECOND, HOUR> = "10s",
    }

    /// Store of gifts and events: see [events.md](events.md).
    events: Events {
        /// `sqlite` (events.db in `node.data`), `sqlite:FILE` or `postgres://…`; never shown, since it may have a
        /// password.
        store: EventStore = "sqlite",
        /// Node that keeps the store. Default: the first of `cluster.control`, with PostgreSQL each of them. A SQLite
        /// store [moves](cluster-state.md#moving-the-ledger) when all control nodes name another.
        node: Option<NodeId> = "",
        /// CA certificate of the PostgreSQL server; with it the connection is encrypted.
        ca: Option<PathBuf> = "",
        /// Time for which events are kept, except gifts; `0s` is for ever.
        retention: DurationMs<0, { 3650 * DAY }> = "90d",
    }

    /// Scheduled [backups](cluster-state.md#backups) to `record.store`. Used by the control nodes and by the node that
    /// keeps a SQLite ledger.
    backup: Backup {
        /// Interval between backups of the cluster's state and of a SQLite ledger; `0s` makes none.
        interval: DurationMs<0, { 30 * DAY }> = "0s",
        /// Number of backups of each kind that are kept.
        keep: Number<1, 10_000> = "14",
    }

    /// Watch time, location and experience of viewers: see [analytics](analytics.md). Used by edges.
    analytics: Analytics {
        /// Interval at which an edge stores the sums of its rooms; an edge that is killed loses as much.
        interval: DurationMs<SECOND, MINUTE> = "30s",
        /// Stores a `view` event for each session of a viewer.
        views: bool = "true",
        /// Takes reports of players at `/qoe/{app}/{name}`.
        qoe: bool = "true",
        /// MaxMind DB file with countries or cities; read again when it changes. Without it viewers have no location.
        mmdb: Option<PathBuf> = "",
    }

    /// [Export](events.md#export) of gifts and events. Used by the nodes that keep the event store.
    export: Export {
        /// Writes Parquet files to `record.store`.
        parquet as "parquet.enabled": bool = "false",
        /// Interval at which files are written.
        parquet_interval as "parquet.interval": DurationMs<SECOND, DAY> = "1h",
        /// URL of the HTTP interface of ClickHouse, as in `http://clickhouse:8123`.
        clickhouse_url as "clickhouse.url": Option<Url> = "",
        /// `table` or `database.table`; made if it is not there. Another name starts the export from the beginning.
        clickhouse_table as "clickhouse.table": String = "tidewater",
        /// User of ClickHouse.
        clickhouse_user as "clickhouse.user": String = "default",
        /// Its password; better set in the environment, as `TIDEWATER_EXPORT__CLICKHOUSE__PASSWORD`.
        clickhouse_password as "clickhouse.password": Option<Secret> = "",
        /// CA certificates for ClickHouse. Default: those of the system.
        clickhouse_ca as "clickhouse.ca": Option<PathBuf> = "",
        /// Interval at which rows are inserted.
        clickhouse_interval as "clickhouse.interval": DurationMs<SECOND, DAY> = "10s",
        /// Interval at which erased users are removed from exports and replays. A pass reads all Parquet files.
        erasure_interval: DurationMs<SECOND, { 30 * DAY }> = "1d",
    }

    /// Export of [traces](traces.md) to an OpenTelemetry collector.
    traces: Traces {
        /// URL of a receiver of OTLP over HTTP, as in `http://collector:4318`; without it nothing is traced.
        endpoint: Option<Url> = "",
        /// Value of the `Authorization` header, as in `Bearer …`; better set in the environment, as
        /// `TIDEWATER_TRACES__AUTHORIZATION`.
        authorization: Option<Secret> = "",
        /// CA certificates for the receiver. Default: those of the system.
        ca: Option<PathBuf> = "",
        /// Share of traces that are exported; nodes with the same value choose the same traces.
        sample_percent: Number<0, 100> = "100",
    }

    /// Logging to stderr.
    log: Log {
        /// Filter, as in `info,origin=debug`.
        filter: String = "info" [reload],
        /// Format of lines; `auto` is `human` on a terminal, else `json`.
        format: LogFormat = "auto",
    }
}

/// Defaults of `tidewater dev`, where they differ: everything on loopback, everything open.
pub(super) const DEV_DEFAULTS: &[(&str, &str)] = &[
    ("cluster.listen", "127.0.0.1:7400"),
    ("rtmp.listen", "127.0.0.1:1935"),
    ("rtmp.play", "true"),
    ("http.listen", "127.0.0.1:8080"),
    ("http.drain_delay", "0s"),
    ("auth.publish", "open"),
    ("auth.allow_guests", "true"),
    ("room.open_gifts", "true"),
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
