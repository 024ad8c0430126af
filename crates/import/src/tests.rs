//! Conversions of small configurations. `tests/it/migration` runs the results beside nginx.

use config::{Config, Sources};
use proptest::prelude::*;

use super::*;

fn convert(files: &[(&str, &[u8])]) -> Result<Imported, Error> {
    let folder = tempfile::tempdir().unwrap();
    for (name, bytes) in files {
        let path = folder.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, bytes).unwrap();
    }
    let env = vec![("PORT".to_owned(), "1936".to_owned())];
    import(&folder.path().join(files[0].0), &Options { env, is_local: false })
}

/// The keys that differ between servers, each on a line, then the notes without their file.
fn summary(text: &str) -> String {
    let imported = convert(&[("a.conf", text.as_bytes())]).unwrap();
    Config::load(&Sources { imported: Some(imported.toml.clone()), ..Sources::default() }).unwrap();
    let keys = imported.toml.replace("\n  ", " ").replace(",\n]", "]").replace("[ ", "[");
    imported.notes.iter().fold(keys, |all, note| format!("{all}{}: {}\n", note.line, note.text))
}

#[track_caller]
fn assert_lines(text: &str, lines: &[&str]) {
    let summary = summary(text);
    for line in lines {
        assert!(summary.lines().any(|found| found.starts_with(line)), "no {line} in {summary}");
    }
}

#[test]
fn monitoring_stays_off_where_it_refused_this_machine() {
    for (rules, is_on) in
        [("allow 127.0.0.1; deny all;", true), ("deny all;", false), ("auth_basic x;", false)]
    {
        let text = format!(
            "rtmp {{ }} http {{ server {{ location /control {{ rtmp_control all; {rules} }} }} }}"
        );
        assert_eq!(summary(&text).contains("served at"), is_on, "{rules}");
        assert_eq!(summary(&text).contains("\nlisten = \"127.0.0.1:80\""), is_on, "{rules}");
    }
}

fn refused_lines(text: &str) -> Vec<usize> {
    match convert(&[("a.conf", text.as_bytes())]) {
        Err(Error::AccessRules(notes)) => notes.iter().map(|note| note.line).collect(),
        other => panic!("{other:?} for {text}"),
    }
}

const HLS: &str =
    "rtmp { server { listen 1935; application live { live on; hls on; hls_path /tmp/hls; } } }";

#[test]
fn rules_and_callbacks_of_players_leave_served_hls_alone() {
    let text = "rtmp { server { listen ${PORT}; listen [::]:1936; deny publish all; notify_method get;
        application live { live on; allow publish 10.0.0.0/8; deny play all; on_play http://localhost:8080/play;
            hls on; hls_path /var/www/hls; hls_fragment 3; push rtmp://a.example/x; push b.example/y/KEY name=main; }
        application closed { live on; on_play h/play; exec_publish notify.sh $name; }
        application files { play /var/vod; } } }
        http { server { listen 80; location /hls { root /var/www/; allow 192.0.2.0/24; deny all; }
            location /stat { rtmp_stat all; } } }";
    assert_lines(
        text,
        &[
            r#"address_rules = ["live allow publish 10.0.0.0/8", "live deny publish all", "live:rtmp deny play all", "live:other allow play 192.0.2.0/24", "live:other deny play all", "closed deny publish all", "closed allow play all", "* deny publish all", "* deny play all"]"#,
            r#"urls.on_play = ["live:rtmp=GET http://localhost:8080/play", "closed=GET http://h/play"]"#,
            r#"targets = ["live=rtmp://a.example/x/{name}", "live/main=rtmp://b.example/y/KEY"]"#,
            r#"aliases = ["/hls=live:ts"]"#,
            r#"listen = "[::]:1936""#,
            r#"listen = "0.0.0.0:80""#,
            r#"listen = "127.0.0.1:1985""#,
            r#"segment = "3s""#,
            "4: exec_publish: not carried over",
            "5: application: not carried over",
        ],
    );
}

