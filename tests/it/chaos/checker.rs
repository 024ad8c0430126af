//! Judges a history. Pure: no clock, socket or process.
//!
//! Safety rules hold through every fault. Rules with a time limit apply to the nodes that [`timeline`] finds healthy.

#[cfg(test)]
mod tests;
mod timeline;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::timeline::Timeline;
use super::history::{Event, History, MUTED_TIME, Revocation, Service, Stored};
use super::schedule::Node;

/// Time in which a revocation reaches all nodes of a cluster without faults (docs/publish/revoking.md).
const PROPAGATION: Duration = Duration::from_secs(2);
/// Time in which the healthy nodes work again after an outage begins or ends.
pub(super) const RECOVERY: Duration = Duration::from_secs(10);
/// Owed time after which one silence is a stall, however many outages began and ended in it.
const OWED_SILENCE: Duration = Duration::from_secs(20);
/// Time in which everything that depends on the time of day is right again after a clock is corrected.
pub(super) const CLOCK_RECOVERY: Duration = Duration::from_secs(60);
/// Longest silence of the API of a running process, whatever happens to its log or to other nodes.
const API_SILENCE: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rule {
    GiftLost,
    GiftDuplicated,
    OrderPaidTwice,
    BanLost,
    MessageLost,
    LikesMiscounted,
    AudioBehind,
    SequenceFell,
    RevokedCredentialAccepted,
    UrlWithTwoContents,
    StoredDataDeleted,
    PrivateRoomRecorded,
    UntrueResponse,
    HealthyNodeStalled,
    NotRecovered,
    Unexpected,
    TooLittleEvidence,
}

#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) violations: BTreeMap<Rule, Vec<String>>,
    /// Number of operations that a rule applied to.
    pub(super) checked: BTreeMap<&'static str, usize>,
}

impl Report {
    fn require(&mut self, holds: bool, rule: Rule, detail: impl FnOnce() -> String) {
        if !holds {
            self.violations.entry(rule).or_default().push(detail());
        }
    }

    fn count(&mut self, what: &'static str, number: usize) {
        *self.checked.entry(what).or_default() += number;
    }
}

/// Operations without which a run proves nothing, and their minimum for each minute of it.
const EVIDENCE: [(&str, usize); 9] = [
    ("acknowledged gifts", 60),
    ("reused orders", 5),
    ("stored messages", 5),
    ("counter additions", 3),
    ("commands", 10),
    ("valid credentials", 10),
    ("probes of bans", 3),
    ("probes of revoked credentials", 10),
    ("repeated fetches of a URL", 30),
];

pub(super) fn check(history: &History) -> Report {
    let (mut report, timeline) = (check_responses(history), Timeline::new(history));
    gift_responses(history, &mut report);
    credentials(history, &timeline, &mut report);
    commands(history, &mut report);
    likes(history, &timeline, &mut report);
    availability(history, &timeline, &mut report);
    long_silences(history, &timeline, &mut report);
    let Some(stored) = &history.stored else {
        report.require(false, Rule::TooLittleEvidence, || "the stores were not read".to_owned());
        return report;
    };
    ledger(history, stored, &mut report);
    stores(history, stored, &mut report);
    messages(history, &timeline, stored, &mut report);
    recovery(history, &mut report);
    let seconds = (history.observed.end - history.observed.start).as_secs() as usize;
    for (what, per_minute) in EVIDENCE {
        let (found, least) =
            (report.checked.get(what).copied().unwrap_or(0), per_minute * seconds / 60);
        report.require(found >= least.max(1), Rule::TooLittleEvidence, || {
            format!("only {found} {what}")
        });
    }
    report
}

/// Checks the rules that need only viewers.
pub(super) fn check_responses(history: &History) -> Report {
    let (mut report, timeline) = (Report::default(), Timeline::new(history));
    contents(history, &mut report);
    for (at, event) in &history.events {
        if let Event::Unexpected(what) = event {
            report.require(false, Rule::Unexpected, || format!("at {at:.1?}: {what}"));
        }
        // A home of 0.2.0 that takes over a muted stream keeps its silence behind until audio returns. A cluster of
        // 0.2.0 keeps numbers in the window that an edge skips.
        let (rule, is_of_release) = match event {
            Event::AudioBehind { .. } => {
                let muted = at.saturating_sub(MUTED_TIME)..*at;
                (Rule::AudioBehind, timeline.release_may_take_over(muted))
            }
            Event::SequenceFell { .. } => (Rule::SequenceFell, history.has_release),
            _ => continue,
        };
        report.require(is_of_release, rule, || format!("at {at:.1?}: {event:?}"));
    }
    report
}

