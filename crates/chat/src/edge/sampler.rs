//! Selection of the items that a room's members are shown in one tick, when not all can be. Pure.
//!
//! In: items as they come from the home, how many members there are, the time. Out: for each tick the items to show
//! and the number left out, by lane. Control is never left out; gifts and trusted voices wait a little and are
//! counted when too many wait, the cheapest gifts first; chat is sampled by weight, one message a user, equal texts
//! merged; arrivals are the first to go.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::SmallRng;
use wire::room::{Body, Item, Lane, Role};

use super::RoomPace;
use crate::gift_log::cheapest;

/// Gifts shown a second; combos count once.
const MONEY_PER_SECOND: f64 = 10.0;
/// Messages of the host and moderators shown a second.
const TRUSTED_PER_SECOND: f64 = 5.0;
/// Gifts that wait: two seconds' worth. Beyond, the cheapest is counted as left out.
const MAX_MONEY: usize = 20;
/// Trusted messages that wait: a second's worth. Beyond, the oldest is counted as left out.
const MAX_TRUSTED: usize = 5;
/// Messages that wait for one tick; beyond, they are sampled as they come.
const MAX_CHAT: usize = 1024;
/// Arrivals shown in one tick.
const MAX_AMBIENT: usize = 5;
/// Users whose message was shown this recently weigh less.
const SHOWN_LATELY_MS: u64 = 5_000;
/// From this many members on, equal texts are one item.
const MERGE_FROM: u64 = 200;
/// Time for which a text that was shown is not shown again: its repetitions in this time come as one item then.
const ECHO_MS: u64 = 3_000;

/// Service of a room by its size.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Tier {
    /// Between two ticks.
    pub(crate) tick: Duration,
    /// Messages shown a second.
    pub(crate) chat_per_second: f64,
    /// Whether arrivals are shown.
    pub(crate) ambient: bool,
    /// Whether equal texts are merged.
    merges: bool,
}

impl Tier {
    /// The tier of a room with so many members; with `load_level`, on a node that has not enough CPU.
    pub(crate) fn of(members: u64, load_level: bool) -> Self {
        let (tick_ms, chat_per_second) = match members {
            0..200 => (50, 200.0),
            200..1_000 => (100, 100.0),
            1_000..10_000 => (200, 40.0),
            10_000..100_000 => (250, 20.0),
            _ => (400, 18.0),
        };
        let (longer, fewer) = if load_level { (2, 0.5) } else { (1, 1.0) };
        Self {
            tick: Duration::from_millis(tick_ms * longer),
            chat_per_second: chat_per_second * fewer,
            ambient: !load_level,
            merges: members >= MERGE_FROM,
        }
    }

    /// The same, within what the operator says.
    pub(crate) fn within(self, pace: RoomPace) -> Self {
        Self {
            tick: self.tick.min(pace.max_tick),
            chat_per_second: pace.chat_per_second.map_or(self.chat_per_second, f64::from),
            ..self
        }
    }
}

/// Items of one tick.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Selection {
    /// By offset; those without one last.
    pub(crate) items: Vec<Arc<Item>>,
    /// Left out, by lane number.
    pub(crate) left_out: BTreeMap<u32, u32>,
    /// Messages that are shown as part of another.
    pub(crate) merged: u32,
    /// Gifts among the items of their lane that are left out.
    pub(crate) gifts_left_out: u32,
}

/// A text that was shown, and how often it was said since.
#[derive(Debug)]
struct RecentText {
    until_ms: u64,
    /// The newest that said it, and how many did.
    since: Option<(Arc<Item>, u32)>,
}

/// Items that wait for the next tick.
#[derive(Debug)]
pub(crate) struct Sampler {
    control: Vec<Arc<Item>>,
    money: VecDeque<Arc<Item>>,
    trusted: VecDeque<Arc<Item>>,
    chat: Vec<Arc<Item>>,
    ambient: VecDeque<Arc<Item>>,
    left_out: BTreeMap<u32, u32>,
    gifts_left_out: u32,
    /// Number of items that may be shown now: money, trusted, chat.
    allowance: [f64; 3],
    last_ms: u64,
    /// Texts shown in the last [`ECHO_MS`].
    recent_texts: HashMap<String, RecentText>,
    /// Time at which a user's message was last shown.
    shown_ms: HashMap<String, u64>,
    rng: SmallRng,
}

