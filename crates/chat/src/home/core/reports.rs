//! Reports of viewers: which ones are accepted, and their way to moderators and to the records.

use std::collections::VecDeque;

use auth::limits::client_prefix;
use bytes::Bytes;
use serde_json::json;
use wire::room::model::{Report, base36};
use wire::room::relay::{FromHome, Verdict};
use wire::room::text::{self, IDENTIFIER, is_identifier};
use wire::room::{Body, Code, Item};

use super::{AuthoredMessage, Core, Now, Output, Recent, refused};
use crate::home::ledger::EventKind;
use crate::second_count::SecondCount;

/// Reports of one user, or of the guests at one address, in a minute; more are refused until the next.
const MAX_PER_MINUTE: u32 = 5;
/// Reports in one room in a second; more are refused for a moment.
const MAX_PER_SECOND: u32 = 10;
/// Reporters and reports that are remembered for the limits; beyond, the oldest is forgotten.
const MAX_REMEMBERED: usize = 2_000;
/// Reports kept for moderators that join later; beyond, the oldest is forgotten.
const MAX_RECENT_REPORTS: usize = 20;
/// Time for which they are kept, and in which the same report counts once.
const RECENT_MS: u64 = 600_000;

/// Recent reports of one room.
#[derive(Debug)]
pub(super) struct Reports {
    items: VecDeque<(u64, Bytes)>,
    /// Their times by reporter, message and reason.
    known: Recent<(String, Option<String>, String), u64>,
    by_reporter: Recent<String, SecondCount>,
    in_room: SecondCount,
    count: u64,
}

impl Reports {
    pub(super) fn new() -> Self {
        Self {
            items: VecDeque::new(),
            known: Recent::new(MAX_REMEMBERED),
            by_reporter: Recent::new(MAX_REMEMBERED),
            in_room: SecondCount::default(),
            count: 0,
        }
    }

    /// The reports as moderators are shown them.
    pub(super) fn recent(&self) -> impl Iterator<Item = Bytes> {
        self.items.iter().rev().map(|(_, item)| item.clone())
    }

    pub(super) fn expire(&mut self, now: Now) {
        self.items.retain(|(at_ms, _)| now.ms < at_ms + RECENT_MS);
    }

    /// Forgets the reports about an erased user, and that it has reported. Returns whether there were any about it.
    pub(super) fn erase(&mut self, uid: &str) -> bool {
        self.known.remove_keys(|(reporter, ..)| reporter == uid);
        self.by_reporter.remove_keys(|reporter| reporter == uid);
        let before = self.items.len();
        self.items.retain(|(_, item)| !Item::decode_shared(item).is_ok_and(|it| it.involves(uid)));
        self.items.len() < before
    }

    /// Charges the rate limits. The error is the time until the next report, in milliseconds.
    fn charge(&mut self, now: Now, from: &AuthoredMessage) -> Result<(), u32> {
        // A guest can have a new id at any time.
        let account = match from.user.id.starts_with('~') {
            true => format!("~{}", client_prefix(from.message.address)),
            false => from.user.id.clone(),
        };
        let mut count = self.by_reporter.get(&account).copied().unwrap_or_default();
        if !count.take(MAX_PER_MINUTE, now.ms / 60) {
            return Err(60_000 - (now.ms % 60_000) as u32);
        }
        if !self.in_room.take(MAX_PER_SECOND, now.ms) {
            return Err(1000);
        }
        self.by_reporter.insert(account, count);
        Ok(())
    }
}

impl Core {
    /// Passes a report on, or refuses it. Muted members may report.
    pub(super) fn report(
        &mut self,
        now: Now,
        from: &AuthoredMessage,
        mut report: Report,
        out: &mut Vec<Output>,
    ) -> Verdict {
        if !report.message.iter().chain([&report.reason]).all(|text| is_identifier(text)) {
            return Verdict::invalid(
                Code::BadRequest,
                format!("reason and message must be {IDENTIFIER}"),
            );
        }
        let note = report.note.as_deref().filter(|note| !note.trim().is_empty());
        report.note = match note.map(text::message).transpose() {
            Ok(note) => note,
            Err(code) => return refused(code, None),
        };
        let key = (from.user.id.clone(), report.message.clone(), report.reason.clone());
        if self.reports.known.get(&key).is_some_and(|at_ms| now.ms < at_ms + RECENT_MS) {
            return Verdict::Done;
        }
        if let Err(retry_ms) = self.reports.charge(now, from) {
            return refused(Code::RateLimited, Some(retry_ms));
        }
        // The reporter's word for what was said would be no evidence.
        let reported = report.message.as_deref().and_then(|id| self.find(id));
        if let Some(Body::Chat(chat)) = reported.and_then(|item| item.body.as_ref()) {
            (report.u, report.x) = (chat.u.clone(), Some(chat.x.clone()));
        }
        self.reports.known.insert(key, now.ms);
        self.reports.count += 1;
        let id = format!("r{}-{}", base36(now.unix_ms), self.reports.count);
        let detail = json!({
            "id": id,
            "reason": report.reason,
            "note": report.note,
            "message": report.message,
            "author": report.u.as_ref().map(|user| &user.id),
            "text": report.x,
        });
        out.push(Output::Note(
            from.user.id.clone(),
            from.client_info.clone(),
            EventKind::Report(detail),
        ));
        // A report may quote what it reports, so it is accepted; only operators see such text.
        report.note = report.note.filter(|note| self.text_violation(note).is_none());
        if self.text_violation(&report.reason).is_some() {
            "other".clone_into(&mut report.reason);
        }
        let reports = &mut self.reports;
        let item =
            Item { body: Some(Body::Report(Box::new(report))), id, o: None, ts: now.unix_ms }
                .encode_shared();
        reports.items.push_front((now.ms, item.clone()));
        reports.items.truncate(MAX_RECENT_REPORTS);
        out.push(Output::All(FromHome::Ambient(vec![item])));
        Verdict::Done
    }
}
