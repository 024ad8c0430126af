//! Recovery of a room's stream from what other nodes have of an earlier home.
//!
//! In: donors that arrive at a node which has just become the home, and report what they have: subscribers of the
//! earlier home, and that home itself where it has given the room up in good order. Out: the past of the stream
//! from the donor that has most, and its bytes, which go into the new feed while the stream goes on. How long to
//! wait for which donor is decided in [`candidates`]; one that does not respond costs no time unless it has offered
//! most, and no past while another has it. The past of renditions is asked for beside it.

pub(crate) mod candidates;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use media::feed::Feed;
use media::manifest::{MAX_RENDITIONS, Manifest};
use parking_lot::Mutex;
use replication::{Error, SegmentReceiver, donated_manifest};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{debug, info, warn};
use wire::endpoint::{Endpoint, Peer};
use wire::links::allowance;
use wire::replica::{Donate, Donated, LIVE_OFFER, MAX_CONTROL_BYTES, OFFER, Resume, Subscribe};
use wire::service::StreamKind;
use wire::version::V0_2;
use wire::{FeedId, NodeId, Rendition, RoomId};

use self::candidates::{
    Candidate, Candidates, Progress, RECOVERY_TIMEOUT_MS, Role, choose, has_best,
};
use crate::room::{Past, Room};

/// Time limit for a donor's manifest.
const MANIFEST_TIMEOUT: Duration = Duration::from_secs(1);

/// Time after which a live home is asked for its manifest a second time, in other packets. It stops serving when it
/// responds, so viewers would wait for a retransmission.
const HEDGE_DELAY: Duration = Duration::from_millis(15);

/// Time for the manifests of renditions after that of the stream, before two round trips.
const RENDITIONS_TIME: Duration = Duration::from_millis(100);

/// Time limit for a donor's bytes of one segment.
const SEGMENT_TIMEOUT: Duration = Duration::from_secs(10);

/// Most time that distance adds to the wait for the first donor: a push waits for its home for 5 s.
const MAX_ALLOWANCE: Duration = Duration::from_secs(2);

/// Time by which an earlier home that is alive has heard of the move, before two round trips for its offer.
const OFFER_TIME: Duration = Duration::from_millis(200);

/// Age at which a [`Distance`] is measured again.
const MEASURE_EVERY: Duration = Duration::from_millis(100);

/// Number of donors asked for the past at a time, those with most first.
const MAX_DONORS: usize = 4;

/// The offer of a node that has something of the earlier home.
#[derive(Debug, Clone)]
pub(crate) struct DonorOffer {
    peer: Arc<Peer>,
    role: Role,
    /// Notified when the room waits for this donor.
    registered: Arc<Notify>,
    /// The rendition that `resume` is about.
    rendition: Option<Rendition>,
    resume: Resume,
}

impl DonorOffer {
    /// The offer of a subscriber, or of the earlier home.
    pub(crate) fn new(peer: Arc<Peer>, asked: &Subscribe) -> Option<Self> {
        let role = match asked.subscription {
            OFFER => Role::Home,
            LIVE_OFFER => Role::LiveHome,
            _ => Role::Subscriber,
        };
        let (rendition, registered) = (asked.feed.rendition, Arc::default());
        Some(Self { peer, role, registered, rendition, resume: asked.resume? })
    }

    /// Whether this is from a home that still serves the room; if so, once the room waits for it.
    pub(crate) async fn prepared(&self) -> bool {
        if self.role == Role::LiveHome {
            self.registered.notified().await;
        }
        self.role == Role::LiveHome
    }
}

/// The connection to a donor; there is one for each node.
#[derive(Debug, Clone)]
struct Donor(Arc<Peer>);

impl PartialEq for Donor {
    fn eq(&self, other: &Self) -> bool {
        self.0.node() == other.0.node()
    }
}

/// Donors that have arrived for a room that has no home here yet.
#[derive(Debug)]
pub(crate) struct Donors {
    candidates: Mutex<Candidates<Donor>>,
    /// The subscriber that has most of each rendition, and the earlier home, which has all.
    of_renditions: Mutex<HashMap<Option<Rendition>, DonorOffer>>,
    /// Whether an earlier home has offered a room that it still serves.
    has_live_home: AtomicBool,
    news: Notify,
    started: Instant,
}

