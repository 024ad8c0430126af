//! The `rtmp` block of nginx.
//!
//! Its `on_play` and its rules for players do not cover the HLS that [`http`] serves. Where an app has no such HLS, they
//! cover all our protocols, so that these open nothing.

mod guards;
mod http;
mod ladder;

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};

use self::http::{Site, Web};
use crate::output::{
    HOOK_TIMEOUT_MS, ONE_INTERFACE, Output, listener, local_port, merged, seconds,
};
use crate::syntax::Directive;

const PORT: u16 = 1935;
const HOOKS: [(&str, &str); 9] = [
    ("on_connect", "hooks.urls.on_connect"),
    ("on_publish", "hooks.urls.on_publish"),
    ("on_play", "hooks.urls.on_play"),
    ("on_update", "hooks.urls.on_update"),
    ("on_publish_done", "hooks.urls.on_unpublish"),
    ("on_play_done", "hooks.urls.on_stop"),
    ("on_done", "hooks.urls.on_done"),
    ("on_disconnect", "hooks.urls.on_disconnect"),
    ("on_record_done", "hooks.urls.on_recording"),
];

/// An `application`, then its `server` and `rtmp` blocks, whose directives it inherits.
#[derive(Clone, Copy)]
struct App<'a> {
    levels: [&'a Directive; 3],
    /// Whether its server listens only on loopback.
    is_internal: bool,
}

impl<'a> App<'a> {
    fn name(self) -> &'a str {
        self.levels[0].arg(0)
    }

    fn get(self, name: &'a str) -> Option<&'a Directive> {
        Vec::from_iter(self.levels.iter().filter_map(|level| level.get(name))).first().copied()
    }

    fn is_on(self, name: &'a str) -> bool {
        self.get(name).is_some_and(|flag| flag.arg(0) == "on")
    }
}

pub(crate) fn convert(root: &Directive, out: &mut Output) {
    let (listen, apps) = servers(root, out);
    let web = Web::new(root);
    let mut sites = Vec::from_iter(apps.iter().map(|app| sites(*app, &web, out)));
    ladder::move_sites(&apps, &mut sites, out);
    for (app, sites) in apps.iter().zip(&sites) {
        let is_served = !sites.is_empty();
        hooks(*app, is_served, &web, out);
        // Our HTTP port must not open what only one interface could reach.
        rules(*app, is_served || !listen.ip().is_unspecified(), out);
        if is_served || !listen.ip().is_unspecified() {
            http::rules(app.levels[0], sites, listen.ip(), out);
        }
        pushes(*app, out);
        record(*app, out);
    }
    timeouts(&apps, out);
    // nginx refuses the applications that it does not know.
    out.add("auth.address_rules", "* deny publish all");
    out.add("auth.address_rules", "* deny play all");
    web.convert(&Vec::from_iter(apps.iter().map(|app| app.name()).zip(&sites)), listen.ip(), out);
    for directive in root.all("rtmp").flat_map(Directive::tree).filter(|it| !it.is_used()) {
        let is_about_access = ["auth", "secure", "secret", "token", "refer", "_lua", "ssl_verify"];
        if is_about_access.iter().any(|word| directive.name.contains(word)) {
            out.refuse(
                directive,
                "it is not a directive of nginx-rtmp 1.2, and may restrict access",
            );
        }
    }
}

/// Sets the RTMP listener, and returns it with the live applications.
fn servers<'a>(root: &'a Directive, out: &mut Output) -> (SocketAddr, Vec<App<'a>>) {
    let servers = root.all("rtmp").flat_map(|rtmp| rtmp.all("server").map(move |it| (it, rtmp)));
    let mut servers =
        Vec::from_iter(servers.map(|(it, rtmp)| (listeners(it, PORT, out), it, rtmp)));
    let is_loopback =
        |all: &[SocketAddr]| !all.is_empty() && all.iter().all(|it| it.ip().is_loopback());
    servers.sort_by_key(|(listeners, ..)| is_loopback(listeners));
    let listen = servers.first().and_then(|(listeners, ..)| merged(listeners));
    let listen = listen.unwrap_or((Ipv4Addr::UNSPECIFIED, PORT).into());
    out.listen("rtmp.listen", listen);
    let (mut apps, mut names) = (Vec::new(), BTreeSet::new());
    for (index, (listeners, server, rtmp)) in servers.into_iter().enumerate() {
        if index > 0 && !is_loopback(&listeners) {
            out.refuse(
                server,
                format!("its applications would be reachable on port {}", listen.port()),
            );
        }
        for at in server.all("listen") {
            if at.args.iter().any(|arg| arg == "proxy_protocol") {
                out.note(at, "list the load balancers in rtmp.proxy_protocol");
            } else if listener(at.arg(0), PORT).is_some_and(|it| it.port() != listen.port()) {
                out.note(at, format!("not carried over: RTMP is served on {listen} alone"));
            } else if !listen.ip().is_unspecified() && !listen.ip().is_loopback() {
                out.note(at, ONE_INTERFACE);
            }
        }
        for application in server.all("application") {
            let app =
                App { levels: [application, server, rtmp], is_internal: is_loopback(&listeners) };
            if !app.is_on("live") && !app.is_on("hls") {
                application.tree().into_iter().for_each(|it| _ = it.used());
                out.note(application, "not carried over: it is not live, and files are not served");
            } else if app.name().contains(['/', ':', '*', '=', ' ']) || !names.insert(app.name()) {
                out.refuse(application, "its name is used twice or has one of / : * =, so its rules cannot be kept apart");
            } else {
                apps.push(app);
            }
        }
    }
    (listen, apps)
}

