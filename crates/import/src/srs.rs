//! The configuration of SRS 3 to 7.

mod environment;

use std::net::{Ipv4Addr, SocketAddr};

use crate::output::{ONE_INTERFACE, Output, listener, merged, on_loopback};
use crate::syntax::Directive;

const DEFAULT_VHOST: &str = "__defaultVhost__";
const HOOKS: [(&str, &str); 7] = [
    ("on_connect", "hooks.urls.on_connect"),
    ("on_publish", "hooks.urls.on_publish"),
    ("on_play", "hooks.urls.on_play"),
    ("on_unpublish", "hooks.urls.on_unpublish"),
    ("on_stop", "hooks.urls.on_stop"),
    ("on_close", "hooks.urls.on_disconnect"),
    ("on_dvr", "hooks.urls.on_recording"),
];

pub(crate) fn convert(root: &mut Directive, env: &[(String, String)], out: &mut Output) {
    if vhosts(root).first().is_none_or(|vhost| vhost.arg(0) != DEFAULT_VHOST) {
        let why = "clients of other host names are refused, and there are no virtual hosts; make it the enabled \
                   __defaultVhost__, and check tcUrl in on_connect";
        root.all("vhost").for_each(|vhost| out.refuse(vhost, why));
    }
    environment::apply(root, env);
    let vhosts = vhosts(root);
    if let Some(vhost) = vhosts.first() {
        access(vhost.used(), out);
        outputs(vhost, out);
    }
    for other in vhosts.iter().skip(1) {
        let restricts = |it: &&Directive| {
            ["security", "refer", "http_hooks"].contains(&&*it.name) && it.is_on("enabled")
                || ["hls_keys", "token_traverse"].contains(&&*it.name) && it.arg(0) == "on"
        };
        other
            .tree()
            .into_iter()
            .filter(restricts)
            .for_each(|it| out.refuse(it, "there are no virtual hosts"));
        other.tree().into_iter().for_each(|it| _ = it.used());
        out.note(other, "not carried over: there are no virtual hosts, so its streams share the rooms of the first");
    }
    listeners(root, vhosts.first().copied(), out);
}

/// Those that are enabled, the default first.
fn vhosts(root: &Directive) -> Vec<&Directive> {
    let is_enabled =
        |vhost: &&Directive| vhost.get("enabled").is_none_or(|flag| flag.arg(0) != "off");
    let mut vhosts =
        Vec::from_iter(root.children().iter().filter(|it| it.name == "vhost").filter(is_enabled));
    vhosts.sort_by_key(|vhost| vhost.arg(0) != DEFAULT_VHOST);
    vhosts
}

/// The block `name`, if it says `enabled on`. One that does not has nothing to carry over.
fn enabled<'a>(parent: &'a Directive, name: &'a str) -> Option<&'a Directive> {
    let block = parent.get(name)?;
    if !block.is_on("enabled") {
        block.tree().into_iter().for_each(|it| _ = it.used());
        return None;
    }
    Some(block)
}

/// The address of a block's `listen`, or its default port on all interfaces.
fn address(block: &Directive, port: u16, out: &mut Output) -> SocketAddr {
    let at = block.get("listen");
    let all = Vec::from_iter(at.iter().flat_map(|at| &at.args).map(|arg| listener(arg, port)));
    let found = merged(&Vec::from_iter(all.iter().copied().flatten()));
    let found = found.unwrap_or((Ipv4Addr::UNSPECIFIED, port).into());
    match at {
        Some(at) if all.contains(&None) => {
            out.refuse(at, "it is neither a port nor an IP address with one");
        }
        Some(at) if all.iter().flatten().any(|it| it.port() != found.port()) => {
            out.note(at, format!("only {found} is carried over"));
        }
        Some(at) if !found.ip().is_unspecified() && block.name != "http_api" => {
            out.note(at, ONE_INTERFACE);
        }
        _ => {}
    }
    found
}

fn listeners(root: &Directive, vhost: Option<&Directive>, out: &mut Output) {
    let rtmp = address(root.get("rtmp").unwrap_or(root), 1935, out);
    out.listen("rtmp.listen", rtmp);
    if rtmp.ip().is_loopback() && !out.has("auth.address_rules") {
        for rule in ["allow publish 127.0.0.0/8", "allow publish ::1", "deny publish all"] {
            out.rule(root, format!("*:rtmp {rule}"));
        }
    }
    match enabled(root, "http_server").map(|server| (server, enabled(server, "https"))) {
        Some((server, Some(https))) => {
            let listen = address(https, 8088, out);
            out.listen("http.listen", listen);
            for (key, name, default) in [
                ("http.tls.cert", "cert", "conf/server.crt"),
                ("http.tls.key", "key", "conf/server.key"),
            ] {
                let file = std::path::absolute(https.get(name).map_or(default, |it| it.arg(0)));
                out.set(key, file.unwrap_or_default().display().to_string());
            }
            out.note(server, format!("only HTTPS on {listen} is carried over"));
        }
        Some((server, None)) => {
            let listen = address(server, 8080, out);
            out.listen("http.listen", listen);
        }
        None => out.listen("http.listen", (rtmp.ip(), out.free_port(8080)).into()),
    }
    let has = |name| vhost.and_then(|vhost| enabled(vhost, name)).is_some();
    let rtc = enabled(root, "rtc_server").filter(|_| has("rtc"));
    if let Some(rtc) = rtc {
        let listen = address(rtc, 8000, out);
        out.listen("webrtc.listen", listen);
        out.set("webrtc.convert_audio", true);
        out.set(
            "webrtc.tcp",
            rtc.children().iter().any(|it| it.name == "tcp" && it.is_on("enabled")),
        );
        let candidates = rtc.get("candidate").into_iter().flat_map(|it| &it.args);
        candidates
            .filter(|it| !it.starts_with(['*', '$']) && *it != "0.0.0.0")
            .for_each(|it| out.add("webrtc.advertise", it));
        out.note(
            rtc,
            "WHIP and WHEP keep their URLs; /rtc/v1/play/ and /rtc/v1/publish/ are not supported",
        );
    }
    enabled(root, "http_api").into_iter().for_each(|at| api(at, rtc.is_some(), out));
    if let Some(srt) = enabled(root, "srt_server").filter(|_| has("srt") || vhost.is_none()) {
        let listen = address(srt, 10080, out);
        out.listen("srt.listen", listen);
        out.set("srt.play", true);
        for key in ["srt.passphrase", "srt.play_passphrase"] {
            srt.get("passphrase").into_iter().for_each(|it| out.set(key, it.arg(0)));
        }
    }
}