/// A gift gets one id however often it is sent, and an order pays for one gift.
fn gift_responses(history: &History, report: &mut Report) {
    let (mut sent, mut ids, mut payers) = (BTreeSet::new(), BTreeMap::new(), BTreeMap::new());
    for (at, event) in &history.events {
        match event {
            Event::GiftSent { client } => _ = sent.insert(client),
            Event::GiftPaid { client, order, id } => {
                let first = *ids.entry(client).or_insert(id);
                report.require(first == id, Rule::GiftDuplicated, || {
                    format!("at {at:.1?}: {client} is acknowledged as {id}, and before as {first}")
                });
                let Some(order) = order else { continue };
                let first = *payers.entry(order).or_insert(client);
                report.require(first == client, Rule::OrderPaidTwice, || {
                    format!("at {at:.1?}: {order} pays for {client}, and before for {first}")
                });
            }
            Event::GiftRefused { client, why } => {
                let is_reuse = !sent.contains(client) && why.contains("bad_order");
                report.count("reused orders", usize::from(is_reuse));
                report.require(is_reuse, Rule::UntrueResponse, || {
                    format!("at {at:.1?}: the valid gift {client} is refused: {why}")
                });
            }
            _ => {}
        }
    }
    report.count("acknowledged gifts", ids.len());
}

/// The ledger has exactly the acknowledged gifts. Senders repeat each gift until it has a response.
fn ledger(history: &History, stored: &Stored, report: &mut Report) {
    let (mut rows, mut orders) = (BTreeMap::<_, Vec<_>>::new(), BTreeSet::new());
    for gift in &stored.gifts {
        rows.entry(&gift.client).or_default().push(&gift.id);
        if let Some(order) = &gift.order {
            report.require(orders.insert(order), Rule::OrderPaidTwice, || {
                format!("{order} is in the ledger twice")
            });
        }
    }
    let (mut pending, mut paid) = (BTreeSet::new(), BTreeSet::new());
    for (at, event) in &history.events {
        match event {
            Event::GiftSent { client } => _ = pending.insert(client),
            Event::GiftRefused { client, .. } => _ = pending.remove(client),
            Event::GiftPaid { client, id, .. } if paid.insert(client) => {
                pending.remove(client);
                let is_stored = rows.get(client).is_some_and(|ids| ids.contains(&id));
                report.require(is_stored, Rule::GiftLost, || {
                    format!("{client}, acknowledged as {id} at {at:.1?}")
                });
            }
            _ => {}
        }
    }
    for (client, ids) in rows {
        report.require(ids.len() == 1, Rule::GiftDuplicated, || {
            format!("{client} is in the ledger as {ids:?}")
        });
        report.require(
            paid.contains(client) || pending.contains(client),
            Rule::UntrueResponse,
            || format!("{client} is in the ledger, but was not acknowledged"),
        );
    }
    report.require(stored.duplicates == 0, Rule::GiftDuplicated, || {
        format!("the totals count {} duplicates", stored.duplicates)
    });
    report.require(pending.is_empty(), Rule::NotRecovered, || {
        format!("no response to the gifts {pending:?}")
    });
}

/// A credential is accepted until it is revoked, and refused from the time that [`must_refuse`] states.
fn credentials(history: &History, timeline: &Timeline, report: &mut Report) {
    let mut revocations = BTreeMap::new();
    for (at, event) in &history.events {
        match *event {
            Event::Revoked { credential, how, node, sent } => {
                revocations.insert(credential, Acknowledged { how, node, sent, at: *at });
            }
            Event::Probed { credential, node, sent, is_accepted } => {
                let Some(revocation) = revocations.get(&credential) else {
                    report.count("valid credentials", 1);
                    report.require(is_accepted, Rule::UntrueResponse, || {
                        format!("at {at:.1?}: {node} refuses the new credential {credential}")
                    });
                    continue;
                };
                // A refusal is right at any time, but is evidence only once the propagation time has passed.
                if sent < revocation.at + PROPAGATION && !is_accepted {
                    continue;
                }
                if is_accepted && !must_refuse(timeline, revocation, node, sent..*at) {
                    continue;
                }
                let (what, rule) = match revocation.how {
                    Revocation::Ban | Revocation::TimedBan => ("probes of bans", Rule::BanLost),
                    _ => ("probes of revoked credentials", Rule::RevokedCredentialAccepted),
                };
                report.count(what, 1);
                report.require(!is_accepted, rule, || {
                    format!("at {sent:.1?}: {node} accepts credential {credential} after {revocation:.1?}")
                });
            }
            _ => {}
        }
    }
}

