//! Files that agree, differ, and are edited one by one.

use wire::control::{Capacity, NodeSpec, Versions};
use wire::{ClusterId, Region};

use super::*;
use crate::command::{Command, Stamped};
use crate::state::{Changes, MAX_SETTING_BYTES};

const KEY: &str = "record.retention";

struct Cluster {
    state: State,
    reports: Reports,
    is_binding: bool,
}

fn id(name: &str) -> NodeId {
    NodeId::new(name).unwrap()
}

impl Cluster {
    /// The control node `o1`, which does not use the key.
    fn new(is_binding: bool) -> Self {
        let founder = (id("o1"), ([127, 0, 0, 1], 1).into());
        let state = State::bootstrap(ClusterId::from_bits(1), &[founder], 7);
        let mut cluster = Self { state, reports: Reports::default(), is_binding };
        let incarnation = cluster.register("o1");
        cluster.reports.insert(id("o1"), incarnation, NodeReport::default());
        cluster
    }

    fn apply(&mut self, command: Command) {
        let index = self.state.revision() + 1;
        self.state.apply(index, Stamped { at_s: 1, command }, &mut Changes::default()).unwrap();
    }

    fn register(&mut self, name: &str) -> u64 {
        let incarnation = self.state.revision();
        let spec = NodeSpec {
            id: id(name),
            incarnation,
            roles: Roles::EDGE,
            region: Region::default(),
            capacity: Capacity::default(),
            addr: ([127, 0, 0, 1], 1).into(),
            viewer_urls: Vec::new(),
            versions: Versions::default(),
        };
        self.apply(Command::Register { spec });
        incarnation
    }

    /// Starts a node whose file has `value`.
    fn start(&mut self, name: &str, value: &str) -> &mut Self {
        let incarnation = self.register(name);
        let (key, value) = (KEY.to_owned(), value.to_owned());
        let settings = vec![ReportedSetting { key, value, is_binding: self.is_binding }];
        self.reports.insert(
            id(name),
            incarnation,
            NodeReport { settings, ..NodeReport::default() },
        );
        self
    }

    fn stop(&mut self, name: &str) -> &mut Self {
        let incarnation = self.state.node(&id(name)).unwrap().spec.incarnation;
        self.apply(Command::SetState { node: id(name), incarnation, state: NodeState::Down });
        self
    }

    fn setting(&self) -> Option<Setting> {
        read(self.state.settings(), &Setting::name(KEY)).unwrap()
    }

    fn set(&mut self, value: &str) -> &mut Self {
        let setting = self.setting().unwrap_or_default().set(value.to_owned());
        let name = setting_name(&Setting::name(KEY));
        self.apply(Command::Set { name, value: Some(encode(&setting)) });
        self
    }

    /// The cluster's value, and the nodes that differ.
    fn outcome(&mut self) -> String {
        for (name, value) in self.reports.reconcile(&self.state) {
            self.apply(Command::Set { name, value: Some(value) });
        }
        assert_eq!(self.reports.reconcile(&self.state), [], "one pass settles it");
        let groups = self.reports.groups(&self.state, &Findings::new()).into_iter();
        let differing =
            groups.filter(|group| group.differences == [KEY]).flat_map(|group| group.nodes);
        let value = self.setting().map_or("none".to_owned(), |setting| setting.value);
        differing.fold(value, |text, node| format!("{text} !{node}"))
    }
}

#[test]
fn value_changes_with_the_last_file() {
    let mut cluster = Cluster::new(true);
    assert_eq!(cluster.start("e1", "1096d").start("e2", "1096d").outcome(), "1096d");
    assert_eq!(cluster.start("e1", "30d").outcome(), "1096d !e1");
    assert_eq!(cluster.start("e2", "30d").outcome(), "30d");
}

#[test]
fn files_that_disagree_seed_nothing() {
    let mut cluster = Cluster::new(true);
    assert_eq!(cluster.start("e1", "1096d").start("e2", "30d").outcome(), "none !e1 !e2");
    assert_eq!(cluster.start("e3", "1096d").outcome(), "none !e2");
    assert_eq!(cluster.stop("e1").stop("e3").outcome(), "none !e2");
}

#[test]
fn newcomer_alone_changes_no_binding_value() {
    for (is_binding, expected) in [(true, "1096d !e2"), (false, "30d")] {
        let mut cluster = Cluster::new(is_binding);
        cluster.start("e1", "1096d").outcome();
        assert_eq!(cluster.start("e2", "30d").stop("e1").outcome(), expected);
        cluster.apply(Command::Forget { node: id("e1") });
        assert_eq!(cluster.outcome(), expected);
    }
}

#[test]
fn node_without_a_report_holds_the_value() {
    let mut cluster = Cluster::new(true);
    cluster.start("e1", "1096d").start("e2", "1096d").outcome();
    cluster.register("e2");
    assert_eq!(cluster.start("e1", "30d").outcome(), "1096d !e1");
    assert_eq!(cluster.stop("e2").outcome(), "1096d !e1", "also while it is down");
}

#[test]
fn set_value_lasts_until_all_files_are_edited() {
    let mut cluster = Cluster::new(false);
    cluster.start("e1", "30d").start("e2", "30d").outcome();
    assert_eq!(cluster.set("90d").outcome(), "90d");
    assert_eq!(cluster.start("e1", "30d").start("e2", "30d").outcome(), "90d");
    assert_eq!(cluster.start("e1", "7d").outcome(), "90d !e1");
    assert_eq!(cluster.start("e2", "7d").outcome(), "7d");
    assert!(!cluster.setting().unwrap().is_set);
}

#[test]
fn set_value_settles_files_that_never_agreed() {
    let mut cluster = Cluster::new(true);
    assert_eq!(cluster.start("e1", "1096d").start("e2", "30d").set("1096d").outcome(), "1096d");
    assert_eq!(cluster.start("e1", "30d").outcome(), "1096d");
}

#[test]
fn longest_setting_fits_the_state() {
    let value = "a".repeat(MAX_VALUE_BYTES - 2);
    assert_eq!(bounded(value.clone()), value);
    let witnesses = vec![id(&"n".repeat(63)); WITNESSES];
    let setting = Setting { value, is_set: false, files: Some(u64::MAX), witnesses };
    assert!(encode(&setting).len() <= MAX_SETTING_BYTES);
    let long = Setting { value: bounded("a".repeat(MAX_VALUE_BYTES)), ..setting };
    assert_eq!(long.text(), None);
}
