//! The configuration as an operator meets it: precedence, errors with their place, paths, reload.

use std::time::Duration;

use super::*;

/// A configuration file in a folder of its own.
fn file(text: &str) -> (tempfile::TempDir, Sources) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("t.toml");
    std::fs::write(&path, text).unwrap();
    (dir, Sources { file: Some(path), ..Sources::default() })
}

fn set(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn problems(sources: &Sources) -> Vec<String> {
    Config::load(sources).unwrap_err().0.iter().map(ToString::to_string).collect()
}

#[test]
fn defaults_are_documented_ones() {
    let config = Config::load(&Sources::default()).unwrap();
    assert_eq!(*config.rtmp.listen, "0.0.0.0:1935".parse().unwrap());
    assert_eq!(*config.http.listen, "0.0.0.0:8080".parse().unwrap());
    assert_eq!(*config.cluster.listen, "0.0.0.0:7400".parse().unwrap());
    assert_eq!(*config.admin.listen, "127.0.0.1:8081");
    assert_eq!(*config.api.listen, None);
    assert_eq!(*config.hls.part, Duration::from_millis(200));
    assert_eq!(*config.room.publish_grace, Duration::from_secs(60));
    assert_eq!(config.auth.publish, PublishPolicy::Key);
    assert!(!config.auth.allow_guests && !config.room.open_gifts);
    assert_eq!(config.open_access(), Vec::<&str>::new());
    assert_eq!(config.node.roles.len(), 3);
}

#[test]
fn dev_allows_open_access_on_loopback() {
    let config = Config::load(&Sources { dev: true, ..Sources::default() }).unwrap();
    assert_eq!(*config.rtmp.listen, "127.0.0.1:1935".parse().unwrap());
    assert_eq!(
        config.open_access(),
        ["auth.publish=open", "auth.allow_guests=true", "room.open_gifts=true"]
    );
}

#[test]
fn open_access_depends_on_roles() {
    let open = |roles: &str| {
        let set = set(&[("auth.publish", "open"), ("auth.allow_guests", "true")]);
        let sources = Sources { set, roles: Some(roles.to_owned()), ..Sources::default() };
        Config::load(&sources).unwrap().open_access()
    };
    assert_eq!(open("control,origin"), ["auth.publish=open"]);
    assert_eq!(open("edge"), ["auth.allow_guests=true"]);
    assert_eq!(open("control"), Vec::<&str>::new());
}

#[test]
fn later_layers_override_earlier() {
    let (_dir, mut sources) = file("[hls]\npart = \"300ms\"\nsegment = \"2s\"\nwindow = 9\n");
    let config = Config::load(&sources).unwrap();
    assert_eq!((config.hls.part.as_millis(), *config.hls.window), (300, 9));

    sources.env = set(&[("TIDEWATER_HLS__PART", "400ms"), ("TIDEWATER_HLS__WINDOW", "10")]);
    let config = Config::load(&sources).unwrap();
    assert_eq!((config.hls.part.as_millis(), *config.hls.window), (400, 10));

    sources.set = set(&[("hls.part", "500ms")]);
    let config = Config::load(&sources).unwrap();
    assert_eq!((config.hls.part.as_millis(), *config.hls.window), (500, 10));
    assert_eq!(config.hls.segment.as_secs(), 2);
}

#[test]
fn unknown_keys_suggest_nearest() {
    let (dir, mut sources) =
        file("[hls]\npart = \"200ms\"\n\n# slip\nprat = \"1s\"\n[htpp]\nx = 1\n");
    sources.env = set(&[("TIDEWATER_ROOM__OPENGIFTS", "true")]);
    sources.set = set(&[("auth.publsh", "open")]);
    let path = dir.path().join("t.toml").display().to_string();
    assert_eq!(
        problems(&sources),
        [
            format!("{path}:5: unknown key hls.prat; did you mean hls.part?"),
            format!("{path}:6: unknown section htpp; did you mean http?"),
            "TIDEWATER_ROOM__OPENGIFTS: unknown key room.opengifts; did you mean room.open_gifts?"
                .to_owned(),
            "--set auth.publsh: unknown key auth.publsh; did you mean auth.publish?".to_owned(),
        ]
    );
}

#[test]
fn unrelated_environment_is_ignored() {
    let sources = Sources {
        env: set(&[
            ("TIDEWATER_SERVICE_HOST", "10.0.0.9"),
            ("TIDEWATER_LOG", "debug"),
            ("A__B", "1"),
        ]),
        ..Sources::default()
    };
    assert!(Config::load(&sources).is_ok());
}

#[test]
fn problems_are_reported_with_line() {
    let (_dir, sources) =
        file("[hls]\npart = 200\nwindow = \"eight\"\n[auth]\npublish = \"all\"\n");
    let found = problems(&sources);
    assert_eq!(found.len(), 3, "{found:#?}");
    assert!(found[0].contains("t.toml:2: hls.part is 200 without a unit"), "{}", found[0]);
    assert!(found[1].contains("t.toml:3: hls.window must be a number"), "{}", found[1]);
    assert!(found[2].contains("t.toml:5: auth.publish is \"all\""), "{}", found[2]);
}

#[test]
fn invalid_values_are_rejected() {
    let cases = [
        ("node", "id = 7", "node.id must be a string, not a number"),
        ("node", "shutdown_grace = \"2h\"", "must be from 0s to 1h"),
        ("cluster", "advertise = \"o1\"", "is \"o1\"; it must be host:port, such as 10.0.0.1:7400"),
        ("cluster", "control = \"o1@h:1\"", "must be an array of strings, not a string"),
        ("rtmp", "listen = \"1935\"", "is \"1935\"; it must be address:port, such as 0.0.0.0:1935"),
        ("rtmp", "listen = \"off\"", "is \"off\"; it must be address:port"),
        ("rtmp", "proxy_protocol = [\"10.0.0.0/99\"]", "has \"10.0.0.0/99\" is not a network"),
        (
            "http",
            "origins = [\"example.org\"]",
            "has \"example.org\"; expected an origin such as https://",
        ),
        ("http", "tls.cert = true", "http.tls.cert must be a string, not a boolean"),
        ("api", "listen = \"on\"", "or \"off\""),
        ("hls", "part = 200", "is 200 without a unit; write a duration as \"200ms\" or \"10s\""),
        ("hls", "part = true", "must be a duration such as \"200ms\", not a boolean"),
        ("hls", "part = \"5\"", "is \"5\"; expected a duration such as 200ms, 10s, 5m or 1h"),
        ("hls", "part = \"3s\"", "must be from 50ms to 2s"),
        ("hls", "window = \"eight\"", "hls.window must be a number"),
        ("hls", "window = 2.5", ", not a fraction"),
        ("hls", "window = 2", "number from 3 to 100"),
        ("hls", "window = -8", "number from 3 to 100"),
        ("route", "distances = [\"eu-us\"]", "has \"eu-us\"; expected region/region=number"),
        ("room", "cache = 64", "is 64 without a unit; write a size as \"64MiB\" or \"512KiB\""),
        (
            "room",
            "cache = \"64\"",
            "is \"64\"; expected a size such as 512KiB, 64MiB, 2GiB or 10MB",
        ),
        ("room", "cache = \"1KiB\"", "must be at least "),
        ("room", "open_gifts = \"true\"", "must be true or false, without quotes, not a string"),
        ("hooks", "events = [\"on_x\"]", "has \"on_x\", which is not a known event"),
        ("hooks", "url = \"x\"", "hooks.url cannot be used: "),
        ("log", "format = \"xml\"", "is \"xml\"; it must be one of auto, human, json"),
    ];
    for (section, line, expected) in cases {
        let (_dir, sources) = file(&format!("[{section}]\n{line}\n"));
        let found = problems(&sources);
        assert_eq!(found.len(), 1, "{line}: {found:?}");
        let place = format!("t.toml:2: {section}.");
        assert!(found[0].contains(&place) && found[0].contains(expected), "{line}: {found:?}");
    }
    for (key, text, expected) in [
        ("room.open_gifts", "yes", "is \"yes\"; it must be true or false"),
        ("hls.window", "many", "number from 3 to 100"),
    ] {
        let found = problems(&Sources { set: set(&[(key, text)]), ..Sources::default() });
        assert_eq!(found.len(), 1, "{key}: {found:?}");
        assert!(found[0].starts_with(&format!("--set {key}: {key} ")), "{found:?}");
        assert!(found[0].contains(expected), "{key}: {found:?}");
    }
}

#[test]
fn values_take_every_documented_form() {
    let (dir, mut sources) = file(
        "[node]\nroles = [\"origin\", \"edge\"]\nshutdown_grace = \"1.5 m\"\n\
         [http]\norigins = []\nmax_connections = 0x10\n\
         [events]\nstore = \"sqlite:e.db\"\n",
    );
    sources.env = set(&[
        ("TIDEWATER_ROOM__CACHE", "10MB"),
        ("TIDEWATER_API__LISTEN", "off"),
        ("TIDEWATER_CLUSTER__CA", ""),
        ("TIDEWATER_HTTP__PROXY_PROTOCOL", "[\"10.0.0.0/8\", 127.0.0.1]"),
    ]);
    let config = Config::load(&sources).unwrap();
    assert!(!config.has(Role::Control) && config.has(Role::Origin) && config.has(Role::Edge));
    assert_eq!(config.node.shutdown_grace.as_secs(), 90);
    assert!(config.http.origins.is_empty() && config.cluster.ca.is_none());
    assert_eq!(format!("{:?}", config.http.max_connections), "16");
    assert_eq!(format!("{:?}", config.room.cache), "10000000");
    assert_eq!(config.http.proxy_protocol.len(), 2);
    assert_eq!(config.events.store, EventStore::Sqlite(Some(dir.path().join("e.db"))));
}

#[test]
fn invalid_urls_are_reported_by_key_without_their_text() {
    let s3 = [
        ("record.store", "s3://bucket"),
        ("record.s3.endpoint", "http://s3"),
        ("record.s3.web_identity_token_file", "token"),
        ("record.s3.role_arn", "arn"),
        ("record.s3.sts_endpoint", "http://sts"),
    ];
    let sources =
        |key, url| Sources { set: set(&[&s3[..], &[(key, url)]].concat()), ..Sources::default() };
    let url_keys =
        Vec::from_iter(keys().filter(|key| (key.accepts)() == "URL").map(|key| key.name));
    assert_eq!(url_keys.len(), 11, "{url_keys:?}");
    for key in url_keys {
        let mut invalid = vec![
            "http://h:80800/t0ken",
            "https://h:43l8?t0ken",
            "http://h:0",
            "https://",
            "h/t0ken",
            "http://http://h",
            "http://h;3000",
        ];
        if !["public.http", "http.advertise"].contains(&key) {
            invalid.extend(["http://user:t0ken@h", "http://h/a t0ken"]);
        }
        if key == "record.s3.endpoint" {
            invalid.push("http://h?t0ken");
        }
        for url in invalid {
            let found = problems(&sources(key, url));
            assert_eq!(found.len(), 1, "{key}={url}: {found:?}");
            assert!(found[0].starts_with(&format!("--set {key}: {key} ")), "{found:?}");
            assert!(!found[0].contains("t0ken"), "{found:?}");
        }
    }
    let origins = problems(&sources("http.origins", "https://a:80800, https://b/, https://c:8443"));
    assert_eq!(origins.len(), 2, "{origins:?}");
}

#[test]
fn s3_takes_either_keys_or_a_whole_web_identity() {
    let s3 = [("record.store", "s3://bucket"), ("record.s3.endpoint", "http://s3")];
    let (id, secret) = (("record.s3.access_key", "a"), ("record.s3.secret_key", "s"));
    let (file, role) = (("record.s3.web_identity_token_file", "t"), ("record.s3.role_arn", "r"));
    let sts = ("record.s3.sts_endpoint", "http://sts");
    let sources =
        |pairs: &[_]| Sources { set: set(&[&s3[..], pairs].concat()), ..Sources::default() };
    Config::load(&sources(&[id, secret, ("record.s3.session_token", "t")])).unwrap();
    Config::load(&sources(&[file, role, sts])).unwrap();
    for (pairs, expected) in [
        (&[id][..], "requires record.s3.secret_key"),
        (&[file, role], "needs record.s3.sts_endpoint"),
        (&[role, sts], "needs record.s3.web_identity_token_file"),
        (&[file, role, sts, id], "record.s3.access_key cannot be combined"),
        (&[id, secret, ("record.s3.session_token", "a b")], "session_token must be ASCII"),
    ] {
        let found = problems(&sources(pairs));
        assert!(found.len() == 1 && found[0].contains(expected), "{pairs:?}: {found:?}");
    }
}

#[test]
fn public_urls_stay_as_written() {
    for url in ["https://Live.example:443/", "https://bücher.example/a/../b", "http://u:p@[::1]"] {
        let sources =
            Sources { set: set(&[("public.http", &format!(" {url}\n"))]), ..Sources::default() };
        assert_eq!(Config::load(&sources).unwrap().public.http.unwrap().to_string(), url);
    }
}

#[test]
fn syntax_errors_have_line() {
    let (_dir, sources) = file("[hls]\npart = \"200ms\n");
    assert!(problems(&sources)[0].contains("t.toml:2: "), "{:?}", problems(&sources));
    let (_dir, sources) = file("[hls]\nwindow = 8\nwindow = 9\n");
    assert!(problems(&sources)[0].contains("t.toml:3: "), "{:?}", problems(&sources));
}

#[test]
fn missing_file_is_named() {
    let sources = Sources { file: Some("/nowhere/t.toml".into()), ..Sources::default() };
    assert!(problems(&sources)[0].contains("/nowhere/t.toml"));
}

#[test]
fn relative_paths_start_at_config_file() {
    let (dir, mut sources) = file("[node]\ndata = \"d/o1\"\n[cluster]\nca = \"certs/ca.pem\"\n");
    sources.set = set(&[("cluster.cert", "certs/o1.pem")]);
    let config = Config::load(&sources).unwrap();
    assert_eq!(config.node.data, dir.path().join("d/o1"));
    assert_eq!(config.cluster.ca, Some(dir.path().join("certs/ca.pem")));
    let here = std::env::current_dir().unwrap();
    assert_eq!(config.cluster.cert, Some(here.join("certs/o1.pem")));
    assert_eq!(config.events.store, EventStore::Sqlite(None));
}

#[test]
fn sections_of_other_roles_are_checked() {
    let (dir, mut sources) = file("[http]\ntls.cert = \"a.pem\"\ntls.key = \"a.key\"\n");
    sources.roles = Some("control".to_owned());
    let tls = Config::load(&sources).unwrap().http.tls().unwrap();
    assert_eq!(tls.cert, dir.path().join("a.pem"));

    let (_dir, mut sources) = file("[http.tls]\ncert = \"a.pem\"\n[rtmp]\nlisten = \"x\"\n");
    sources.roles = Some("control".to_owned());
    let found = problems(&sources);
    assert!(found[0].contains("rtmp.listen"), "{found:?}");
}

#[test]
fn conflicting_settings_are_rejected() {
    let cases: &[(&[(&str, &str)], &str)] = &[
        (&[("hls.part", "2s"), ("hls.segment", "1s")], "hls.part must not be longer"),
        (&[("hls.target_duration", "2500ms")], "whole number of seconds"),
        (&[("http.advertise", "e1.example.org")], "must start with http"),
        (&[("cluster.control", "a@h:1,b@h:2")], "lists 2 nodes"),
        (&[("cluster.control", "a@h:1,a@h:2,c@h:3")], "lists a node twice"),
        (&[("cluster.control", "10.0.0.1:7400")], "expected id@host:port"),
        (&[("cluster.control", "a@h:1"), ("node.id", "b")], "does not list b"),
        (
            &[("cluster.control", "a@h:1"), ("node.id", "a"), ("node.roles", "edge")],
            "node.roles lacks control",
        ),
        (&[("node.id", "No Host")], "node.id node id contains"),
        (&[("node.roles", "viewer")], "roles are control, origin, edge and transcode"),
        (&[("node.roles", "edge, transcode")], "has both edge and transcode"),
        (&[("transcode.ladder", "480p, 480p@600k")], "each of a different size"),
        (&[("admin.require_token", "true")], "requires a token"),
        (&[("admin.listen", "")], "admin.listen is empty"),
        (&[("api.listen", "127.0.0.1:9000")], "TIDEWATER_ADMIN__TOKEN"),
        (&[("api.listen", "0.0.0.0:9000"), ("admin.token", "t")], "api.tls.cert"),
        (&[("http.tls.key", "k")], "requires http.tls.cert"),
        (&[("rtmp.tls.cert", "c")], "requires rtmp.tls.key"),
        (&[("rtmp.tls.listen", "0.0.0.0:443")], "requires rtmp.tls.cert"),
        (&[("events.store", "mysql://x")], "events.store must be sqlite"),
        (&[("events.store", "postgres://u@h/d?a=b")], "events.store is not a PostgreSQL URL"),
        (&[("room.shop_key", "short")], "room.shop_key must have at least 32 bytes"),
        (&[("auth.token_secret", "short")], "auth.token_secret has 5 bytes"),
        (&[("auth.tx_play_backup_key", "k")], "set auth.tx_play_key too"),
        (&[("log.filter", "a=b=c")], "log.filter"),
    ];
    for (pairs, expected) in cases {
        let found = problems(&Sources { set: set(pairs), ..Sources::default() });
        assert!(found.iter().any(|p| p.contains(expected)), "{pairs:?}: {found:?}");
    }
}

#[test]
fn dev_rejects_fixed_keys() {
    let sources = Sources { dev: true, set: set(&[("node.id", "x")]), ..Sources::default() };
    assert!(problems(&sources)[0].contains("chosen by tidewater dev"));
}

#[test]
fn reload_applies_marked_keys() {
    let old = Config::load(&Sources::default()).unwrap();
    let sources = Sources {
        set: set(&[
            ("node.shutdown_grace", "20s"),
            ("hls.part", "400ms"),
            ("log.filter", "debug"),
            ("admin.token", "new"),
        ]),
        ..Sources::default()
    };
    let new = Config::load(&sources).unwrap();
    let changes = new.changes_from(&old);
    let taken: Vec<_> = changes.iter().filter(|c| c.applied).map(|c| c.key).collect();
    let left: Vec<_> = changes.iter().filter(|c| !c.applied).map(|c| c.key).collect();
    assert_eq!(taken, ["node.shutdown_grace", "admin.token", "log.filter"]);
    assert_eq!(left, ["hls.part"]);

    let live = old.reloaded(&new);
    assert_eq!(live.node.shutdown_grace.as_secs(), 20);
    assert_eq!(live.log.filter, "debug");
    assert_eq!(live.admin.token.as_ref().unwrap().reveal(), "new");
    assert_eq!(live.hls.part, old.hls.part);
    // A change that was taken over is none any more; one that was not still is.
    let again: Vec<_> = new.changes_from(&live).iter().map(|c| c.key).collect();
    assert_eq!(again, ["hls.part"]);
}

#[test]
fn secrets_are_not_printed() {
    let sources = Sources {
        set: set(&[("admin.token", "hunter2"), ("events.store", "postgres://u:pw9@h/d")]),
        ..Sources::default()
    };
    let config = Config::load(&sources).unwrap();
    let shown = format!("{:?} {:?}", config.admin, config.events);
    assert!(!shown.contains("hunter2") && !shown.contains("pw9"), "{shown}");
}

#[test]
fn example_configurations_are_valid() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/config");
    let entries = std::fs::read_dir(folder).unwrap();
    for path in entries.map(|entry| entry.unwrap().path()) {
        if path.extension().is_some_and(|ending| ending == "toml") {
            // Variables that an example leaves to the environment, as it says itself.
            let env = set(&[("TIDEWATER_ADMIN__TOKEN", "example")]);
            let sources = Sources { file: Some(path.clone()), env, ..Sources::default() };
            if let Err(problems) = Config::load(&sources) {
                panic!("{problems}");
            }
        }
    }
}