/// `has_webrtc` keeps its interface, since WHIP and WHEP clients use this port too.
fn api(api: &Directive, has_webrtc: bool, out: &mut Output) {
    let own = address(api, 1985, out);
    if enabled(api, "auth").is_some() {
        api.tree().into_iter().for_each(|it| _ = it.used());
        return out.note(api, "not carried over, since it asks for a password; see compat.listen");
    }
    let mut listen = if has_webrtc { own } else { on_loopback(own) };
    if out.free_port(own.port()) != own.port() {
        listen.set_port(out.free_port(1985));
    }
    out.listen("compat.listen", listen);
    out.note(
        api,
        format!(
            "streams and clients are served on {listen}, to this machine alone; see compat.allow"
        ),
    );
}

fn access(vhost: &Directive, out: &mut Output) {
    if let Some(hooks) = enabled(vhost, "http_hooks") {
        out.set("hooks.format", "srs");
        for (at, key) in HOOKS.iter().filter_map(|(name, key)| Some((hooks.get(name)?, *key))) {
            at.args.iter().for_each(|url| out.hook(at, key, "", url));
            if at.name == "on_dvr" {
                out.note(at, "file is the URL of the recording as MP4");
            }
        }
    }
    if let Some(security) = enabled(vhost, "security") {
        // Denials come first. If there is any allowance, or no rule at all, the rest is denied.
        for rule in security.all("deny").chain(security.all("allow")) {
            out.rule(rule, format!("* {} {} {}", rule.name, rule.arg(0), rule.arg(1)));
        }
        if security.get("allow").is_some() || security.get("deny").is_none() {
            out.rule(security, "* deny publish all".to_owned());
            out.rule(security, "* deny play all".to_owned());
        }
    }
    for at in vhost.tree() {
        let is_on = at.arg(0) == "on" || at.is_on("enabled");
        match &*at.name {
            "refer" | "refer_play" | "refer_publish" if is_on || !at.args.is_empty() => {
                out.refuse(at, "check pageUrl in on_play instead");
            }
            "hls_keys" if is_on => out
                .refuse(at, "segments are not encrypted; authorise viewers with on_play or tokens"),
            "token_traverse" if is_on => {
                out.refuse(at, "edges authorise viewers themselves, with on_play or tokens");
            }
            _ => {}
        }
    }
}

fn outputs(vhost: &Directive, out: &mut Output) {
    if let Some(hls) = enabled(vhost, "hls") {
        out.hls(hls.get("hls_fragment"), hls.get("hls_window"));
        let file = hls.get("hls_m3u8_file");
        let path = file.map_or("[app]/[stream].m3u8", |it| it.arg(0));
        let folder = ["[app]/[stream].m3u8", "[app]/[stream]/index.m3u8"]
            .iter()
            .find_map(|it| path.strip_suffix(it));
        let folder = folder.filter(|folder| !folder.contains('['));
        out.add("http.aliases", format!("/{}=*:ts", folder.unwrap_or_default().trim_matches('/')));
        file.filter(|_| folder.is_none())
            .into_iter()
            .for_each(|at| out.note(at, "not carried over: see http.aliases"));
    }
    if let Some(mount) = enabled(vhost, "http_remux").and_then(|remux| remux.get("mount")) {
        let path = mount.arg(0).trim_start_matches("[vhost]");
        if path != "/[app]/[stream].flv" && path != "/[app]/[stream].ts" {
            out.note(mount, "not carried over: streams are at /APP/NAME.flv and /APP/NAME.ts");
        }
    }
    // SRS 2 has the destinations in place of a block.
    let plain = vhost.get("forward").filter(|forward| !forward.args.is_empty());
    let forward = if plain.is_some() { None } else { enabled(vhost, "forward") };
    if let Some(backend) = forward.and_then(|forward| forward.get("backend")) {
        out.set("hooks.format", "srs");
        out.set("forward.allow_private", true);
        out.hook(backend, "hooks.urls.on_forward", "", backend.arg(0));
    } else if let Some(at) = plain.or_else(|| forward?.get("destination")) {
        at.args.iter().for_each(|server| {
            out.target(at, format!("*=rtmp://{server}/{{app}}/{{name}}{{query}}"));
        });
    }
    if let Some(dvr) = enabled(vhost, "dvr") {
        out.record(dvr);
    }
}
