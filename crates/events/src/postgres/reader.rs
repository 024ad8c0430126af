//! The task that reads: exports and sums, on a connection of its own.
//!
//! In: queries, one after the other. Out: pages of records, totals. A query that takes too long, or whose caller
//! has gone, is cancelled at the server.

use tokio::sync::mpsc;
use tokio::time::timeout;
use wire::events::Refusal;

use super::{ManagedConnection, STATEMENT_TIMEOUT};
use crate::metrics::Metrics;
use crate::requests::read;
use crate::write_queue::{Job, RETRY_MS};

/// Reads until there are no senders any more.
pub(super) async fn run(
    mut connection: ManagedConnection,
    mut queries: mpsc::Receiver<Job>,
    metrics: Metrics,
) {
    let mut why = "connecting".to_owned();
    loop {
        let job = tokio::select! {
            biased;
            connected = connection.connected() => {
                if let Err(error) = connected {
                    why = error;
                }
                continue;
            }
            job = queries.recv() => job,
        };
        let Some(Job { request, mut reply, .. }) = job else { return };
        let Some(client) = connection.client() else {
            // Without a caller no answer is needed.
            let _ = reply.send(Err(Refusal::unavailable(why.as_str(), RETRY_MS)));
            continue;
        };
        let found = tokio::select! {
            biased;
            () = reply.closed() => None,
            found = timeout(STATEMENT_TIMEOUT, read(&*client, &request)) => Some(found),
        };
        let response = match found {
            Some(Ok(Ok(response))) => response,
            Some(Ok(Err(failure))) => {
                why = failure.to_string();
                metrics.failures.inc();
                connection.reconnect();
                Err(Refusal::unavailable(why.as_str(), RETRY_MS))
            }
            // The server would go on with it, connection or not.
            None | Some(Err(_)) => {
                connection.cancel().await;
                why = format!("no response within {} s", STATEMENT_TIMEOUT.as_secs());
                metrics.failures.inc_by(u64::from(found.is_some()));
                Err(Refusal::unavailable(why.as_str(), RETRY_MS))
            }
        };
        let _ = reply.send(response);
    }
}
