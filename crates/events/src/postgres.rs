//! PostgreSQL as the store: two connections, one that writes and one that reads.
//!
//! In: batches and queries. Out: rows in the database, answers. A connection that is lost is made anew beside the
//! loop. Requests wait for the first attempt only, so while the server is away they are refused at once. Several nodes
//! may write to one database: the keys of [`crate::schema`] make a gift one.

mod backlog;
mod batch;
mod conninfo;
mod import;
mod migration;
mod queries;
mod reader;
mod server;
mod statement;
mod tls;
mod transaction;
mod writer;

use std::time::Duration;

use base::Backoff;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_postgres::{Client, Row};
use tokio_util::task::AbortOnDropHandle;

use self::queries::Failure;
use self::server::Connection;
pub use self::server::Server;
use crate::identity::Guard;
use crate::metrics::Metrics;
use crate::retention::Retention;
use crate::rows::Columns;
use crate::status::Status;
use crate::write_queue::{Job, WriteQueue};

/// Time limit for a transaction or a query before its connection is given up.
pub(crate) const STATEMENT_TIMEOUT: Duration = Duration::from_secs(8);
/// Time for which a request waits for the first attempt to connect.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Pauses between attempts to connect.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));

/// Starts both tasks.
pub(crate) fn start(
    server: &Server,
    write_queue: WriteQueue,
    queries: mpsc::Receiver<Job>,
    retention: Retention,
    guard: Guard,
    metrics: &Metrics,
) -> Vec<JoinHandle<()>> {
    let status = Status { metrics: metrics.clone(), is_available: true, guard };
    let writing = tokio::spawn(writer::run(
        ManagedConnection::new(server.clone()),
        write_queue,
        retention,
        status,
    ));
    let reading =
        tokio::spawn(reader::run(ManagedConnection::new(server.clone()), queries, metrics.clone()));
    vec![writing, reading]
}

/// A connection, or the task that is making one.
struct ManagedConnection {
    server: Server,
    state: State,
    backoff: Backoff,
    /// Why there is no connection; none before the first attempt has failed.
    failure: Option<String>,
}

enum State {
    /// With the task that drives it.
    Up(Client, AbortOnDropHandle<()>),
    Connecting(AbortOnDropHandle<Result<Connection, String>>),
}

impl ManagedConnection {
    fn new(server: Server) -> Self {
        let state = State::Connecting(connect_after(&server, Duration::ZERO));
        Self { server, state, backoff: BACKOFF, failure: None }
    }

    /// The connection, if it is up.
    fn client(&self) -> Option<&Client> {
        match &self.state {
            State::Up(client, _) if !client.is_closed() => Some(client),
            _ => None,
        }
    }

    /// The connection, after waiting for the first attempt to replace a lost one.
    async fn ready(&mut self) -> Result<&Client, String> {
        if self.client().is_none()
            && self.failure.is_none()
            && timeout(RECONNECT_TIMEOUT, self.connected()).await.is_err()
        {
            self.failure = Some("connecting".to_owned());
        }
        self.client().ok_or_else(|| self.failure.clone().unwrap_or_else(|| "connecting".to_owned()))
    }

    /// Waits until an attempt to connect has ended; one begins as soon as the connection is lost. Cancel-safe.
    async fn connected(&mut self) -> Result<(), String> {
        let attempt = loop {
            match &mut self.state {
                State::Up(_, driver) => drop(driver.await),
                State::Connecting(task) => break task.await,
            }
            self.reconnect();
        };
        match attempt.unwrap_or_else(|panic| Err(panic.to_string())) {
            Ok((client, driver)) => {
                (self.state, self.failure) = (State::Up(client, driver), None);
                self.backoff.reset();
                Ok(())
            }
            Err(why) => {
                self.state =
                    State::Connecting(connect_after(&self.server, self.backoff.next_pause()));
                Err(self.failure.insert(why).clone())
            }
        }
    }

    /// Cancels the running query at the server and makes another connection.
    async fn cancel(&mut self) {
        if let State::Up(client, _) = &self.state {
            self.server.cancel(client.cancel_token()).await;
        }
        self.reconnect();
    }

    /// Gives the connection up and makes another.
    fn reconnect(&mut self) {
        self.state = State::Connecting(connect_after(&self.server, Duration::ZERO));
    }
}

/// Runs `work` in a transaction, up to a time limit. After a failure the connection is in an unknown state.
pub(crate) async fn within<T>(
    limit: Duration,
    client: &Client,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, String> {
    match timeout(limit, transaction::run(client, work)).await {
        Ok(result) => result.map_err(|failure| failure.to_string()),
        Err(_) => Err(format!("no response within {} s", limit.as_secs())),
    }
}

fn connect_after(
    server: &Server,
    pause: Duration,
) -> AbortOnDropHandle<Result<Connection, String>> {
    let server = server.clone();
    AbortOnDropHandle::new(tokio::spawn(async move {
        sleep(pause).await;
        server.connect().await
    }))
}

/// An error with its causes: what PostgreSQL says stands in the last of them.
fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text.push_str(": ");
        text.push_str(&error.to_string());
        cause = error.source();
    }
    text
}

impl Columns for Row {
    type Error = tokio_postgres::Error;

    fn text(&self, at: usize) -> Result<String, Self::Error> {
        self.try_get(at)
    }

    fn number(&self, at: usize) -> Result<i64, Self::Error> {
        self.try_get(at)
    }

    fn optional(&self, at: usize) -> Result<Option<i64>, Self::Error> {
        self.try_get(at)
    }
}