#[test]
fn preflight_finds_shared_ports() {
    let found = |pairs: &[(&str, &str)]| {
        let config = Config::load(&Sources { set: set(pairs), ..Sources::default() }).unwrap();
        config.preflight().iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
    };
    let same = found(&[("rtmp.listen", "0.0.0.0:8081")]);
    assert!(
        same.contains("admin.listen is 127.0.0.1:8081, but rtmp.listen already uses that port"),
        "{same}"
    );
    assert_eq!(found(&[("rtmp.listen", "127.0.0.9:8081")]), "", "another address");
    assert_eq!(found(&[("rtmp.listen", "0.0.0.0:8081"), ("node.roles", "edge")]), "");
    assert_eq!(found(&[("rtmp.listen", "0.0.0.0:0"), ("http.listen", "0.0.0.0:0")]), "");
    assert_eq!(found(&[("cluster.listen", "0.0.0.0:8080")]), "", "UDP");
}

#[test]
fn preflight_finds_missing_files() {
    let (_dir, sources) = file(
        "[node]\nid = \"o1\"\n[cluster]\nca = \"no.pem\"\nadvertise = \"127.0.0.2:7400\"\n\
         control = [\"o1@127.0.0.1:7400\"]\n",
    );
    let found = Config::load(&sources).unwrap().preflight();
    let found: Vec<_> = found.iter().map(ToString::to_string).collect();
    assert_eq!(found.len(), 2, "{found:?}");
    assert!(found[0].contains("t.toml:4: cluster.ca cannot be read: "), "{found:?}");
    assert!(found[1].contains("cluster.control lists o1 at 127.0.0.1:7400"), "{found:?}");
}

