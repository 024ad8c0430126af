//! Rules between keys, and rules on values that other crates know.
//!
//! In: a configuration whose values are valid by themselves. Out: the [`Problem`]s of values that do not fit each
//! other.

use std::{collections::BTreeSet, fmt::Display};

use auth::MIN_SECRET_BYTES;
use events::order::MIN_KEY_BYTES;

use media::manifest::MAX_RENDITIONS;
use transport::http_url::HttpUrl;

use super::{Config, EventStore, HookFallback, HookFormat, Problem, RecordStore, Role, Secret};
use crate::{Collector, acme::MAX_DOMAINS};

/// Numbers of control nodes that a cluster can be founded with.
const VOTER_COUNTS: [usize; 3] = [1, 3, 5];

/// Live window that covers the time until a segment is listed in the store.
const MIN_RECORDED_WINDOW_S: u64 = 20;

/// Checks all rules.
pub(super) fn check(config: &Config) -> Vec<Problem> {
    let mut rules = Rules { config, problems: Vec::new() };
    rules.node();
    rules.control_nodes();
    rules.certificates();
    rules.acme();
    rules.backup_secrets();
    rules.urls();
    rules.hooks();
    rules.listeners();
    rules.srt();
    rules.webrtc();
    rules.hls();
    rules.auth();
    rules.traces();
    rules.events();
    rules.export();
    rules.record();
    rules.transcode();
    rules.problems
}

struct Rules<'a> {
    config: &'a Config,
    problems: Vec<Problem>,
}

