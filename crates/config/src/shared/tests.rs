//! A node's configuration under the cluster's values.

use super::*;
use crate::Sources;

const DAY: Duration = Duration::from_secs(86_400);

fn config(set: &[(&str, &str)]) -> Config {
    let base = [("node.id", "o1"), ("record.store", "file")];
    let set = base.iter().chain(set).map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    Config::load(&Sources { set: set.collect(), ..Sources::default() }).unwrap()
}

/// `own` in a cluster that the files of `seeds` have seeded.
fn seeded(own: &Config, seeds: &Config) -> Effective {
    own.under(|name| {
        let mut setting = Setting::default();
        setting.value = Key::find(name)?.value(seeds);
        Ok(Some(setting))
    })
}

#[test]
fn reported_values_can_be_read_back() {
    let edited = config(&[
        ("auth.publish", "open"),
        ("hls.segment", "1.5s"),
        ("transcode.ladder", "720P, 360p@400k"),
        ("record.mode", "selected"),
        ("record.apps", "shop, law"),
        ("record.app_retention", "shop=26304h, law=0s"),
    ]);
    let mut copy = config(&[]);
    for key in KEYS.iter().filter(|key| key.mode != Mode::Compared) {
        copy.assign(key.name, &key.value(&edited)).unwrap();
    }
    assert_eq!(copy.reported_settings(), edited.reported_settings());
    let value = |name| Key::find(name).unwrap().value(&edited);
    assert_eq!(value("transcode.ladder"), "720p,360p@400k");
    assert_eq!(value("record.app_retention"), "law=0s,shop=1096d");
    assert!(KEYS.iter().all(|shared| crate::keys().any(|key| key.name == shared.name)));
}

#[test]
fn nothing_expires_by_a_file_alone() {
    let effective = config(&[]).effective(None);
    assert_eq!((effective.record_expiry, effective.event_expiry), (None, Duration::ZERO));
    let unreadable = config(&[]).under(|_| Err("damaged".to_owned()));
    assert_eq!((unreadable.record_expiry, unreadable.event_expiry), (None, Duration::ZERO));
    assert_eq!(unreadable.fault.as_deref(), Some("damaged"));
}

#[test]
fn node_that_differs_deletes_by_the_longer_retention() {
    let long = config(&[("record.app_retention", "shop=1096d"), ("events.retention", "365d")]);
    for effective in [seeded(&config(&[]), &long), seeded(&long, &config(&[]))] {
        assert_eq!(effective.record_expiry.unwrap().app_retention["shop"], DAY * 1096);
        assert_eq!(effective.event_expiry, DAY * 365);
    }
}

#[test]
fn value_too_long_to_replicate_needs_the_same_file() {
    let apps = join((0..100).map(|app| format!("app{app}=400d")));
    let long = config(&[("record.app_retention", &apps)]);
    assert_eq!(seeded(&long, &long).record_expiry, Some(long.record.policy()));
    assert_eq!(seeded(&config(&[]), &long).record_expiry, None);
}

#[test]
fn access_follows_the_file_until_it_is_set() {
    let (closed, open) = (config(&[]), config(&[("auth.allow_guests", "true")]));
    assert!(!seeded(&closed, &open).config.auth.allow_guests);
    let set = |name: &str| Ok(Some(Setting::default().set(Key::find(name)?.value(&closed))));
    assert!(!open.under(set).config.auth.allow_guests);
}

#[test]
fn timing_that_does_not_fit_the_file_is_not_applied() {
    let set =
        |name: &str| Ok((name == "hls.part").then(|| Setting::default().set("800ms".to_owned())));
    let effective = config(&[("hls.segment", "500ms")]).under(set);
    assert_eq!(*effective.config.hls.part, Duration::from_millis(200));
    assert!(effective.fault.unwrap().contains("hls.part must not be longer"));
}

#[test]
fn ledger_nodes_depend_on_the_engine() {
    let control = ("cluster.control", "o2@h:1, o1@h:2, o3@h:3");
    let postgres = ("events.store", "postgres://u@h/d");
    let nodes = |set: &[(&str, &str)]| join(config(set).ledger_nodes());
    assert_eq!(nodes(&[]), "o1");
    assert_eq!(nodes(&[control]), "o2");
    assert_eq!(nodes(&[control, postgres]), "o2,o1,o3");
    assert_eq!(nodes(&[control, postgres, ("events.node", "e9")]), "e9");
}