#[derive(Debug)]
struct Acknowledged {
    how: Revocation,
    node: Node,
    sent: Duration,
    at: Duration,
}

/// Whether `node` must refuse a probe.
///
/// * The leader checks keys, so a revoked key is refused at once, also by a node that is cut off.
/// * Other revocations reach a node in [`PROPAGATION`]. During outages it gets [`RECOVERY`] of contact with a majority.
///   After that it needs no contact, so a later partition or restart is no excuse.
/// * Revocations with a time in them are not judged while any clock is wrong, and for [`CLOCK_RECOVERY`] afterwards.
///   If the node that took the command had the wrong clock, it may have computed that time wrongly
///   (docs/operate/hosts.md, "Clocks"), and they are never judged. The end of a rotated key is not computed there.
fn must_refuse(
    timeline: &Timeline,
    revocation: &Acknowledged,
    node: Node,
    probe: std::ops::Range<Duration>,
) -> bool {
    use Revocation::{Ban, Key, Rotation, Token};
    let Acknowledged { how, sent, at, .. } = *revocation;
    let since = probe.start.saturating_sub(CLOCK_RECOVERY);
    let is_excused_by_clock = !matches!(how, Key | Token | Ban)
        && (timeline.has_wrong_clock(None, since..probe.end)
            || how != Rotation && timeline.has_wrong_clock(Some(revocation.node), sent..at));
    let informed = match how {
        Key => Some(at),
        // Its end is rounded to seconds.
        Rotation => Some(at + PROPAGATION),
        _ => timeline.informed(node, at),
    };
    !is_excused_by_clock && informed.is_some_and(|informed| probe.start >= informed)
}

/// Each command is sent once, for something that exists. So it succeeds, or its outcome is unknown.
fn commands(history: &History, report: &mut Report) {
    for (at, event) in &history.events {
        let is_true = match event {
            Event::Revoked { .. } => true,
            Event::Placed { requested, home } => requested == home,
            // A ban needs an open room.
            Event::RevocationFailed {
                how: Revocation::Ban | Revocation::TimedBan,
                status: 404,
                ..
            } => true,
            Event::RevocationFailed { status, .. } => *status == 503,
            _ => continue,
        };
        report.count("commands", 1);
        report.require(is_true, Rule::UntrueResponse, || format!("at {at:.1?}: {event:?}"));
    }
}

fn contents(history: &History, report: &mut Report) {
    let mut known = BTreeMap::new();
    for (at, event) in &history.events {
        let Event::Fetched { url, node, digest } = event else { continue };
        if let Some((before, other, previous)) = known.insert(url, (at, node, digest)) {
            report.count("repeated fetches of a URL", 1);
            report.require(previous == digest, Rule::UrlWithTwoContents, || {
                format!("{url} at {node} at {at:.1?} differs from that at {other} at {before:.1?}")
            });
        }
    }
}

/// An acknowledged message is stored, whichever one node fails. Retention goes by the clock of its home.
///
/// The store of 0.2.0 would keep a message twice, so a new home stores none that it inherits before the upgrade is
/// finished. A killed home then loses its last ones, as it does in 0.2.0.
fn messages(history: &History, timeline: &Timeline, stored: &Stored, report: &mut Report) {
    for (at, event) in &history.events {
        let Event::MessagePlaced { id, sent } = event else { continue };
        if timeline.may_lose_memory(*sent..*at + RECOVERY)
            || timeline.has_wrong_clock(None, *sent..*at + RECOVERY)
            || history.has_release && timeline.origin_fails(*sent..*at + PROPAGATION)
        {
            continue;
        }
        report.count("acknowledged messages", 1);
        report.require(stored.messages.contains(id), Rule::MessageLost, || {
            format!("{id}, acknowledged at {at:.1?}")
        });
    }
}