impl Rules<'_> {
    fn node(&mut self) {
        if self.config.node.roles.is_empty() {
            self.report(
                "node.roles",
                "is empty; specify at least one of control, origin, edge, transcode",
            );
        }
        let filter = &self.config.log.filter;
        if let Err(error) = tracing_subscriber::EnvFilter::try_new(filter) {
            self.report("log.filter", format!("is {filter:?}: {error}"));
        }
    }

    fn transcode(&mut self) {
        if self.config.has(Role::Transcode) && self.config.has(Role::Edge) {
            let what = "has both edge and transcode; ffmpeg would delay viewers, so run transcode \
                        on a separate node";
            self.report("node.roles", what);
        }
        let ladder = &self.config.transcode.ladder;
        let sizes: std::collections::BTreeSet<_> = ladder.iter().map(|rung| rung.lines).collect();
        if sizes.len() < ladder.len() || ladder.len() > MAX_RENDITIONS {
            self.report(
                "transcode.ladder",
                format!("must have at most {MAX_RENDITIONS} renditions, each of a different size"),
            );
        }
    }

    fn srt(&mut self) {
        let srt = &self.config.srt;
        for (key, passphrase) in
            [("srt.passphrase", &srt.passphrase), ("srt.play_passphrase", &srt.play_passphrase)]
        {
            if passphrase.as_ref().is_some_and(|it| !(10..80).contains(&it.reveal().len())) {
                self.report(key, "must have 10 to 79 characters");
            }
        }
        if let Some(Err(error)) = srt.default_room.as_deref().map(wire::RoomId::parse) {
            self.report("srt.default_room", format!("is not a room: {error}"));
        }
    }

    fn webrtc(&mut self) {
        for address in self.config.webrtc.advertise.iter() {
            if crate::listeners::host_and_port(address).is_none() {
                self.report("webrtc.advertise", format!("has {address:?}; use host or host:port"));
            }
        }
        let webrtc = &self.config.webrtc;
        for url in webrtc.ice_servers.iter() {
            let (scheme, rest) = url.split_once(':').unwrap_or_default();
            let (address, query) = rest.split_once('?').unwrap_or((rest, "transport=udp"));
            let is_turn = matches!(scheme, "turn" | "turns");
            let is_valid = (is_turn || scheme == "stun" && address == rest)
                && matches!(query, "transport=udp" | "transport=tcp")
                && !address.contains(['@', '/', '>'])
                && crate::listeners::host_and_port(address).is_some();
            if !is_valid {
                let forms = "stun:HOST:PORT, turn:HOST:PORT?transport=tcp or turns:HOST:PORT";
                self.report("webrtc.ice_servers", format!("has an invalid URL; use {forms}"));
            } else if is_turn && webrtc.turn_secret.is_none() && webrtc.turn_login.is_none() {
                self.report(
                    "webrtc.ice_servers",
                    "has a TURN server; set webrtc.turn_secret or webrtc.turn_login",
                );
            }
        }
        if webrtc.turn_login.as_ref().is_some_and(|login| !login.reveal().contains(':')) {
            self.report("webrtc.turn_login", "must be user:password");
        }
    }

    fn control_nodes(&mut self) {
        let control = &self.config.cluster.control;
        let voters = control.len();
        if voters == 0 {
            return;
        }
        if !VOTER_COUNTS.contains(&voters) && !self.config.cluster.managed {
            let what = format!("lists {voters} nodes; a cluster must start with 1, 3 or 5");
            self.report("cluster.control", what);
        }
        let ids: BTreeSet<_> = control.iter().map(|node| &node.id).collect();
        if ids.len() < voters {
            self.report("cluster.control", "lists a node twice");
        }
        let Some(id) = &self.config.node.id else { return };
        match (self.config.has(Role::Control), ids.contains(id)) {
            (true, false) => {
                let what = format!("does not list {id}, which has the control role");
                self.report("cluster.control", what);
            }
            (false, true) => {
                let what = format!("lacks control, but cluster.control lists {id}");
                self.report("node.roles", what);
            }
            _ => {}
        }
    }

    fn record(&mut self) {
        let record = &self.config.record;
        if record.store != RecordStore::Off
            && self.config.hls.window_time.as_secs() < MIN_RECORDED_WINDOW_S
        {
            self.report(
                "hls.window_time",
                format!("must be at least {MIN_RECORDED_WINDOW_S}s with record.store"),
            );
        }
        if !record.apps.is_empty() && record.policy().all {
            self.report(
                "record.apps",
                "has no effect while all rooms are recorded; set record.mode to selected",
            );
        }
        if matches!(record.store, RecordStore::S3 { .. }) {
            self.s3_credentials();
            self.s3_endpoint();
        }
    }

    fn s3_credentials(&mut self) {
        let record = &self.config.record;
        let keys = [
            ("record.s3.access_key", record.s3_access_key.is_some()),
            ("record.s3.secret_key", record.s3_secret_key.is_some()),
            ("record.s3.session_token", record.s3_session_token.is_some()),
        ];
        let web_identity = [
            ("record.s3.web_identity_token_file", record.s3_web_identity_token_file.is_some()),
            ("record.s3.role_arn", record.s3_role_arn.is_some()),
            ("record.s3.sts_endpoint", record.s3_sts_endpoint.is_some()),
        ];
        if let Some((chosen, _)) = web_identity.iter().find(|(_, is_set)| *is_set) {
            for (key, _) in web_identity.iter().filter(|(_, is_set)| !is_set) {
                self.report(chosen, format!("needs {key}"));
            }
            for (key, _) in keys.iter().filter(|(_, is_set)| *is_set) {
                self.report(key, format!("cannot be combined with {chosen}; remove one of them"));
            }
        } else {
            for (key, _) in keys[..2].iter().filter(|(_, is_set)| !is_set) {
                self.report("record.store", format!("is S3, which requires {key}"));
            }
        }
        for (key, text) in [
            ("record.s3.access_key", record.s3_access_key.as_deref()),
            ("record.s3.session_token", record.s3_session_token.as_ref().map(|it| it.reveal())),
            ("record.s3.region", Some(record.s3_region.as_str())),
        ] {
            if text.is_some_and(|text| !text.bytes().all(|byte| byte.is_ascii_graphic())) {
                self.report(key, "must be ASCII without spaces or line breaks");
            }
        }
        if let Some(Err(error)) = record.s3_sts_endpoint.as_ref().map(|endpoint| endpoint.uri()) {
            self.report("record.s3.sts_endpoint", format!("cannot be used: {error}"));
        }
    }

    fn s3_endpoint(&mut self) {
        let record = &self.config.record;
        let Some(endpoint) = &record.s3_endpoint else {
            return self.report("record.store", "is S3, which requires record.s3.endpoint");
        };
        let is_address = endpoint.uri().unwrap_or_default().host().is_some_and(|host| {
            host.starts_with('[') || host.parse::<std::net::Ipv4Addr>().is_ok()
        });
        if let Err(error) = endpoint.uri() {
            self.report("record.s3.endpoint", format!("cannot be used: {error}"));
        } else if !endpoint.after_path().is_empty() {
            self.report("record.s3.endpoint", "must not have a query or a fragment");
        } else if is_address && !record.s3_path_style {
            self.report(
                "record.s3.endpoint",
                "is an IP address, which requires record.s3.path_style",
            );
        }
    }

    fn certificates(&mut self) {
        let Config { rtmp, http, api, .. } = self.config;
        for (cert_key, cert, key_key, key) in [
            ("rtmp.tls.cert", &rtmp.tls_cert, "rtmp.tls.key", &rtmp.tls_key),
            ("http.tls.cert", &http.tls_cert, "http.tls.key", &http.tls_key),
            ("api.tls.cert", &api.tls_cert, "api.tls.key", &api.tls_key),
        ] {
            match (cert, key) {
                (Some(_), None) => self.report(cert_key, format!("requires {key_key}")),
                (None, Some(_)) => self.report(key_key, format!("requires {cert_key}")),
                _ => {}
            }
        }
    }

    fn acme(&mut self) {
        let acme = &self.config.acme;
        if acme.domains.len() > MAX_DOMAINS {
            self.report("acme.domains", format!("must have at most {MAX_DOMAINS} names"));
        }
        if !acme.directory.as_ref().is_some_and(|url| url.is_tls() && url.uri().is_ok()) {
            self.report("acme.directory", "must be an https:// URL without user and password");
        }
    }

    fn backup_secrets(&mut self) {
        let Config { admin, auth, room, .. } = self.config;
        for (key, backup, main_key, main, min_bytes) in [
            ("admin.backup_token", &admin.backup_token, "admin.token", &admin.token, 0),
            (
                "auth.backup_token_secret",
                &auth.backup_token_secret,
                "auth.token_secret",
                &auth.token_secret,
                MIN_SECRET_BYTES,
            ),
            (
                "room.backup_shop_key",
                &room.backup_shop_key,
                "room.shop_key",
                &room.shop_key,
                MIN_KEY_BYTES,
            ),
        ] {
            let Some(backup) = backup else { continue };
            if main.is_none() {
                self.report(key, format!("is only used for key rotation; set {main_key} too"));
            } else if backup.reveal().len() < min_bytes {
                self.report(key, format!("must have at least {min_bytes} bytes"));
            }
        }
    }

    fn urls(&mut self) {
        let Config { cluster, hooks, http, pages, .. } = self.config;
        for (key, url) in [
            ("hooks.url", &hooks.url),
            ("cluster.kubernetes.api", &cluster.kubernetes_api),
            ("pages.checkout", &pages.checkout),
        ] {
            if let Some(Err(error)) = url.as_ref().map(|url| url.uri()) {
                self.report(key, format!("cannot be used: {error}"));
            }
        }
        for origin in http.origins.iter() {
            if !HttpUrl::parse(origin).is_ok_and(|url| url.origin().eq_ignore_ascii_case(origin)) {
                let what =
                    format!("has {origin:?}; expected an origin such as https://example.org:8443");
                self.report("http.origins", what);
            }
        }
    }

    fn hooks(&mut self) {
        let hooks = &self.config.hooks;
        if hooks.rename && hooks.format == HookFormat::Srs {
            self.report("hooks.rename", "has no effect in the format of SRS");
        }
        if hooks.rename && hooks.on_failure == HookFallback::Allow {
            let what = "must be deny with hooks.rename, or a secret key would become a room's name";
            self.report("hooks.on_failure", what);
        }
        if hooks.format != HookFormat::Nginx && hooks.routes().iter().any(|route| route.is_get) {
            self.report("hooks.format", "must be nginx for a URL with GET in hooks.urls");
        }
    }

    fn listeners(&mut self) {
        const TOKEN: &str = "requires a token; set TIDEWATER_ADMIN__TOKEN in the environment";
        let Config { rtmp, admin, api, .. } = self.config;
        if rtmp.tls_listen.is_some() && rtmp.tls().is_none() {
            self.report("rtmp.tls.listen", "requires rtmp.tls.cert and rtmp.tls.key");
        }
        if admin.require_token && admin.token.is_none() {
            self.report("admin.require_token", TOKEN);
        }
        let Some(listen) = *api.listen else { return };
        if admin.token.is_none() {
            self.report("api.listen", TOKEN);
        }
        if !listen.ip().is_loopback() && api.tls().is_none() {
            self.report(
                "api.listen",
                "is not a loopback address, so it requires api.tls.cert and api.tls.key",
            );
        }
    }

    fn hls(&mut self) {
        let hls = &self.config.hls;
        if *hls.part > *hls.segment {
            self.report("hls.part", "must not be longer than hls.segment");
        }
        if *hls.segment > *hls.max_target_duration {
            self.report("hls.segment", "must not be longer than hls.max_target_duration");
        }
        if *hls.target_duration > *hls.max_target_duration {
            self.report("hls.target_duration", "must not be longer than hls.max_target_duration");
        }
        for (key, duration) in [
            ("hls.target_duration", hls.target_duration),
            ("hls.max_target_duration", hls.max_target_duration),
        ] {
            // EXT-X-TARGETDURATION is a decimal integer (RFC 8216bis section 4.4.3.1).
            if duration.subsec_nanos() != 0 {
                self.report(key, "must be a whole number of seconds");
            }
        }
    }

    fn auth(&mut self) {
        let auth = &self.config.auth;
        let bytes = |secret: &Option<Secret>| secret.as_ref().map(|key| key.reveal().len());
        if let Some(found) = bytes(&auth.token_secret).filter(|found| *found < MIN_SECRET_BYTES) {
            let what = format!("has {found} bytes; it must have {MIN_SECRET_BYTES} or more");
            self.report("auth.token_secret", what);
        }
        if let Some(url) = &auth.jwks_url {
            if auth.jwks.is_some() {
                self.report(
                    "auth.jwks_url",
                    "cannot be combined with auth.jwks; set only one of them",
                );
            }
            if let Err(error) = auth.jwks_documents().check(url) {
                self.report("auth.jwks_url", format!("cannot be used: {error}"));
            }
        }
        for (kind, secrets) in [("push", auth.tx_push()), ("play", auth.tx_play())] {
            if secrets.key.is_none() && secrets.backup.is_some() {
                let what = format!("is only used for key rotation; set auth.tx_{kind}_key too");
                self.report(&format!("auth.tx_{kind}_backup_key"), what);
            }
        }
        if bytes(&self.config.room.shop_key).is_some_and(|found| found < MIN_KEY_BYTES) {
            self.report("room.shop_key", format!("must have at least {MIN_KEY_BYTES} bytes"));
        }
    }

    fn traces(&mut self) {
        if let Some(Err(error)) = Collector::of(&self.config.traces).as_ref().map(Collector::check)
        {
            self.report("traces.endpoint", format!("cannot be used: {error}"));
        }
    }

    fn export(&mut self) {
        let export = &self.config.export;
        if export.parquet && self.config.record.store == RecordStore::Off {
            let what = "requires record.store; with record.mode = selected no room is recorded";
            self.report("export.parquet.enabled", what);
        }
        if let Err(error) = export.clickhouse() {
            self.report("export.clickhouse.url", format!("cannot be used: {error}"));
        }
        if !::export::ClickHouse::is_table_name(&export.clickhouse_table) {
            let what =
                "must be table or database.table, using only letters, digits and underscores";
            self.report("export.clickhouse.table", what);
        }
    }

    fn events(&mut self) {
        let Config { backup, record, .. } = self.config;
        if !backup.interval.is_zero() && record.store == RecordStore::Off {
            self.report("backup.interval", "requires record.store, where backups are written");
        }
        let events = &self.config.events;
        if let EventStore::Postgres(url) = &events.store
            // With a CA the URL is checked when the store starts, together with the CA's file.
            && events.ca.is_none()
            && let Err(error) = events::Server::new(url.reveal(), None)
        {
            self.report("events.store", format!("is {error}"));
        }
    }

    fn report(&mut self, key: &str, what: impl Display) {
        self.problems.push(self.config.problem(key, what));
    }
}