#[test]
fn callback_to_the_same_nginx_is_dropped_only_if_it_allows_everyone() {
    let text = |location| {
        format!(
            "{} http {{ server {{ listen 8080; root /tmp; location /auth {{ {location} }} }} }}",
            HLS.replace("live on;", "live on; on_publish http://127.0.0.1:8080/auth;")
        )
    };
    assert_lines(
        &text("return 201;"),
        &["1: on_publish: not needed", r#"listen = "0.0.0.0:8080""#],
    );
    assert_lines(
        &text("if ($arg_key = 'x') { return 201; } return 404;"),
        &[
            r#"urls.on_publish = ["live=http://127.0.0.1:8080/auth"]"#,
            r#"listen = "127.0.0.1:8082""#,
            "1: server: keep nginx",
        ],
    );
}

#[test]
fn ffmpeg_ladder_becomes_renditions_of_its_source() {
    let text = "rtmp { server { listen 1935;
        application in { live on; exec ffmpeg -i rtmp://localhost/in/$name
            -b:v 900k -s 854x480 -f flv rtmp://localhost/hls/$name_low -vf scale=640:-2 rtmp://localhost/hls/$name_min
            -vf \"scale=-2:720\" -f flv rtmp://127.0.0.1:1935/hls/${name}_high; }
        application hls { live on; hls on; hls_path /data/hls; hls_variant _low BANDWIDTH=1; } } }
        http { server { listen 8080; location /live { alias /data/hls/; } } }";
    assert_lines(
        text,
        &[
            r#"ladder = ["720p", "480p@900k", "360p"]"#,
            r#"aliases = ["/live=in"]"#,
            "5: hls_variant: not",
        ],
    );
}

#[test]
fn access_rules_that_cannot_be_kept_fail_the_import() {
    for server in [
        "location /hls { root /tmp;\nauth_request /auth; }",
        "root /tmp;\nauth_basic staff;",
        "location /hls { root /tmp; if ($arg_k != x) {\nreturn 403; } }",
        "location /hls { root /tmp; } location ~ \\.ts$ {\nvalid_referers example.org; }",
        "location /hls { root /tmp; } location ~* \\.(jpg|TS)$ {\nvalid_referers example.org; }",
        "location /hls { root /tmp; } location ~ ^/(css|hls)/ {\nauth_basic staff; }",
        "location /hls { root /tmp; } location /hls/paid {\ndeny all; }",
        "location /hls { root /tmp; location ~ x {\ndeny all; } }",
        "location /hls { root /tmp;\naccess_by_lua_block { if x then y = { '}' } end -- it's }\n } }",
        "location /hls { root /tmp; }\nlocation /staff { alias /tmp/hls; deny all; }",
        "location /hls { root /tmp;\ndeny example.org; }",
        "location /hls { root /tmp; if ($cookie_s = '') {\nreturn 302 /login; } }",
        "location /hls { root /tmp; if ($arg_k != x) {\nrewrite ^ /denied last; } }",
        "location /hls { root /tmp; limit_except POST {\ndeny all; } }",
        "location /hls { root /tmp;\nunknown_module on; }",
        "location /hls { root /tmp; }\nauth_pam staff;",
        "location ~ ^/s/(.*)$ { alias /tmp/hls/$1;\nauth_basic staff; }",
        "location /s/ { root /tmp;\ndeny all; rewrite ^/s/(.*) /hls/$1 break; }",
        "location /s/ { root /tmp/hls; try_files /a.m3u8 =404;\nauth_request /auth; }",
    ] {
        assert_eq!(
            refused_lines(&format!("{HLS} http {{ server {{ {server} }} }}")),
            [2],
            "{server}"
        );
    }
    for text in [
        HLS.replace("hls on;", "\non_publish http://${UNSET}/auth;"),
        HLS.replace("hls on;", "\nlive_auth_secret x;"),
        format!("{HLS}\nrtmp {{ server {{ listen 1936; }} }}"),
        "vhost __defaultVhost__ {\nrefer { enabled on; all example.org; } }".to_owned(),
        "\nvhost private.example.org { }".to_owned(),
        "\nvhost __defaultVhost__ { enabled off; }".to_owned(),
        "vhost __defaultVhost__ { } vhost b {\nsecurity { enabled on; } }".to_owned(),
    ] {
        assert_eq!(refused_lines(&text), [2], "{text}");
    }
    let cors = "location /hls { root /tmp; if ($request_method = OPTIONS) { return 204; } } location ~ /\\. { deny all; }";
    assert_lines(&format!("{HLS} http {{ server {{ {cors} }} }}"), &["aliases"]);
}

