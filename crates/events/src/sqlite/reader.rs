//! The thread that reads: exports and sums, beside the writer and never in its way.
//!
//! In: queries, one after the other. Out: pages of records, totals. WAL gives each a view of its own. A query
//! whose caller has gone is interrupted, so that it does not hold up the next.

use rusqlite::{ErrorCode, InterruptHandle};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use wire::events::Refusal;

use super::File;
use super::queries::Failure;
use crate::metrics::Metrics;
use crate::requests::read;
use crate::write_queue::{Job, Outcome, RETRY_MS};

/// Reads until there are no senders any more.
pub(super) fn run(
    runtime: &Handle,
    mut file: File,
    mut queries: mpsc::Receiver<Job>,
    metrics: &Metrics,
) {
    while let Some(Job { request, reply, .. }) = runtime.block_on(queries.recv()) {
        let connection = match file.connection() {
            Ok(connection) => connection,
            Err(why) => {
                metrics.failures.inc();
                // Without a caller no answer is needed.
                let _ = reply.send(Err(Refusal::unavailable(why, RETRY_MS)));
                continue;
            }
        };
        let (response, responded) = oneshot::channel();
        let watch = runtime.spawn(watch(reply, responded, connection.get_interrupt_handle()));
        let found = runtime.block_on(read(&*connection, &request)).unwrap_or_else(|failure| {
            file.note_failure(&failure);
            if !is_interrupted(&failure) {
                metrics.failures.inc();
                tracing::debug!(%failure, "query failed");
            }
            Err(Refusal::unavailable(failure.to_string(), RETRY_MS))
        });
        let _ = response.send(found);
        // Ended before the next query begins: an interruption never hits another one.
        let _ = runtime.block_on(watch);
    }
}

/// Passes the answer on, or interrupts the query when its caller has gone.
async fn watch(
    mut reply: oneshot::Sender<Outcome>,
    responded: oneshot::Receiver<Outcome>,
    query: InterruptHandle,
) {
    tokio::select! {
        () = reply.closed() => query.interrupt(),
        Ok(response) = responded => drop(reply.send(response)),
    }
}

fn is_interrupted(failure: &Failure) -> bool {
    matches!(failure, Failure::Sqlite(error)
        if error.sqlite_error_code() == Some(ErrorCode::OperationInterrupted))
}