impl Sampler {
    pub(crate) fn new(rng: SmallRng) -> Self {
        Self {
            control: Vec::new(),
            money: VecDeque::new(),
            trusted: VecDeque::new(),
            chat: Vec::new(),
            ambient: VecDeque::new(),
            left_out: BTreeMap::new(),
            gifts_left_out: 0,
            allowance: [MONEY_PER_SECOND, TRUSTED_PER_SECOND, f64::MAX],
            last_ms: 0,
            recent_texts: HashMap::new(),
            shown_ms: HashMap::new(),
            rng,
        }
    }

    /// Takes an item that is to be shown.
    pub(crate) fn push(&mut self, item: Arc<Item>) {
        match item.lane() {
            Lane::Control => {
                self.take_back(&item);
                self.control.push(item);
            }
            Lane::Money => {
                if let Some(waiting) = self.money.iter_mut().find(|known| known.shares_combo(&item))
                {
                    // Its count has all of the earlier one's.
                    *waiting = item;
                    return;
                }
                self.money.push_back(item);
                if self.money.len() > MAX_MONEY {
                    let dropped = cheapest(&self.money).and_then(|at| self.money.remove(at));
                    self.gifts_left_out += u32::from(dropped.is_some_and(|it| it.gift().is_some()));
                    self.leave_out(Lane::Money);
                }
            }
            Lane::Trusted => {
                self.trusted.push_back(item);
                if self.trusted.len() > MAX_TRUSTED {
                    self.trusted.pop_front();
                    self.leave_out(Lane::Trusted);
                }
            }
            Lane::Chat if self.chat.len() < MAX_CHAT => self.chat.push(item),
            Lane::Chat => {
                let at = self.rng.random_range(0..2 * MAX_CHAT);
                if let Some(place) = self.chat.get_mut(at) {
                    *place = item;
                }
                self.leave_out(Lane::Chat);
            }
            Lane::Ambient => {
                self.ambient.push_back(item);
                if self.ambient.len() > MAX_AMBIENT {
                    self.ambient.pop_front();
                    self.leave_out(Lane::Ambient);
                }
            }
        }
    }

    /// Whether a tick would have something to show.
    pub(crate) fn is_empty(&self, now_ms: u64) -> bool {
        let is_due = |repeats_recent_text: &RecentText| {
            repeats_recent_text.since.is_some() && repeats_recent_text.until_ms <= now_ms
        };
        !self.recent_texts.values().any(is_due)
            && self.control.is_empty()
            && self.money.is_empty()
            && self.trusted.is_empty()
            && self.chat.is_empty()
            && self.ambient.is_empty()
            && self.left_out.is_empty()
    }

    /// The lowest offset of what matters and still waits.
    pub(crate) fn lowest_pending(&self) -> Option<u64> {
        self.money.iter().chain(&self.trusted).filter_map(|item| item.o).min()
    }

    /// Chooses the items of this tick.
    pub(crate) fn tick(&mut self, now_ms: u64, tier: Tier) -> Selection {
        let passed = now_ms.saturating_sub(self.last_ms) as f64 / 1000.0;
        self.last_ms = now_ms;
        let rates = [MONEY_PER_SECOND, TRUSTED_PER_SECOND, tier.chat_per_second];
        for (charge, rate) in self.allowance.iter_mut().zip(rates) {
            // A second's worth may come at once: a room that was quiet shows all of a burst.
            *charge = (*charge + rate * passed).min(rate);
        }
        let mut chosen = Selection::default();
        chosen.items.append(&mut self.control);
        chosen.items.extend(take(&mut self.money, &mut self.allowance[0]));
        chosen.items.extend(take(&mut self.trusted, &mut self.allowance[1]));
        let chat = self.sample(now_ms, tier, &mut chosen.merged);
        chosen.items.extend(chat);
        if tier.ambient {
            chosen.items.extend(self.ambient.drain(..));
        } else {
            let over = self.ambient.drain(..).count();
            (0..over).for_each(|_| self.leave_out(Lane::Ambient));
        }
        chosen.items.sort_by_key(|item| item.o.unwrap_or(u64::MAX));
        chosen.left_out = std::mem::take(&mut self.left_out);
        chosen.gifts_left_out = std::mem::take(&mut self.gifts_left_out);
        self.shown_ms.retain(|_, at| *at + SHOWN_LATELY_MS > now_ms);
        chosen
    }

