//! The orders of a control node: one at a time for a subject, with pauses that respect the rate limits of CAs.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Weak},
    time::{Duration, SystemTime},
};

use base::Backoff;
use config::{
    Config,
    acme::{Domain, MAX_DOMAINS},
};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;
use wire::credentials::{Response, Subject};

use super::{INTERIM, Issued, best_in, client, store};
use crate::blocking;

/// Most subjects; requests for further ones fail.
const MAX_SUBJECTS: usize = 4096;
/// Time limit of an order.
const ORDER_TIMEOUT: Duration = Duration::from_secs(180);
/// Pauses after failures. Let's Encrypt allows five failed validations an hour.
const PAUSES: Backoff = Backoff::new(Duration::from_secs(120), Duration::from_secs(3600));
/// Bounds of the time for which renewal information counts, whatever its `Retry-After` (RFC 9773 section 4.3.2).
const ADVICE_VALID: (Duration, Duration) = (Duration::from_secs(60), Duration::from_secs(86_400));
/// Pause after the CA has given none (RFC 9773 section 4.3.3).
const ADVICE_RETRY: Duration = Duration::from_secs(6 * 3600);

/// The certificates that a control node orders and keeps.
pub struct Orders {
    config: Config,
    states: Mutex<BTreeMap<Subject, State>>,
    /// Key authorizations by token, for each order under way.
    challenges: Mutex<BTreeMap<Subject, HashMap<String, String>>>,
}

struct State {
    task: Option<AbortOnDropHandle<()>>,
    pauses: Backoff,
    /// No order starts before this time, for this reason.
    paused: Option<(Instant, String)>,
    /// The last certificate, in case it could not be written.
    issued: Option<Issued>,
    /// The generation of the last order.
    generation: u32,
    advice: Option<Advice>,
    asking: Option<AbortOnDropHandle<()>>,
}

impl Default for State {
    fn default() -> Self {
        let (task, paused, issued, advice, asking) = Default::default();
        Self { task, pauses: PAUSES, paused, issued, generation: 0, advice, asking }
    }
}

/// The CA's renewal information on a certificate (RFC 9773).
#[derive(Clone, Copy)]
struct Advice {
    /// The rank of the certificate.
    of: (u32, SystemTime),
    renew_at: Option<SystemTime>,
    expires: Instant,
}

impl Orders {
    /// Orders by the `acme` section of `config`, into its data folder.
    #[must_use]
    pub fn new(config: Config) -> Arc<Self> {
        Arc::new(Self { config, states: Mutex::default(), challenges: Mutex::default() })
    }

    pub(crate) fn key_authorization(&self, token: &str) -> Option<String> {
        self.challenges.lock().values().find_map(|tokens| tokens.get(token).cloned())
    }

    /// The certificate of `subject`. With `order`, one that is missing, due or below `generation` is ordered instead.
    pub(crate) async fn certificate(
        self: &Arc<Self>,
        subject: Subject,
        order: bool,
        generation: u32,
    ) -> Response {
        let file = self.config.acme_file(&subject);
        let remembered = self.states.lock().get(&subject).and_then(|state| state.issued.clone());
        let known =
            Issued::load(&file).await.into_iter().chain(remembered).max_by_key(Issued::rank);
        let is_ordering = self.states.lock().get(&subject).is_some_and(|it| it.task.is_some());
        match known {
            // A node without any certificate needs the old one while its successor is ordered.
            Some(known) if !order => Response::Pem(known.pem),
            _ if is_ordering => Response::Ordering,
            None if !order => {
                let interim =
                    blocking(move || Ok(file.parent().and_then(|it| best_in(it, &subject))));
                let interim = interim.await.ok().flatten();
                interim.map_or(Response::Absent, |it| Response::Pem(format!("{INTERIM}{}", it.pem)))
            }
            Some(known)
                if known.generation >= generation
                    && !known.until_renewal().is_zero()
                    && !self.is_advised(&subject, &known) =>
            {
                Response::Pem(known.pem)
            }
            known => self.begin(subject, generation.max(known.map_or(0, |it| it.generation))),
        }
    }

