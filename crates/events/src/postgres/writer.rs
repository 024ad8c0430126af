//! The task that writes: the waiting requests become a few transactions, each with responses after its commit.

use std::time::Duration;

use tokio::time::sleep_until;

use super::batch::Step;
use super::{ManagedConnection, STATEMENT_TIMEOUT, backlog, batch, within};
use crate::retention::Retention;
use crate::status::Status;
use crate::sums::Backlog;
use crate::write_queue::{Batch, WriteQueue};

/// Time without writes after which the server is pinged.
const IDLE: Duration = Duration::from_secs(3);
/// Time limit for a ping.
const PING_TIMEOUT: Duration = Duration::from_secs(2);

/// Writes until there are no senders any more.
pub(super) async fn run(
    mut connection: ManagedConnection,
    mut write_queue: WriteQueue,
    mut retention: Retention,
    mut status: Status,
) {
    let mut backlog = Backlog::new();
    loop {
        if retention.is_overdue() {
            prune(&mut connection, &mut retention).await;
        }
        let max_wait = backlog::advance(&mut connection, &mut backlog).await.unwrap_or(IDLE);
        let is_connected = connection.client().is_some();
        let batch = tokio::select! {
            biased;
            connected = connection.connected() => {
                match connected {
                    Ok(()) => status.set_available(),
                    Err(error) => status.set_unavailable(&error),
                }
                continue;
            }
            batch = write_queue.next_batch(max_wait) => batch,
            () = sleep_until(retention.due()), if is_connected => {
                prune(&mut connection, &mut retention).await;
                continue;
            }
        };
        let Some(batch) = batch else { return };
        if batch.is_empty() {
            if max_wait == IDLE {
                ping(&mut connection, &mut status).await;
            }
            continue;
        }
        status.metrics.queue.set(i64::try_from(write_queue.depth()).unwrap_or(i64::MAX));
        let mut steps = batch::split(batch).into_iter();
        for (step, jobs) in steps.by_ref() {
            if let Err(why) = write(&mut connection, step, jobs, &retention, &mut status).await {
                steps.for_each(|(_, jobs)| jobs.refuse(&why));
                break;
            }
        }
    }
}

/// Runs one transaction and responds to its requests.
async fn write(
    connection: &mut ManagedConnection,
    step: Step,
    jobs: Batch,
    retention: &Retention,
    status: &mut Status,
) -> Result<(), String> {
    let client = match connection.ready().await {
        Ok(client) => client,
        Err(why) => {
            status.set_unavailable(&why);
            jobs.refuse(&why);
            return Err(why);
        }
    };
    let timer = status.metrics.commit_seconds.start_timer();
    let work = batch::apply(client, step, &jobs, &status.guard, retention.now());
    match within(STATEMENT_TIMEOUT, client, work).await {
        Ok((writes, outcomes)) => {
            timer.observe_duration();
            status.guard.note(writes);
            status.note_commit(&jobs);
            jobs.respond(outcomes);
            Ok(())
        }
        Err(why) => {
            timer.stop_and_discard();
            status.set_unavailable(&why);
            connection.reconnect();
            jobs.refuse(&why);
            Err(why)
        }
    }
}

/// Checks that the server responds and still has the ledger; does nothing while there is no connection.
async fn ping(connection: &mut ManagedConnection, status: &mut Status) {
    let Some(client) = connection.client() else { return };
    match within(PING_TIMEOUT, client, batch::check(&status.guard, client, false)).await {
        Ok(writes) => status.guard.note(writes),
        Err(why) => {
            connection.reconnect();
            status.set_unavailable(&why);
        }
    }
}

async fn prune(connection: &mut ManagedConnection, retention: &mut Retention) {
    let Some(client) = connection.client() else { return };
    let pass = async {
        batch::lock_retention(client).await?;
        retention.pass(client).await
    };
    let deleted = within(STATEMENT_TIMEOUT, client, pass).await;
    retention.note(deleted.inspect_err(|_| connection.reconnect()));
}