    fn sample(&mut self, now_ms: u64, tier: Tier, merged: &mut u32) -> Vec<Arc<Item>> {
        let mut waiting = std::mem::take(&mut self.chat);
        if tier.merges {
            let before = waiting.len();
            waiting = merge(waiting);
            waiting.retain(|item| !self.repeats_recent_text(now_ms, item));
            *merged = u32::try_from(before - waiting.len()).unwrap_or(u32::MAX);
            waiting.extend(self.due_repetitions(now_ms));
        }
        let charge = self.allowance[2] as usize;
        if waiting.len() > charge {
            // Weighted sampling without replacement (Efraimidis and Spirakis 2006): the highest keys.
            let mut keyed: Vec<(f64, Arc<Item>)> = Vec::with_capacity(waiting.len());
            for item in waiting {
                let weight = self.weight(now_ms, &item);
                keyed.push((self.rng.random::<f64>().powf(1.0 / weight), item));
            }
            keyed.sort_by(|a, b| b.0.total_cmp(&a.0));
            let mut seen = std::collections::HashSet::new();
            let (mut shown, mut over) = (Vec::new(), 0_u32);
            for (_, item) in keyed {
                let is_first = item.author().is_none_or(|uid| seen.insert(uid.to_owned()));
                if is_first && shown.len() < charge {
                    shown.push(item);
                } else {
                    over += 1;
                }
            }
            *self.left_out.entry(Lane::Chat.number()).or_default() += over;
            waiting = shown;
        }
        self.allowance[2] -= waiting.len() as f64;
        if tier.merges {
            for item in &waiting {
                self.shown_ms.insert(item.author().unwrap_or_default().to_owned(), now_ms);
                if let Some(Body::Chat(chat)) = &item.body {
                    let repeats_recent_text =
                        RecentText { until_ms: now_ms + ECHO_MS, since: None };
                    self.recent_texts.insert(chat.x.clone(), repeats_recent_text);
                }
            }
        }
        waiting
    }

    /// Whether all members have just been shown this text: then it is counted.
    fn repeats_recent_text(&mut self, now_ms: u64, item: &Arc<Item>) -> bool {
        let Some(Body::Chat(chat)) = &item.body else { return false };
        let counts = |repeats_recent_text: &&mut RecentText| {
            repeats_recent_text.until_ms > now_ms || repeats_recent_text.since.is_some()
        };
        let Some(repeats_recent_text) = self.recent_texts.get_mut(&chat.x).filter(counts) else {
            return false;
        };
        let before = repeats_recent_text.since.take().map_or(0, |(_, count)| count);
        repeats_recent_text.since = Some((Arc::clone(item), before + chat.n.unwrap_or(1)));
        true
    }

    /// Texts that were said again, each as the newest of them with how many they were.
    fn due_repetitions(&mut self, now_ms: u64) -> Vec<Arc<Item>> {
        let over = self
            .recent_texts
            .extract_if(|_, repeats_recent_text| repeats_recent_text.until_ms <= now_ms);
        over.filter_map(|(_, repeats_recent_text)| repeats_recent_text.since)
            .map(|(item, count)| counted(&item, count))
            .collect()
    }

    fn weight(&self, now_ms: u64, item: &Item) -> f64 {
        let Some(Body::Chat(chat)) = &item.body else { return 1.0 };
        let user = chat.u.clone().unwrap_or_default();
        let known = f64::from(u8::from(user.r() >= Role::Member) + u8::from(user.follows));
        let level = f64::from(user.lv.unwrap_or_default().min(40)) / 10.0;
        let lately = self.shown_ms.get(&user.id).is_some_and(|at| at + SHOWN_LATELY_MS > now_ms);
        (1.0 + known + level) * if lately { 0.3 } else { 1.0 }
    }