impl Default for Donors {
    fn default() -> Self {
        let (candidates, of_renditions, has_live_home, news) = Default::default();
        Self { candidates, of_renditions, has_live_home, news, started: Instant::now() }
    }
}

impl Donors {
    pub(crate) fn add(&self, offer: DonorOffer) {
        if offer.role != Role::Subscriber || offer.rendition.is_some() {
            let mut known = self.of_renditions.lock();
            let head = |it: &DonorOffer| (it.resume.epoch, it.resume.msn, it.resume.parts);
            let has_room = known.len() <= MAX_RENDITIONS;
            if known.get(&offer.rendition).map_or(has_room, |known| head(known) < head(&offer)) {
                known.insert(offer.rendition, offer.clone());
            }
        }
        let DonorOffer { peer, role, registered, resume, rendition: None } = offer else { return };
        self.has_live_home.fetch_or(role == Role::LiveHome, Ordering::AcqRel);
        let candidate = Candidate { donor: Donor(peer), role, resume, came_ms: self.now_ms() };
        self.candidates.lock().add(candidate);
        self.news.notify_one();
        registered.notify_one();
    }

    pub(crate) fn has_live_home(&self) -> bool {
        self.has_live_home.load(Ordering::Acquire)
    }

    /// Notes that the takeover is over.
    pub(crate) fn forget_live_home(&self) {
        self.has_live_home.store(false, Ordering::Release);
    }

    /// Notes that a push waits for the room.
    pub(crate) fn add_publisher(&self) {
        self.candidates.lock().add_publisher();
        self.news.notify_one();
    }

    /// The donors of `candidates`, and those that have offered renditions.
    fn with_renditions(&self, candidates: &[Candidate<Donor>]) -> Vec<Donor> {
        let mut donors: Vec<_> = candidates.iter().map(|it| it.donor.clone()).collect();
        for (_, offer) in self.of_renditions.lock().drain() {
            let donor = Donor(offer.peer);
            if !donors.contains(&donor) {
                donors.push(donor);
            }
        }
        donors
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Waits until enough donors have arrived at a home that has waited since `begun_ms`; the list may be empty.
    async fn arrived(&self, begun_ms: u64, distance: &Distance) -> Vec<Candidate<Donor>> {
        loop {
            // Read anew each time: a distant donor may have connected meanwhile.
            let allowance_ms = distance.allowance_ms();
            let until_ms = self.candidates.lock().wait_until_ms(begun_ms, allowance_ms);
            let Some(until_ms) = until_ms.filter(|until| *until > self.now_ms()) else { break };
            let until = self.started + Duration::from_millis(until_ms);
            let _ = timeout_at(until, self.news.notified()).await;
        }
        self.candidates.lock().take()
    }
}

/// The distance to the farthest connected node, which may be a donor that is still on its way.
#[derive(Debug)]
pub(crate) struct Distance {
    endpoint: Endpoint,
    /// Shared by all rooms: thousands may be recovered at once, beside a thousand connections.
    measured: Mutex<Option<(Instant, Duration)>>,
}

impl Distance {
    pub(crate) fn new(endpoint: Endpoint) -> Self {
        Self { endpoint, measured: Mutex::default() }
    }

    /// The time by which an earlier home that is alive has offered a room that moves here now.
    pub(crate) fn offers_due(&self) -> Instant {
        Instant::now() + OFFER_TIME + Duration::from_millis(self.allowance_ms() / 2)
    }

