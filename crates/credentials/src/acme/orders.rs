//! The orders of a control node: one at a time for a subject, with pauses that respect the rate limits of CAs.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Weak},
    time::Duration,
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

use super::{Issued, client, store};

/// Most subjects; requests for further ones fail.
const MAX_SUBJECTS: usize = 4096;
/// Time limit of an order.
const ORDER_TIMEOUT: Duration = Duration::from_secs(180);
/// Pauses after failures. Let's Encrypt allows five failed validations an hour.
const PAUSES: Backoff = Backoff::new(Duration::from_secs(120), Duration::from_secs(3600));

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

    /// The certificate of `subject`. With `order`, one that is missing or due is ordered instead.
    pub(crate) async fn certificate(self: &Arc<Self>, subject: Subject, order: bool) -> Response {
        let stored = Issued::load(&self.config.acme_file(&subject)).await;
        let mut states = self.states.lock();
        let state = states.get(&subject);
        let known = stored.into_iter().chain(state.and_then(|state| state.issued.clone()));
        let known = known.max_by_key(|issued| issued.validity.not_after);
        let is_ordering = state.is_some_and(|state| state.task.is_some());
        match known {
            Some(known) if !known.until_renewal().is_zero() => return Response::Pem(known.pem),
            // A node without any certificate needs the old one while its successor is ordered.
            Some(known) if !order => return Response::Pem(known.pem),
            _ if is_ordering => return Response::Ordering,
            _ if !order => return Response::Absent,
            _ => {}
        }
        if let Err(why) = self.check(&subject, state.is_some() || states.len() < MAX_SUBJECTS) {
            return Response::Failed(why);
        }
        let new = State { task: None, pauses: PAUSES, paused: None, issued: None };
        let state = states.entry(subject.clone()).or_insert(new);
        if let Some((_, why)) = state.paused.as_ref().filter(|(until, _)| Instant::now() < *until) {
            return Response::Failed(why.clone());
        }
        let task = Self::order(Arc::downgrade(self), self.config.clone(), subject);
        state.task = Some(AbortOnDropHandle::new(tokio::spawn(task)));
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

    async fn order(orders: Weak<Self>, config: Config, subject: Subject) {
        let names = subject.domains.join(",");
        tracing::info!(names, directory = subject.directory, "ordering a certificate");
        let publish = |token, key_authorization| {
            if let Some(orders) = orders.upgrade() {
                let mut challenges = orders.challenges.lock();
                challenges.entry(subject.clone()).or_default().insert(token, key_authorization);
            }
        };
        let ordered = timeout(ORDER_TIMEOUT, client::order(&config, &subject, publish)).await;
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
                let pause = issued.validity.lifetime() / 3;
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
