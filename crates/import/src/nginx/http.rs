//! The `http` block of nginx: the locations that serve HLS folders, statistics and control.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use base::Network;

use super::{guards, listeners, write_rules};
use crate::output::{Output, listener, merged, on_loopback};
use crate::syntax::Directive;

const COMPAT_PORT: u16 = 1985;

/// Each `server` with its `http` block.
pub(super) struct Web<'a>(Vec<[&'a Directive; 2]>);

/// A path at which a folder is served.
pub(super) struct Site<'a> {
    /// The `location`, if there is one, the `server` and the `http` block.
    pub(super) levels: Vec<&'a Directive>,
    pub(super) path: String,
    pub(super) is_ts: bool,
}

impl<'a> Site<'a> {
    fn server(&self) -> &'a Directive {
        self.levels[self.levels.len() - 2]
    }

    /// The address rules that can match, and whether it listens only on loopback.
    fn rules(&self) -> (Vec<(&'a str, &'a str)>, bool) {
        let rules = address_rules(self).into_iter().map(|(_, verdict, from)| (verdict, from));
        let mut rules = Vec::from_iter(rules);
        rules.truncate(
            rules.iter().position(|(_, from)| *from == "all").map_or(usize::MAX, |at| at + 1),
        );
        (rules, is_internal(self.server()))
    }
}

impl<'a> Web<'a> {
    pub(super) fn new(root: &'a Directive) -> Self {
        Self(
            root.all("http")
                .flat_map(|http| named(http, "server").map(move |it| [it, http]))
                .collect(),
        )
    }