/// A room shows no more likes than it was sent, and no fewer than before, whichever one node fails. Without a
/// failure, each like counts.
fn likes(history: &History, timeline: &Timeline, report: &mut Report) {
    let (mut sent, mut shown) = (BTreeMap::<_, u64>::new(), BTreeMap::new());
    for (at, event) in &history.events {
        match *event {
            Event::LikeSent { room } => *sent.entry(room).or_default() += 1,
            Event::LikesShown { room, total } => {
                let (since, before) = shown.insert(room, (*at, total)).unwrap_or_default();
                let is_excused = timeline.may_lose_memory(since.saturating_sub(RECOVERY)..*at);
                let (least, most) =
                    (if is_excused { 0 } else { before }, sent.get(room).copied().unwrap_or(0));
                report.count("totals of likes", 1);
                report.require((least..=most).contains(&total), Rule::LikesMiscounted, || {
                    format!("at {at:.1?}: {room} has {total} of {most} likes, and had {before}")
                });
            }
            Event::LikeNotShown { room, edge, sent } => {
                let (since, total) = shown.get(room).copied().unwrap_or_default();
                let is_excused = timeline.may_lose_memory(since.saturating_sub(RECOVERY)..*at)
                    || !timeline
                        .owed(Service::Likes, edge)
                        .iter()
                        .any(|owed| owed.start <= sent && *at <= owed.end);
                report.require(is_excused, Rule::LikesMiscounted, || {
                    format!("at {sent:.1?}: {room} stays at {total} likes after one more")
                });
            }
            _ => {}
        }
    }
}

/// Nothing in a run is old enough to expire.
fn stores(history: &History, stored: &Stored, report: &mut Report) {
    let (mut sent, mut counted, mut missing) = (0, 0, Vec::new());
    for (_, event) in &history.events {
        match event {
            Event::CountSent => sent += 1,
            Event::Counted => counted += 1,
            Event::MessageRead { id } => {
                report.count("stored messages", 1);
                missing.extend((!stored.messages.contains(id)).then_some(id));
            }
            _ => {}
        }
    }
    report.count("counter additions", counted as usize);
    report.count("replays", stored.recordings + 1);
    let (rule, value) = (Rule::StoredDataDeleted, stored.counter);
    report.require(missing.is_empty(), rule, || {
        format!("{} messages, first {}", missing.len(), missing[0])
    });
    report.require(value >= Some(counted), rule, || {
        format!("the counter is {value:?} after {counted} additions")
    });
    report.require(value <= Some(sent), Rule::UntrueResponse, || {
        format!("the counter is {value:?} after {sent} requests")
    });
    report.require(stored.has_old_replay, rule, || {
        "the replay from before the first fault".to_owned()
    });
    report.require(stored.recordings > 0, rule, || "the watched room has no recording".to_owned());
    report.require(stored.private_recordings == 0, Rule::PrivateRoomRecorded, || {
        format!("{} recordings", stored.private_recordings)
    });
}

/// No service is silent for longer than its limit while it is owed.
fn availability(history: &History, timeline: &Timeline, report: &mut Report) {
    for (service, node) in history.services() {
        let limit = if service == Service::Api { API_SILENCE } else { RECOVERY };
        let progress = history.progress.get(&(service, node)).map_or(&[][..], Vec::as_slice);
        for owed in timeline.owed(service, node).into_iter().filter(|it| it.end - it.start > limit)
        {
            report.count("periods of owed service", 1);
            let later = &progress[progress.partition_point(|at| *at < owed.start)..];
            let mut last = owed.start;
            for at in later.iter().copied().take_while(|at| *at < owed.end).chain([owed.end]) {
                report.require(at - last <= limit, Rule::HealthyNodeStalled, || {
                    format!("no {service:?} at {node} from {last:.1?} to {at:.1?}")
                });
                last = at;
            }
        }
    }
}

/// Frequent faults do not hide a service that is dead: the owed parts of one silence add up.
fn long_silences(history: &History, timeline: &Timeline, report: &mut Report) {
    for (service, node) in history.services() {
        let owed = timeline.owed(service, node);
        let progress = history.progress.get(&(service, node)).into_iter().flatten().copied();
        let mut last = history.observed.start;
        for at in progress.chain([history.observed.end]) {
            let parts = owed[owed.partition_point(|it| it.end <= last)..].iter();
            let parts = parts.take_while(|it| it.start < at);
            let sum: Duration =
                parts.map(|it| it.end.min(at).saturating_sub(it.start.max(last))).sum();
            report.require(sum <= OWED_SILENCE, Rule::HealthyNodeStalled, || {
                format!("no {service:?} at {node} from {last:.1?} to {at:.1?}, owed for {sum:.1?}")
            });
            last = at;
        }
    }
}

/// Everything works at every node [`RECOVERY`] after the last fault. The run is observed a little longer than that.
fn recovery(history: &History, report: &mut Report) {
    let repaired =
        history.faults.iter().map(|span| span.until).max().unwrap_or(history.observed.start);
    let window = repaired.saturating_add(RECOVERY)..history.observed.end;
    for (service, node) in history.services() {
        let mut progress = history.progress.get(&(service, node)).into_iter().flatten();
        report.require(progress.any(|at| window.contains(at)), Rule::NotRecovered, || {
            format!("no {service:?} at {node} in {window:.1?}")
        });
    }
}