#[test]
fn preflight_reads_only_the_files_of_its_roles() {
    let (_dir, sources) = file(
        "[http]\ntls.cert = \"no\"\ntls.key = \"no\"\n[room]\nfilter = \"no\"\nslate = \"no\"\n\
         [analytics]\nmmdb = \"no\"\n",
    );
    for (role, missing) in [("control", 0), ("origin", 2), ("edge", 3)] {
        let sources = Sources { roles: Some(role.to_owned()), ..sources.clone() };
        let config = Config::load(&sources).unwrap();
        assert_eq!(config.preflight().len(), missing, "{role}: {:?}", config.preflight());
        assert_eq!(config.conflicts(), []);
    }
}

#[test]
fn preflight_finds_unusable_files() {
    let (dir, sources) = file("[room]\nfilter = \"WORDS\"\n[auth]\njwks = \"KEYS\"\n");
    let (words, keys) = (dir.path().join("words.txt"), dir.path().join("keys.json"));
    let path = sources.file.clone().unwrap();
    let text = std::fs::read_to_string(&path).unwrap();
    let text = text.replace("WORDS", &words.display().to_string());
    std::fs::write(&path, text.replace("KEYS", &keys.display().to_string())).unwrap();
    std::fs::write(&words, b"\xBB\xB5\xB4\xCA\n").unwrap();
    std::fs::write(&keys, r#"{"keys":[{"kty":"oct","kid":"app","k":"YWJj"}]}"#).unwrap();
    let found = || {
        let found = Config::load(&sources).unwrap().preflight();
        found.iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    let wrong = found();
    assert_eq!(wrong.len(), 1, "{wrong:?}");
    assert!(wrong[0].contains("room.filter") && wrong[0].contains("UTF-8"), "{wrong:?}");
    let short = Config::load(&sources).unwrap().ignored_keys()[0].to_string();
    assert!(short.contains("auth.jwks") && short.contains("\"app\" has 3 bytes"), "{short}");
    std::fs::write(&keys, "{").unwrap();
    assert!(found()[1].contains("auth.jwks"));
    std::fs::write(&words, "\u{574f}\u{8bcd}\n").unwrap();
    std::fs::remove_file(&keys).unwrap();
    assert!(found().iter().all(|problem| !problem.contains("room.filter")));
}

#[test]
fn byte_order_mark_is_ignored() {
    let (_dir, sources) = file("\u{feff}[node]\r\nid = \"o7\"\r\n");
    assert_eq!(Config::load(&sources).unwrap().node.id.unwrap().as_str(), "o7");
}

#[test]
fn generated_numbers_and_secret_files_are_read() {
    let dir = tempfile::tempdir().unwrap();
    let load = |text: &str| {
        let file = dir.path().join("node.toml");
        std::fs::write(&file, text).unwrap();
        Config::load(&Sources { file: Some(file), ..Sources::default() })
            .map_err(|problems| problems.to_string())
    };
    for number in ["20000.0", "2e4", "\"20000\""] {
        assert_eq!(
            *load(&format!("http.max_connections = {number}")).unwrap().http.max_connections,
            20_000
        );
    }
    for number in ["1.5", "inf", "1e300", "\"many\""] {
        assert!(load(&format!("http.max_connections = {number}")).is_err(), "{number}");
    }
    let token = |content: &[u8]| {
        std::fs::write(dir.path().join("token"), content).unwrap();
        load("admin.token_file = 'token'")
            .map(|config| config.admin.token.map(|it| it.reveal().to_owned()))
    };
    for content in [&b"ab"[..], b"ab\r\n", b"\xef\xbb\xbfab\n\n", b"\xff\xfea\0b\0"] {
        assert_eq!(token(content), Ok(Some("ab".to_owned())), "{content:?}");
    }
    assert_eq!(token(b"\n"), Ok(None));
    assert!(token(b"a\nb").unwrap_err().contains("several lines"));
    assert!(
        load("admin.token_file = 'missing'")
            .unwrap_err()
            .contains("admin.token_file cannot be read")
    );
    assert!(load("node.region_file = 'token'").unwrap_err().contains("unknown key"));
}