    /// The paths that lead to `folder`.
    pub(super) fn sites(&self, folder: &str) -> Vec<Site<'a>> {
        let mut sites = Vec::new();
        for &[server, http] in &self.0 {
            for location in named(server, "location").map(Some).chain([None]) {
                let levels = Vec::from_iter(location.into_iter().chain([server, http]));
                let alias = location.and_then(|it| Some((named(it, "alias").next()?, prefix(it)?)));
                let root = || Some((levels.iter().find_map(|it| named(it, "root").next())?, ""));
                let Some((source, start)) = alias.or_else(root) else { continue };
                let Some(rest) = below(folder, source.arg(0)) else { continue };
                let path = format!("/{}", parts(start).chain(rest).collect::<Vec<_>>().join("/"));
                let chosen = serving(server, &format!("{}/a.m3u8", path.trim_end_matches('/')));
                if chosen.map(std::ptr::from_ref) == location.map(std::ptr::from_ref) {
                    levels.iter().chain([&source]).for_each(|it| _ = it.used());
                    sites.push(Site { levels, path, is_ts: true });
                }
            }
        }
        sites
    }

    /// The access rules of the locations that may reach `folder` under a path of their own making.
    pub(super) fn indirect_guards(&self, folder: &str) -> Vec<&'a Directive> {
        let is_related = |source: &Directive| {
            let fixed = source.arg(0).split('$').next().unwrap_or_default();
            below(folder, fixed).is_some() || below(fixed, folder).is_some()
        };
        let mut found = Vec::new();
        for &[server, http] in &self.0 {
            for location in server.tree().into_iter().filter(|it| it.name == "location") {
                let levels = [location, server, http];
                let sources =
                    levels.iter().flat_map(|it| named(it, "alias").chain(named(it, "root")));
                let is_direct = prefix(location).is_some()
                    && named(server, "location").any(|it| std::ptr::eq(it, location))
                    && !location.tree().into_iter().any(guards::changes_path);
                if !is_direct && !is_unrelated(location) && sources.take(1).any(is_related) {
                    let site = Site { levels: levels.into(), path: "/".into(), is_ts: true };
                    let denials = address_rules(&site).into_iter().map(|(it, ..)| it);
                    let outer = [server, http].into_iter().flat_map(Directive::children);
                    let outer = outer.filter(|it| it.children().is_empty() && it.name != "deny");
                    let all = outer.chain(denials).chain([location]);
                    found.extend(all.flat_map(guards::known));
                }
            }
        }
        found
    }

    /// Whether the keys in `folder`, which playlists name by `url`, are files under the same rules as `playlists`.
    pub(super) fn has_open_keys(
        &self,
        playlists: &Site<'a>,
        folder: &str,
        url: Option<&str>,
    ) -> bool {
        let path = url.unwrap_or(&playlists.path).trim_end_matches('/');
        let is_for_keys = |it: &Directive| prefix(it).is_none() && !is_unrelated(it);
        let is_open = |keys: &Site<'a>| {
            std::ptr::eq(keys.server(), playlists.server())
                && keys.path.trim_end_matches('/') == path
                && keys.rules() == playlists.rules()
                && restrictions(keys).is_empty()
                && !keys.levels[0].tree().iter().any(|it| it.name.ends_with("_pass"))
        };
        !named(playlists.server(), "location").any(is_for_keys)
            && self.sites(folder).iter().any(is_open)
    }

    /// Whether `url` at a local `port` is a location that responds with a constant 2xx.
    pub(super) fn always_allows(&self, port: u16, url: &str) -> bool {
        let path = format!("/{}", url.splitn(4, '/').nth(3).unwrap_or_default());
        let mut servers = self
            .0
            .iter()
            .filter(|[server, _]| addresses(server).iter().any(|it| it.port() == port));
        let (Some(&[server, http]), None) = (servers.next(), servers.next()) else { return false };
        let is_constant = |location: &Directive| {
            let allows = |it: &Directive| it.name == "return" && it.arg(0).starts_with('2');
            let is_inert =
                |it: &Directive| ["add_header", "default_type", "access_log"].contains(&&*it.name);
            let directives = location.children();
            directives.iter().any(allows) && directives.iter().all(|it| allows(it) || is_inert(it))
        };
        let has_rules = [server, http]
            .iter()
            .flat_map(|it| it.children())
            .any(|it| it.name == "if" || it.name == "rewrite");
        let has_patterns =
            named(server, "location").any(|it| prefix(it).is_none() && !is_unrelated(it));
        !has_rules && !has_patterns && serving(server, &path).is_some_and(is_constant)
    }

    /// Sets the listeners and the aliases of the apps' sites. `ip` is that of RTMP.
    pub(super) fn convert(&self, apps: &[(&str, &Vec<Site<'a>>)], ip: IpAddr, out: &mut Output) {
        let is_kept = |server: &Directive, out: &Output| {
            let is_called =
                addresses(server).iter().any(|it| out.free_port(it.port()) != it.port());
            is_called || server.tree().iter().any(|it| it.name.ends_with("_pass"))
        };
        let kept = Vec::from_iter(self.0.iter().map(|it| it[0]).filter(|it| is_kept(it, out)));
        kept.iter().flat_map(|server| addresses(server)).for_each(|it| out.keep_port(it.port()));
        let mut sites = Vec::from_iter(
            apps.iter().flat_map(|(app, sites)| sites.iter().map(move |it| (*app, it))),
        );
        sites.sort_by_key(|(_, site)| is_internal(site.server()));
        match sites.first().map(|(_, site)| site.server()) {
            Some(server) if is_kept(server, out) => {
                let address = SocketAddr::from((Ipv4Addr::LOCALHOST, out.free_port(8080)));
                out.listen("http.listen", address);
                out.add("http.trusted_proxies", "127.0.0.1");
                out.note(server, format!(
                    "keep nginx for its other locations; give those of HLS \"proxy_pass http://{address}; \
                     proxy_set_header X-Forwarded-For $remote_addr;\" in place of their folder"
                ));
            }
            Some(server) => take_over(server, out),
            None => out.listen("http.listen", (ip, out.free_port(8080)).into()),
        }
        let mut paths = BTreeSet::new();
        for (app, site) in &sites {
            let alias = format!("{}={app}{}", site.path, if site.is_ts { ":ts" } else { "" });
            if paths.insert((&site.path, "")) && paths.insert((&site.path, app)) {
                out.add("http.aliases", alias);
            } else if !paths.contains(&(&site.path, app)) {
                out.note(
                    site.levels[0],
                    format!(
                        "{} serves another app; the app {app} is at /{app}/NAME/ts.m3u8",
                        site.path
                    ),
                );
            }
        }
        self.monitoring(out);
    }

    /// One listener serves all such locations without a password, so it stays off if any refuses this machine.
    fn monitoring(&self, out: &mut Output) {
        let path = |it: &Directive| match &*it.name {
            "rtmp_stat" => Some("/stat"),
            "rtmp_control" => Some("/control/drop/publisher"),
            _ => None,
        };
        let site = |location: &'a Directive, [server, http]: [&'a Directive; 2]| {
            let path = location.children().iter().find_map(path)?.to_owned();
            Some(Site { levels: vec![location, server, http], path, is_ts: false })
        };
        let sites = Vec::from_iter(self.0.iter().flat_map(|&levels| {
            named(levels[0], "location").filter_map(move |location| site(location, levels))
        }));
        let Some(first) = sites.first() else { return };
        let own = addresses(first.server()).first().copied();
        let own = own.filter(|it| out.free_port(it.port()) == it.port());
        let address =
            on_loopback(own.unwrap_or((Ipv4Addr::LOCALHOST, out.free_port(COMPAT_PORT)).into()));
        let is_open = sites.iter().all(admits_this_machine);
        for site in &sites {
            site.levels[0].tree().into_iter().chain([site.server()]).for_each(|it| _ = it.used());
            let text = match is_open {
                true => format!("served at http://{address}{}, to this machine alone", site.path),
                false => {
                    "not carried over, since the original restricts requests from this machine"
                        .to_owned()
                }
            };
            out.note(site.levels[0], format!("{text}; see compat.listen and compat.allow"));
        }
        if is_open {
            out.listen("compat.listen", address);
        }
    }
}