fn timeouts(apps: &[App<'_>], out: &mut Output) {
    let refusing = apps.iter().filter_map(|app| app.get("idle_streams"));
    let refusing = Vec::from_iter(refusing.filter(|flag| flag.arg(0) == "off"));
    if !refusing.is_empty() && refusing.len() == apps.len() {
        out.set("rtmp.play_wait", "0s");
    } else {
        refusing
            .iter()
            .for_each(|at| out.note(at, "not carried over: rtmp.play_wait is for all apps"));
    }
    if let Some(at) = apps.iter().find_map(|app| app.get("netcall_timeout")) {
        out.duration(at, "hooks.timeout", seconds(at.arg(0)), [100, HOOK_TIMEOUT_MS]);
    }
}

/// The addresses of a `server`.
fn listeners(server: &Directive, default_port: u16, out: &mut Output) -> Vec<SocketAddr> {
    let read = |at: &Directive| {
        let address = listener(at.arg(0), default_port);
        if address.is_none() && at.arg(0).contains(':') && !at.arg(0).starts_with("unix:") {
            out.refuse(at, "it is bound to a name or a variable; write an IP address");
        } else if address.is_none() {
            out.note(at, "not carried over: it is no port; set its variable in the environment");
        }
        address
    };
    server.all("listen").filter_map(read).collect()
}

/// Where the `http` block serves the HLS of an app.
fn sites<'a>(app: App<'a>, web: &Web<'a>, out: &mut Output) -> Vec<Site<'a>> {
    let Some(path) = app.get("hls_path").filter(|_| app.is_on("hls")) else { return Vec::new() };
    // Every alias serves both layouts.
    app.get("hls_nested");
    out.hls(app.get("hls_fragment"), app.get("hls_playlist_length"));
    let sites = web.sites(path.arg(0));
    for guard in web.indirect_guards(path.arg(0)) {
        out.refuse(guard, format!("it may restrict the HLS of the app {}", app.name()));
    }
    if let Some(keys) = app.get("hls_keys").filter(|keys| keys.arg(0) == "on") {
        let folder = app.get("hls_key_path").unwrap_or(path).arg(0);
        let url = app.get("hls_key_url").map(|url| url.arg(0));
        match sites.iter().all(|site| web.has_open_keys(site, folder, url)) {
            true => out.note(keys, "not carried over: whoever may play can fetch the keys too"),
            false => out.refuse(
                keys,
                "segments are not encrypted; authorise viewers with on_play or tokens",
            ),
        }
    }
    if sites.is_empty() {
        out.note(
            path,
            format!(
                "no location serves this folder; add \"/PATH={}:ts\" to http.aliases",
                app.name()
            ),
        );
    }
    sites
}

fn hooks(app: App<'_>, is_served: bool, web: &Web<'_>, out: &mut Output) {
    let is_get =
        app.get("notify_method").is_some_and(|method| method.arg(0).eq_ignore_ascii_case("get"));
    let in_recorder = |name| app.levels[0].all("recorder").find_map(|recorder| recorder.get(name));
    for (name, key) in HOOKS {
        let Some(at) = app.get(name).or_else(|| in_recorder(name)) else { continue };
        let url = if at.arg(0).contains("://") {
            at.arg(0).to_owned()
        } else {
            format!("http://{}", at.arg(0))
        };
        if local_port(&url).is_some_and(|port| web.always_allows(port, &url)) {
            out.note(at, "not needed: its location in this file allows every client");
            continue;
        }
        let is_for_players = !matches!(name, "on_publish" | "on_publish_done" | "on_record_done");
        let scope = if is_served && is_for_players { ":rtmp" } else { "" };
        out.hook(
            at,
            key,
            &format!("{}{scope}={}", app.name(), if is_get { "GET " } else { "" }),
            &url,
        );
        out.set("hooks.format", "nginx");
        if name == "on_record_done" {
            out.note(at, "path is the URL of the recording as MP4, and not a file");
        } else if let ("on_update", Some(interval)) = (name, app.get("notify_update_timeout")) {
            out.duration(
                interval,
                "hooks.update_interval",
                seconds(interval.arg(0)),
                [1_000, 86_400_000],
            );
        }
    }
}

/// The first rule that matches decides, the application's before those of its server. Without one, a client is allowed.
fn rules(app: App<'_>, is_rtmp_only: bool, out: &mut Output) {
    let all = app.levels.iter().flat_map(|level| level.children());
    let all = Vec::from_iter(
        all.filter(|it| it.name == "allow" || it.name == "deny").map(Directive::used),
    );
    for (action, scope) in [("publish", ""), ("play", if is_rtmp_only { ":rtmp" } else { "" })] {
        let applies =
            |rule: &&&Directive| rule.args.len() < 2 || rule.args.iter().any(|arg| arg == action);
        let own = all
            .iter()
            .filter(applies)
            .map(|it| (*it, &*it.name, it.args.last().map_or("", |it| &**it)));
        write_rules(
            app.levels[0],
            &format!("{}{scope}", app.name()),
            action,
            own.collect(),
            app.is_internal,
            out,
        );
    }
}

/// Writes rules up to the first for all addresses, or a last one that allows the rest. `is_internal` denies all but
/// loopback first.
fn write_rules(
    block: &Directive,
    scope: &str,
    action: &str,
    rules: Vec<(&Directive, &str, &str)>,
    is_internal: bool,
    out: &mut Output,
) {
    let is_local = |from: &str| from == "all" || from.starts_with("127.") || from == "::1";
    let rules = rules.into_iter().chain([(block, "allow", "all")]);
    for (at, verdict, from) in
        rules.filter(|(.., from)| *from != "unix:" && (!is_internal || is_local(from)))
    {
        let mut write = |verdict, from| out.rule(at, format!("{scope} {verdict} {action} {from}"));
        if is_internal && (verdict, from) == ("allow", "all") {
            write("allow", "127.0.0.0/8");
            write("allow", "::1");
            write("deny", "all");
        } else {
            write(verdict, from);
        }
        if from == "all" {
            return;
        }
    }
}

/// `push URL [name=… app=… playPath=…]`. A URL that ends with its app keeps the stream's name.
fn pushes(app: App<'_>, out: &mut Output) {
    for push in app.levels[0].all("push") {
        let option = |key: &str| {
            let mut options = push.args.iter().skip(1).filter_map(|arg| arg.split_once('='));
            options.find(|(name, _)| name.eq_ignore_ascii_case(key)).map(|(_, value)| value)
        };
        let (scheme, url) = push.arg(0).split_once("://").unwrap_or(("rtmp", push.arg(0)));
        let (host, path) = url.split_once('/').unwrap_or((url, ""));
        let (remote, key) = path.split_once('/').unwrap_or((path, ""));
        let remote =
            option("app").or(Some(remote).filter(|it| !it.is_empty())).unwrap_or(app.name());
        let key = option("playPath").or(Some(key).filter(|it| !it.is_empty())).unwrap_or("{name}");
        let name = option("name").map(|name| format!("/{name}")).unwrap_or_default();
        out.target(push, format!("{}{name}={scheme}://{host}/{remote}/{key}", app.name()));
    }
}

fn record(app: App<'_>, out: &mut Output) {
    // A recorder of a few frames makes thumbnails.
    let recorders = app.levels[0].children().iter().filter(|it| it.name == "recorder");
    let recorders =
        recorders.filter(|it| !it.children().iter().any(|it| it.name == "record_max_frames"));
    let modes =
        app.get("record").into_iter().chain(recorders.filter_map(|it| it.used().get("record")));
    let mut modes = modes.filter(|mode| mode.arg(0) != "off");
    match (modes.next(), base::stream_name::viewer_room(app.name(), "a")) {
        (Some(mode), Ok(room)) if !mode.args.iter().any(|arg| arg == "manual") => {
            out.record(mode);
            out.set("record.mode", "selected");
            out.add("record.apps", room.app());
        }
        (Some(mode), _) => out
            .note(mode, "not carried over: set record.store, and start recordings through the API"),
        (None, _) => {}
    }
}