    /// Whether the CA advises to renew `known` now, by its last response. Asks it again when that has expired.
    fn is_advised(self: &Arc<Self>, subject: &Subject, known: &Issued) -> bool {
        let mut states = self.states.lock();
        let state = states.entry(subject.clone()).or_default();
        let advice = state.advice.filter(|advice| advice.of == known.rank());
        let renew_at = advice.and_then(|advice| advice.renew_at);
        if advice.is_none_or(|advice| Instant::now() >= advice.expires) {
            let expires = Instant::now() + ADVICE_RETRY;
            state.advice = Some(Advice { of: known.rank(), renew_at, expires });
            let task = Arc::clone(self).ask(subject.clone(), known.clone());
            state.asking = Some(AbortOnDropHandle::new(tokio::spawn(task)));
        }
        renew_at.is_some_and(|renew_at| renew_at <= SystemTime::now())
    }

    async fn ask(self: Arc<Self>, subject: Subject, known: Issued) {
        match client::renewal_time(&self.config, &subject, &known).await {
            Ok((renew_at, valid)) => {
                let expires = Instant::now() + valid.clamp(ADVICE_VALID.0, ADVICE_VALID.1);
                let advice = Advice { of: known.rank(), renew_at: Some(renew_at), expires };
                self.states.lock().entry(subject).or_default().advice = Some(advice);
            }
            Err(error) => tracing::debug!(error = format!("{error:#}"), "no renewal information"),
        }
    }

    fn begin(self: &Arc<Self>, subject: Subject, generation: u32) -> Response {
        let mut states = self.states.lock();
        let has_room = states.contains_key(&subject) || states.len() < MAX_SUBJECTS;
        if let Err(why) = self.check(&subject, has_room) {
            return Response::Failed(why);
        }
        let state = states.entry(subject.clone()).or_default();
        // An operator's request ends a pause.
        let is_paused = |(until, _): &&_| Instant::now() < *until && generation <= state.generation;
        if let Some((_, why)) = state.paused.as_ref().filter(is_paused) {
            return Response::Failed(why.clone());
        }
        if state.task.is_none() {
            let task = Self::order(Arc::downgrade(self), self.config.clone(), subject, generation);
            (state.task, state.generation) =
                (Some(AbortOnDropHandle::new(tokio::spawn(task))), generation);
        }
        Response::Ordering
    }

    fn check(&self, subject: &Subject, has_room: bool) -> Result<(), String> {
        if self.config.acme.directory.as_ref().is_none_or(|url| ***url != subject.directory) {
            return Err("its acme.directory differs; set the same value on all nodes".to_owned());
        }
        if !has_room || subject.domains.len() > MAX_DOMAINS {
            return Err(format!("the limit is {MAX_SUBJECTS} certificates of {MAX_DOMAINS} names"));
        }
        subject.domains.iter().try_for_each(|name| name.parse::<Domain>().map(drop))
    }

    async fn order(orders: Weak<Self>, config: Config, subject: Subject, generation: u32) {
        let names = subject.domains.join(",");
        tracing::info!(names, directory = subject.directory, "ordering a certificate");
        let publish = |token, key_authorization| {
            if let Some(orders) = orders.upgrade() {
                let mut challenges = orders.challenges.lock();
                challenges.entry(subject.clone()).or_default().insert(token, key_authorization);
            }
        };
        let ordered =
            timeout(ORDER_TIMEOUT, client::order(&config, &subject, generation, publish)).await;
        let ordered = ordered
            .unwrap_or_else(|_| Err(anyhow::anyhow!("the CA did not finish the order in time")));
        if let Ok(issued) = &ordered
            && let Err(error) = store(&config.acme_file(&subject), issued.pem.clone()).await
        {
            tracing::warn!(error = format!("{error:#}"), "certificate not stored");
        }
        let Some(orders) = orders.upgrade() else { return };
        orders.challenges.lock().remove(&subject);
        let mut states = orders.states.lock();
        let Some(state) = states.get_mut(&subject) else { return };
        let (pause, why) = match ordered {
            Ok(issued) => {
                tracing::info!(names, "certificate issued");
                // By a clock that is far ahead, every certificate is due at once.
                let is_due = issued.until_renewal().is_zero();
                let pause = issued.validity.lifetime() / if is_due { 3 } else { 30 };
                (state.issued, state.pauses) = (Some(issued), PAUSES);
                (pause, "a new certificate is already due for renewal; check the clock".to_owned())
            }
            Err(error) => {
                let (pause, error) = (state.pauses.next_pause(), format!("{error:#}"));
                tracing::warn!(names, error, retry_in = ?pause, "certificate order failed");
                (pause, error)
            }
        };
        (state.paused, state.task) = (Some((Instant::now() + pause, why)), None);
    }
}