#[test]
fn servers_on_loopback_stay_internal() {
    for other in ["server { listen 1935; }", ""] {
        assert_lines(
            &format!(
                "rtmp {{ server {{ listen 127.0.0.1:1936; application a {{ live on; }} }} {other} }}"
            ),
            &[
                r#"address_rules = ["a allow publish 127.0.0.0/8", "a allow publish ::1", "a deny publish all""#,
            ],
        );
    }
    assert!(
        summary("listen 127.0.0.1:1935; vhost __defaultVhost__ { }")
            .contains("*:rtmp deny publish all")
    );
}

#[test]
fn api_with_a_password_stays_off() {
    let text = "http_api { enabled on; auth { enabled on; } } vhost __defaultVhost__ { }";
    assert!(!summary(text).contains("1985"));
}

#[test]
fn timeouts_follow_the_original() {
    let text = |more| HLS.replace("live on;", &format!("live on; on_publish http://a/; {more}"));
    assert_lines(&text(""), &[r#"timeout = "8s""#, r#"play_wait = "1h""#]);
    assert_lines(
        &text("netcall_timeout 2s; idle_streams off;"),
        &[r#"timeout = "2s""#, r#"play_wait = "0s""#],
    );
}

#[test]
fn srs_keeps_its_ports_hooks_and_rules() {
    let text = "listen 1935; http_api { enabled on; } rtc_server { enabled on; candidate $CANDIDATE; }
        vhost __defaultVhost__ { hls { enabled on; hls_window 60; } rtc { enabled on; } dvr { enabled off; dvr_path x; }
            http_hooks { enabled on; on_publish http://a/1 http://b/2;
                on_hls http://a/3; }
            security { enabled on; allow publish 10.0.0.0/8; deny play 192.0.2.1; }
            forward { enabled on; destination 10.0.0.2:1936; } }";
    assert_lines(
        text,
        &[
            r#"address_rules = ["* deny play 192.0.2.1", "* allow publish 10.0.0.0/8", "* deny publish all", "* deny play all"]"#,
            r#"urls.on_publish = ["http://a/1", "http://b/2"]"#,
            r#"targets = ["*=rtmp://10.0.0.2:1936/{app}/{name}{query}"]"#,
            r#"aliases = ["/=*:ts"]"#,
            r#"listen = "0.0.0.0:1985""#,
            r#"listen = "0.0.0.0:8000""#,
            r#"window_time = "1m""#,
            "tcp = false",
            "4: on_hls: not carried over",
        ],
    );
}

#[test]
fn variables_of_srs_override_its_file() {
    let with = |text: &str, variables: &[(&str, &str)]| {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        let env = variables.iter().map(|(name, it)| (format!("SRS_{name}"), (*it).to_owned()));
        import(file.path(), &Options { env: env.collect(), is_local: false })
    };
    let variables = [
        ("VHOST_HTTP_HOOKS_ON_PUBLISH", "http://a/1 http://b/2"),
        ("VHOST_HTTP_HOOKS_ENABLED", "on"),
        ("HTTP_API_AUTH_ENABLED", "on"),
        ("LISTEN", "1936"),
    ];
    let text = "listen 1935; http_api { enabled on; } vhost __defaultVhost__ { http_hooks { enabled off; } }";
    for text in [text, ""] {
        let toml = with(text, &variables).unwrap().toml;
        let found = ["\"http://b/2\"", ":1936", ":1985"].map(|it| toml.contains(it));
        assert_eq!(found, [true, true, false], "{toml}");
    }
    assert!(with("vhost private.example.org { }", &variables).is_err());
    let error = with(text, &[("VHOST_HLS_HLS_KEYS", "on")]).unwrap_err().to_string();
    assert!(error.starts_with("SRS_VHOST_HLS_HLS_KEYS: hls_keys: "), "{error}");
}

#[test]
fn files_are_read_as_people_save_them() {
    let main = b"\xef\xbb\xbf# \xd6\xb1\xb2\xa5 {\r\ninclude mime.types;\r\nrtmp { include /etc/nginx/rtmp.d/*.conf; }\r\n";
    let server = "server { listen 1935; # }\r\n application 'a' { live on; include rules; } }";
    let utf16 = Vec::from_iter(
        [0xfeff].into_iter().chain(server.encode_utf16()).flat_map(u16::to_le_bytes),
    );
    let files =
        [("nginx.conf", &main[..]), ("rtmp.d/a.conf", &utf16), ("rules", b"deny all;\n\nsync 1s;")];
    let imported = convert(&files).unwrap();
    assert!(imported.toml.contains("\"a deny publish all\""), "{}", imported.toml);
    assert!(
        imported.notes.iter().any(|note| note.to_string().ends_with("/rules:3: sync: not needed"))
    );
    for (text, problem) in [
        ("rtmp {\ninclude rules; }", ":2: include: rules does not exist"),
        ("include a.conf;", "nested too deeply"),
        ("rtmp {\nlive on }", ":2: a directive lacks"),
        ("rtmp {\npush 'x;\n}", ":2: a quote is not closed"),
        ("rtmp { server { }", "a block lacks"),
        ("events { }", "has neither"),
    ] {
        let error = convert(&[("a.conf", text.as_bytes())]).unwrap_err().to_string();
        assert!(error.contains(problem), "{error}");
    }
}

#[test]
fn keys_of_segments_are_an_access_rule_unless_every_viewer_gets_them() {
    let app =
        HLS.replace("hls on;", "hls on;\nhls_keys on; hls_key_path /tmp/keys; hls_key_url /keys/;");
    let text =
        |keys| format!("{app} http {{ server {{ location /hls {{ root /tmp; }} {keys} }} }}");
    assert_lines(&text("location /keys { root /tmp; }"), &["2: hls_keys: not carried over"]);
    for keys in [
        "",
        "location /keys { proxy_pass http://127.0.0.1:81; }",
        "location /keys { root /tmp; auth_request /auth; }",
        "location /keys { root /tmp; allow 10.0.0.0/8; deny all; }",
        "location /keys { root /tmp; } location ~ key$ { fastcgi_pass 127.0.0.1:81; }",
    ] {
        assert_eq!(refused_lines(&text(keys)), [2], "{keys}");
    }
}

proptest! {
    #[test]
    fn any_directives_are_converted_or_refused(
        app in "((live|hls|hls_path|push|allow|deny|on_play|exec|record|listen)( (on|all|play|/a|1|-s|ffmpeg|rtmp://localhost/a/\\$name|é=\\{?)){0,3};){0,8}",
        server in "((location (= |~ )?/a?é? \\{(root /;|alias /a;|deny 1;|return 201;|rtmp_stat;)?\\}|listen (1|x:|ssl);|root /;) ){0,4}",
    ) {
        let text = format!("rtmp {{ server {{ application a {{ {app} }} }} }} http {{ server {{ {server} }} }}");
        if let Ok(Imported { toml, .. }) = convert(&[("a.conf", text.as_bytes())]) {
            let loaded = Config::load(&Sources { imported: Some(toml), ..Sources::default() });
            prop_assert!(loaded.is_ok(), "{text}: {loaded:?}");
        }
    }

    #[test]
    fn any_text_is_converted_or_refused(
        text in r#"(rtmp|server|application|vhost|http_hooks|include|listen|a|é|[ \t\r\n{};"'#$\\]|\PC){0,60}"#,
        bytes: Vec<u8>,
    ) {
        for file in [text.as_bytes(), &[text.as_bytes(), &bytes].concat()] {
            if let Ok(Imported { toml, .. }) = convert(&[("a.conf", file)]) {
                let loaded = Config::load(&Sources { imported: Some(toml), ..Sources::default() });
                prop_assert!(loaded.is_ok(), "{text}: {loaded:?}");
            }
        }
    }
}