    /// Removes a deleted item that was not shown yet.
    fn take_back(&mut self, item: &Item) {
        let is_gone = |known: &Item| item.deletes(known);
        self.money.retain(|known| !is_gone(known));
        self.chat.retain(|known| !is_gone(known));
        self.trusted.retain(|known| !is_gone(known));
        for repeats_recent_text in self.recent_texts.values_mut() {
            repeats_recent_text.since.take_if(|(known, _)| is_gone(known));
        }
    }

    fn leave_out(&mut self, lane: Lane) {
        *self.left_out.entry(lane.number()).or_default() += 1;
    }
}

fn take(waiting: &mut VecDeque<Arc<Item>>, charge: &mut f64) -> Vec<Arc<Item>> {
    let count = (*charge as usize).min(waiting.len());
    *charge -= count as f64;
    waiting.drain(..count).collect()
}

/// The item, as said so many times.
fn counted(item: &Item, count: u32) -> Arc<Item> {
    let mut one = item.clone();
    if let Some(Body::Chat(chat)) = &mut one.body {
        chat.n = Some(count).filter(|count| *count > 1);
    }
    Arc::new(one)
}

/// Equal texts become the newest of them, with how many they were.
fn merge(items: Vec<Arc<Item>>) -> Vec<Arc<Item>> {
    let mut counts: HashMap<String, u32> = HashMap::new();
    for item in &items {
        if let Some(Body::Chat(chat)) = &item.body {
            *counts.entry(chat.x.clone()).or_default() += 1;
        }
    }
    let mut out = Vec::with_capacity(counts.len());
    for item in items.into_iter().rev() {
        let Some(Body::Chat(chat)) = &item.body else {
            out.push(item);
            continue;
        };
        match counts.remove(&chat.x) {
            Some(1) => out.push(item),
            Some(n) => out.push(counted(&item, n)),
            None => {}
        }
    }
    out.reverse();
    out
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use wire::room::User;
    use wire::room::model::{Chat, Clear, Gift};

    use super::*;

    fn sampler() -> Sampler {
        Sampler::new(SmallRng::seed_from_u64(7))
    }

    fn chat(o: u64, user: u64, text: &str) -> Arc<Item> {
        let u = Some(User { id: format!("u{user}"), ..User::default() });
        let body = Some(Body::Chat(Chat { u, x: text.into(), ..Chat::default() }));
        Arc::new(Item { body, id: format!("i{o}"), o: Some(o), ts: 0 })
    }

    fn gift(o: u64, combo: &str, n: u32) -> Arc<Item> {
        let body = Body::Gift(Gift { combo: Some(combo.into()), n, ..Gift::default() });
        Arc::new(Item { body: Some(body), id: format!("g{o}"), o: Some(o), ts: 0 })
    }

    #[test]
    fn room_pace_overrides_tiers() {
        let pace = RoomPace { max_tick: Duration::from_millis(80), chat_per_second: Some(7) };
        let tick = |members| Tier::of(members, false).within(pace).tick.as_millis();
        assert_eq!((tick(10), tick(500), tick(1_000_000)), (50, 80, 80));
        assert_eq!(Tier::of(10, false).within(pace).chat_per_second, 7.0);
        assert_eq!(Tier::of(10, true).within(RoomPace::default()), Tier::of(10, true));
    }

    #[test]
    fn a_small_room_sees_everything_in_order() {
        let mut sampler = sampler();
        (1..=100).for_each(|o| sampler.push(chat(o, o, "hi")));
        let chosen = sampler.tick(1000, Tier::of(10, false));
        assert_eq!(
            chosen.items.iter().map(|i| i.o.unwrap()).collect::<Vec<_>>(),
            (1..=100).collect::<Vec<_>>()
        );
        assert!(chosen.left_out.is_empty() && sampler.is_empty(1000));
    }

    #[test]
    fn large_rooms_see_sampled_chat() {
        let mut sampler = sampler();
        let (mut shown, mut out) = (0, 0);
        for tick in 1..=40_u64 {
            (0..50).for_each(|n| sampler.push(chat(tick * 50 + n, n, &format!("{tick} {n}"))));
            let chosen = sampler.tick(tick * 250, Tier::of(50_000, false));
            shown += chosen.items.len();
            out += chosen.left_out.get(&3).copied().unwrap_or_default() as usize;
        }
        assert_eq!(shown + out, 2000);
        assert!((200..=225).contains(&shown), "{shown} in ten seconds at 20 a second");
    }

    #[test]
    fn equal_texts_are_merged() {
        let mut sampler = sampler();
        sampler.tick(0, Tier::of(2_000, false));
        (1..=60).for_each(|o| sampler.push(chat(o, 1, &format!("spam {o}"))));
        (61..=100).for_each(|o| sampler.push(chat(o, o, "gg")));
        let chosen = sampler.tick(200, Tier::of(2_000, false));
        assert_eq!(chosen.items.len(), 2, "{chosen:?}");
        assert_eq!(chosen.merged, 39);
        let merged = chosen.items.iter().find_map(|item| match &item.body {
            Some(Body::Chat(chat)) => chat.n,
            _ => None,
        });
        assert_eq!(merged, Some(40));
    }

    #[test]
    fn repeated_text_is_shown_with_its_count() {
        let (mut sampler, tier) = (sampler(), Tier::of(2_000, false));
        let mut shown = Vec::new();
        for tick in 0..40_u64 {
            if tick < 16 {
                (0..5).for_each(|n| sampler.push(chat(tick * 5 + n + 1, tick * 5 + n, "gg")));
            }
            for item in sampler.tick(tick * 200, tier).items {
                let Some(Body::Chat(chat)) = &item.body else { panic!() };
                shown.push((tick * 200, chat.n));
            }
        }
        assert_eq!(shown, [(0, Some(5)), (3_000, Some(75))], "80 in all");
        assert!(sampler.is_empty(10_000));
    }

    #[test]
    fn gifts_are_merged_or_counted() {
        let mut sampler = sampler();
        (1..=40).for_each(|o| sampler.push(gift(o, "one", o as u32)));
        (41..=80).for_each(|o| sampler.push(gift(o, &format!("c{o}"), 1)));
        let mut seen = 0;
        let first = sampler.tick(50, Tier::of(10, false));
        assert_eq!(first.items.len(), 10);
        assert_eq!(sampler.lowest_pending(), Some(71));
        seen += first.items.len() + first.left_out[&1] as usize;
        seen += sampler.tick(1050, Tier::of(10, false)).items.len();
        assert_eq!(seen, 41);
        assert_eq!(sampler.lowest_pending(), None);
    }

    #[test]
    fn cheap_gifts_are_left_out_first() {
        let mut sampler = sampler();
        for o in 1..=120 {
            let value = Some(if o % 12 == 1 { 5_000 } else { 10 });
            let body = Some(Body::Gift(Gift { value, ..Gift::default() }));
            sampler.push(Arc::new(Item { body, id: format!("g{o}"), o: Some(o), ts: 0 }));
        }
        let shown = [0, 1_000].map(|ms| sampler.tick(ms, Tier::of(10, false)).items).concat();
        assert_eq!(shown.iter().filter(|item| item.value() == 5_000).count(), 10);
    }

    #[test]
    fn deleted_gifts_are_not_shown() {
        let mut sampler = sampler();
        sampler.push(gift(1, "c", 1));
        let body = Some(Body::Del(wire::room::model::Del { ids: vec!["g1".into()] }));
        sampler.push(Arc::new(Item { body, id: "d".into(), o: Some(2), ts: 0 }));
        assert_eq!(sampler.tick(50, Tier::of(10, false)).items.len(), 1);
    }

    #[test]
    fn deleted_items_are_not_shown() {
        let mut sampler = sampler();
        sampler.push(chat(1, 1, "oops"));
        sampler.push(chat(2, 2, "fine"));
        let body = Some(Body::Clear(Clear { uid: "u1".into(), erased: false }));
        sampler.push(Arc::new(Item { body, id: "c".into(), o: Some(3), ts: 0 }));
        let shown: Vec<_> = sampler.tick(50, Tier::of(10, false)).items;
        assert_eq!(shown.iter().map(|i| i.o.unwrap()).collect::<Vec<_>>(), [2, 3]);
    }
}