fn admits_this_machine(site: &Site<'_>) -> bool {
    let covers = |from: &str| {
        from == "all"
            || from.parse().is_ok_and(|it: Network| it.contains(Ipv4Addr::LOCALHOST.into()))
    };
    let rule = address_rules(site).into_iter().find(|(.., from)| covers(from));
    let outer = site.levels[1..].iter().flat_map(|level| level.children());
    let is_other = |it: &&Directive| !["deny", "location", "server"].contains(&&*it.name);
    let others = site.levels[0].children().iter().chain(outer).filter(is_other);
    rule.is_none_or(|(_, verdict, _)| verdict == "allow")
        && others.flat_map(guards::known).next().is_none()
}

/// Writes the rules of an application for all protocols but RTMP. Without `sites`, only those that can reach the RTMP
/// address `ip` may play.
pub(super) fn rules(application: &Directive, sites: &[Site<'_>], ip: IpAddr, out: &mut Output) {
    let scope = format!("{}:other", application.arg(0));
    let Some(first) = sites.first() else {
        out.note(application, format!("it is played over RTMP alone, since only {ip} serves it"));
        return out.rule(application, format!("{scope} deny play all"));
    };
    for site in sites {
        for directive in restrictions(site) {
            out.refuse(directive, format!("it restricts the HLS at {}", site.path));
        }
        if site.rules() != first.rules() {
            out.refuse(site.levels[0], "another location serves the same app with other rules");
        }
    }
    write_rules(
        application,
        &scope,
        "play",
        address_rules(first),
        is_internal(first.server()),
        out,
    );
}

/// Those of the innermost level that has any.
fn address_rules<'a>(site: &Site<'a>) -> Vec<(&'a Directive, &'a str, &'a str)> {
    let of = |level: &&'a Directive| {
        let rules = level.children().iter().filter(|it| it.name == "allow" || it.name == "deny");
        Vec::from_iter(rules.map(|it| (it.used(), &*it.name, it.arg(0))))
    };
    site.levels.iter().map(of).find(|rules| !rules.is_empty()).unwrap_or_default()
}

/// The access rules that cannot be kept, in the levels of a site and in the other locations that its files may match.
fn restrictions<'a>(site: &Site<'a>) -> Vec<&'a Directive> {
    let is_own = |it: &Directive| std::ptr::eq(it, site.levels[0]);
    let may_match = |it: &&Directive| match prefix(it) {
        Some(start) => {
            start.starts_with(&format!("{}/", site.path.trim_end_matches('/'))) && site.path != "/"
        }
        None => !is_unrelated(it),
    };
    let (location, outer) = site.levels.split_at(site.levels.len() - 2);
    let others = named(site.server(), "location").filter(|it| !is_own(it)).filter(may_match);
    let is_inherited = |it: &&Directive| it.name != "location" && it.name != "server";
    let inherited = outer.iter().flat_map(|level| level.children()).filter(is_inherited);
    let own = location.iter().flat_map(|it| it.children());
    let own = own.filter(|it| it.name != "allow" && it.name != "deny").flat_map(guards::unknown);
    let inherited = inherited.filter(|it| it.name != "deny").flat_map(guards::known);
    own.chain(inherited).chain(others.flat_map(guards::known)).collect()
}

