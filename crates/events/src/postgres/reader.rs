//! The task that reads: exports, sums and history, on a connection of its own.
//!
//! Queries run one after the other; the histories that wait, as when many rooms reopen, share a pipeline. A query that
//! takes too long, or whose caller has gone, is cancelled at the server.

use futures_util::future::{join_all, try_join_all};
use tokio::sync::mpsc;
use tokio::time::timeout;
use wire::events::{Refusal, Request};

use super::{ManagedConnection, STATEMENT_TIMEOUT, transaction};
use crate::metrics::Metrics;
use crate::requests::read;
use crate::write_queue::{Job, Outcome, RETRY_MS};

/// Most queries taken off the queue at once.
const MAX_JOBS: usize = 256;

/// Reads until there are no senders any more.
pub(super) async fn run(
    mut connection: ManagedConnection,
    mut queries: mpsc::Receiver<Job>,
    metrics: Metrics,
) {
    loop {
        let mut jobs = Vec::new();
        tokio::select! {
            biased;
            _ = connection.connected() => continue,
            count = queries.recv_many(&mut jobs, MAX_JOBS) => if count == 0 { return },
        }
        let histories =
            jobs.extract_if(.., |job| matches!(job.request, Request::History { .. })).collect();
        serve(&mut connection, histories, &metrics).await;
        for job in jobs {
            serve(&mut connection, vec![job], &metrics).await;
        }
    }
}

async fn serve(connection: &mut ManagedConnection, mut jobs: Vec<Job>, metrics: &Metrics) {
    jobs.retain(|job| !job.reply.is_closed());
    if jobs.is_empty() {
        return;
    }
    let outcomes = query(connection, &mut jobs, metrics)
        .await
        .unwrap_or_else(|why| vec![Err(Refusal::unavailable(why, RETRY_MS)); jobs.len()]);
    for (job, outcome) in jobs.into_iter().zip(outcomes) {
        // The caller may have stopped waiting.
        let _ = job.reply.send(outcome);
    }
}

/// Runs the queries, and once more if the connection turns out to have been lost.
async fn query(
    connection: &mut ManagedConnection,
    jobs: &mut [Job],
    metrics: &Metrics,
) -> Result<Vec<Outcome>, String> {
    let mut may_repeat = true;
    loop {
        let client = connection.ready().await?;
        let (reads, callers): (Vec<_>, Vec<_>) =
            jobs.iter_mut().map(|job| (read(client, &job.request), job.reply.closed())).unzip();
        let found = tokio::select! {
            biased;
            _ = join_all(callers) => None,
            found = timeout(STATEMENT_TIMEOUT, transaction::run(client, try_join_all(reads))) => Some(found),
        };
        match found {
            Some(Ok(Ok(outcomes))) => return Ok(outcomes),
            Some(Ok(Err(failure))) => {
                connection.reconnect();
                if !(failure.is_disconnect() && std::mem::take(&mut may_repeat)) {
                    metrics.failures.inc();
                    return Err(failure.to_string());
                }
            }
            // The server would go on with it, connection or not.
            None | Some(Err(_)) => {
                connection.cancel().await;
                metrics.failures.inc_by(u64::from(found.is_some()));
                return Err(format!("no response within {} s", STATEMENT_TIMEOUT.as_secs()));
            }
        }
    }
}