    fn allowance_ms(&self) -> u64 {
        let mut measured = self.measured.lock();
        measured.take_if(|(at, _)| at.elapsed() > MEASURE_EVERY);
        let (_, allowance) = measured.get_or_insert_with(|| {
            let farthest = self.endpoint.link_stats().iter().map(|link| link.rtt_us).max();
            (Instant::now(), allowance(farthest.unwrap_or(0)).min(MAX_ALLOWANCE))
        });
        u64::try_from(allowance.as_millis()).unwrap_or(u64::MAX)
    }
}

/// The stream of an earlier home, and the donors that have its bytes.
#[derive(Debug, Default)]
pub(crate) struct RecoveredStream {
    pub(crate) past: Option<Past>,
    donors: Vec<Donor>,
    /// The donor of each rendition.
    of_renditions: HashMap<Rendition, Donor>,
}

/// Waits for donors that have something of the earlier home and gets the past from the one that has most.
/// Without any, or when none of them answers, the stream begins anew.
pub(crate) async fn recover(
    room: &RoomId,
    donors: &Donors,
    distance: &Distance,
) -> RecoveredStream {
    let begun_ms = donors.now_ms();
    let is_late = || donors.now_ms() >= begun_ms + RECOVERY_TIMEOUT_MS + distance.allowance_ms();
    while !is_late() {
        let arrived = donors.arrived(begun_ms, distance).await;
        debug!(%room, donors = arrived.len(), "asking donors for the stream");
        if arrived.is_empty() {
            break;
        }
        // A home that still serves the room has all that the others have.
        let (live, others) = arrived.split_at((arrived[0].role == Role::LiveHome).into());
        if let [home] = live {
            let mut renditions = ask_for_renditions(room, vec![home.donor.clone()]);
            let mut recovered = ask(room, live, donors.now_ms()).await;
            if recovered.past.is_some() {
                recovered.add_renditions(&mut renditions, distance).await;
                recovered.donors.extend(others.iter().take(MAX_DONORS).map(|it| it.donor.clone()));
                return recovered;
            }
        }
        for some in others.chunks(MAX_DONORS) {
            let mut renditions = ask_for_renditions(room, donors.with_renditions(some));
            let mut recovered = ask(room, some, donors.now_ms()).await;
            recovered.add_renditions(&mut renditions, distance).await;
            if recovered.past.is_some() || is_late() {
                return recovered;
            }
        }
        // None of these has it. More may be on their way.
    }
    RecoveredStream::default()
}

/// Asks all `candidates` at once, and chooses among their answers.
async fn ask(room: &RoomId, candidates: &[Candidate<Donor>], now_ms: u64) -> RecoveredStream {
    let mut asked = JoinSet::new();
    let mut until = Instant::now();
    for (place, candidate) in candidates.iter().enumerate() {
        let limit = candidate.donor.0.patience(MANIFEST_TIMEOUT);
        until = until.max(Instant::now() + limit);
        let (room, donor) = (room.clone(), candidate.donor.clone());
        let (age_ms, is_live) = (candidate.age_ms(now_ms), candidate.role == Role::LiveHome);
        asked.spawn(async move {
            let answer = tokio::select! {
                answer = timeout(limit, manifest(&room, &donor)) => answer,
                Ok(answer) = hedged_manifest(&room, &donor), if is_live => Ok(Ok(answer)),
            };
            let node = donor.0.node();
            match answer {
                Ok(Ok(manifest)) => {
                    let past = manifest.map(|manifest| Past::new(manifest, age_ms));
                    return (place, past.filter(Past::is_there));
                }
                Ok(Err(error)) => debug!(donor = %node, %error, "donor failed"),
                Err(_) => debug!(donor = %node, "donor timed out"),
            }
            (place, None)
        });
    }
    let (mut answers, mut progress) = (Vec::new(), vec![Progress::Asked; candidates.len()]);
    while let Ok(Some(answer)) = timeout_at(until, asked.join_next()).await {
        let Ok((place, past)) = answer else { continue };
        let head = past.as_ref().map(|past| past.manifest.head());
        progress[place] = head.map_or(Progress::Failed, Progress::Donated);
        answers.extend(past.map(|past| (past, candidates[place].donor.clone())));
        if has_best(candidates, &progress) {
            break;
        }
    }
    let (past, mut donors) = choose(answers);
    // Those that have not responded yet may supply missing bytes.
    let unanswered = candidates.iter().zip(progress).filter(|(_, state)| *state == Progress::Asked);
    donors.extend(
        unanswered.map(|(candidate, _)| candidate.donor.clone()).filter(|_| past.is_some()),
    );
    if let Some((past, donor)) = past.as_ref().zip(donors.first()) {
        let (donor, head) = (donor.0.node(), past.manifest.head());
        info!(%room, %donor, msn = %head.msn, parts = head.parts, "stream taken over");
    }
    RecoveredStream { past, donors, of_renditions: HashMap::new() }
}

/// A donor's manifests of renditions.
type DonatedRenditions = (Donor, Result<Vec<(Rendition, Manifest)>, Error>);

fn ask_for_renditions(room: &RoomId, asked: Vec<Donor>) -> JoinSet<DonatedRenditions> {
    let ask = |donor: Donor| {
        let room = room.clone();
        async move { (donor.clone(), renditions(room, &donor).await) }
    };
    asked.into_iter().filter(|donor| donor.0.version() >= V0_2).map(ask).collect()
}

async fn renditions(room: RoomId, donor: &Donor) -> Result<Vec<(Rendition, Manifest)>, Error> {
    let (mut sender, mut receiver) = donor.0.open_bi(StreamKind::Donate).await?;
    sender.write_message(&Donate::Renditions(room)).await?;
    sender.finish();
    let mut found = Vec::new();
    while found.len() < MAX_RENDITIONS
        && let Some(Donated::Rendition(id, encoded)) =
            receiver.read_message(MAX_CONTROL_BYTES).await?
    {
        found.extend(id.rendition.zip(donated_manifest(&encoded)?));
    }
    Ok(found)
}

async fn hedged_manifest(room: &RoomId, donor: &Donor) -> Result<Option<Manifest>, Error> {
    sleep(HEDGE_DELAY).await;
    manifest(room, donor).await
}

async fn manifest(room: &RoomId, donor: &Donor) -> Result<Option<Manifest>, Error> {
    let (mut sender, mut receiver) = donor.0.open_bi(StreamKind::Donate).await?;
    sender.write_message(&Donate::Manifest(room.clone())).await?;
    sender.finish();
    match receiver.read_response(MAX_CONTROL_BYTES, MANIFEST_TIMEOUT).await? {
        Donated::Manifest(encoded) => donated_manifest(&encoded),
        _ => Ok(None),
    }
}

impl RecoveredStream {
    /// The node that the past is from.
    pub(crate) fn donor(&self) -> Option<&NodeId> {
        self.donors.first().map(|donor| donor.0.node())
    }