/// Takes the address and the certificate of a server that nginx no longer needs.
fn take_over(server: &Directive, out: &mut Output) {
    let is_tls = |at: &&Directive| at.args.iter().any(|arg| arg == "ssl");
    let tls = server.all("listen").find(is_tls).and_then(|at| listener(at.arg(0), 443));
    let files = server
        .get("ssl_certificate")
        .zip(server.get("ssl_certificate_key"))
        .filter(|_| tls.is_some());
    let all = Vec::from_iter(tls.into_iter().chain(listeners(server, 80, out)));
    let address = merged(&all).unwrap_or((Ipv4Addr::UNSPECIFIED, out.free_port(8080)).into());
    out.listen("http.listen", address);
    match (files, server.all("listen").find(is_tls)) {
        (Some((cert, key)), _) => {
            for (name, at) in [("http.tls.cert", cert), ("http.tls.key", key)] {
                let folder = at.file.parent().and_then(|it| std::path::absolute(it.join(".")).ok());
                out.set(name, folder.unwrap_or_default().join(at.arg(0)).display().to_string());
            }
        }
        (None, Some(at)) => {
            out.refuse(at, "its server names no certificate, so it would serve plain HTTP");
        }
        (None, None) => {}
    }
    for at in server
        .all("listen")
        .filter(|at| listener(at.arg(0), 80).is_some_and(|it| it.port() != address.port()))
    {
        out.note(at, format!("not carried over: HTTP is served on {address} alone"));
    }
}

/// The children with this name. None counts as used.
fn named<'a>(block: &'a Directive, name: &'a str) -> impl Iterator<Item = &'a Directive> {
    block.children().iter().filter(move |child| child.name == name)
}

fn addresses(server: &Directive) -> Vec<SocketAddr> {
    match named(server, "listen").count() {
        0 => vec![(Ipv4Addr::UNSPECIFIED, 80).into()],
        _ => named(server, "listen").filter_map(|at| listener(at.arg(0), 80)).collect(),
    }
}

fn is_internal(server: &Directive) -> bool {
    let is_local = |at: &Directive| {
        at.arg(0).starts_with("unix:")
            || listener(at.arg(0), 80).is_some_and(|it| it.ip().is_loopback())
    };
    named(server, "listen").count() > 0 && named(server, "listen").all(is_local)
}

/// The path of a location, unless it is a regular expression.
fn prefix(location: &Directive) -> Option<&str> {
    location
        .args
        .last()
        .map(|path| path.trim_start_matches('='))
        .filter(|_| !location.arg(0).starts_with('~'))
}

/// Whether a regular expression is one of the usual ones for scripts, images and hidden files, and for no file of HLS.
fn is_unrelated(location: &Directive) -> bool {
    let pattern = location.args.last().map_or("", |it| &**it).to_lowercase();
    let is_by_ending = pattern.split_once("\\.").is_some_and(|(start, _)| !start.contains('|'));
    let mut words = pattern.split(|it: char| !it.is_alphanumeric());
    is_by_ending
        && !words.any(|word| ["m3u8", "ts", "key"].contains(&word))
        && ["php", "/\\.", "\\.ht", "css", "jpg"].iter().any(|it| pattern.contains(it))
}

/// The location that nginx chooses for `path`. A regular expression is taken to match a playlist if it mentions one.
fn serving<'a>(server: &'a Directive, path: &str) -> Option<&'a Directive> {
    let matches = |location: &&Directive| match location.arg(0).starts_with('=') {
        true => prefix(location) == Some(path),
        false => prefix(location).is_some_and(|start| path.starts_with(start)),
    };
    let longest =
        named(server, "location").filter(matches).max_by_key(|it| prefix(it).map(str::len));
    let is_for_playlists =
        |it: &&Directive| prefix(it).is_none() && it.args.iter().any(|arg| arg.contains("m3u8"));
    let pattern =
        named(server, "location").find(is_for_playlists).filter(|_| path.ends_with(".m3u8"));
    longest.filter(|it| it.arg(0) == "^~").or(pattern).or(longest)
}

fn parts(path: &str) -> impl Iterator<Item = &str> {
    path.split(['/', '\\']).filter(|part| !part.is_empty() && *part != ".")
}

/// The parts of `folder` after those of `root`.
fn below<'a>(folder: &'a str, root: &str) -> Option<impl Iterator<Item = &'a str> + use<'a>> {
    let mut rest = parts(folder);
    parts(root).all(|part| rest.next() == Some(part)).then_some(rest)
}