    /// Adds the renditions that donors name within [`RENDITIONS_TIME`] and two round trips.
    async fn add_renditions(
        &mut self,
        asked: &mut JoinSet<DonatedRenditions>,
        distance: &Distance,
    ) {
        let has_any = |past: &&mut Past| !past.manifest.renditions().video.is_empty();
        let Some(past) = self.past.as_mut().filter(has_any) else { return };
        let until =
            Instant::now() + RENDITIONS_TIME + Duration::from_millis(distance.allowance_ms() / 2);
        while let Ok(Some(Ok((donor, answer)))) = timeout_at(until, asked.join_next()).await {
            for (name, manifest) in answer.unwrap_or_default() {
                if past.offer(name, manifest) {
                    self.of_renditions.insert(name, donor.clone());
                }
            }
        }
    }

    /// Fetches the bytes that the past lists into the feeds of the room and its renditions, until all are there, no
    /// donor has the rest, or the room closes.
    pub(crate) async fn fetch_bytes(self, room: Arc<Room>) {
        let renditions = self.of_renditions.iter().filter_map(|(name, donor)| {
            let (id, feed) = (FeedId::of(room.id().clone(), *name), room.renditions().get(*name)?);
            Some(fill(id, feed, std::slice::from_ref(donor)))
        });
        let source = fill(room.id().clone().into(), room.feed().clone(), &self.donors);
        room.closed().run_until_cancelled(join_all([source].into_iter().chain(renditions))).await;
    }
}

/// Fetches the missing segments of a feed, the newest first.
async fn fill(id: FeedId, feed: Feed, donors: &[Donor]) {
    for donor in donors {
        for segment in SegmentReceiver::missing(&feed) {
            let msn = segment.msn();
            if let Ok(Err(error)) = timeout(SEGMENT_TIMEOUT, fetch(&id, donor, segment)).await {
                debug!(donor = %donor.0.node(), %msn, %error, "segment fetch failed");
            }
        }
    }
    let segments = feed.abandon_missing();
    if segments > 0 {
        warn!(room = %id, segments, "no donor had these segments of the earlier home");
    }
}

async fn fetch(id: &FeedId, donor: &Donor, segment: SegmentReceiver) -> Result<(), Error> {
    let (mut sender, mut receiver) = donor.0.open_bi(StreamKind::Donate).await?;
    sender.write_message(&Donate::Segment(segment.request(id.clone()))).await?;
    sender.finish();
    match receiver.read_response(MAX_CONTROL_BYTES, MANIFEST_TIMEOUT).await? {
        Donated::Segment => replication::receive(segment, &mut receiver, || true).await,
        _ => Ok(()),
    }
}
