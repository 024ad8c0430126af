//! Transactions with limits that the server enforces, so that a frozen node cannot block the others.
//!
//! A client's timeout does not end its work at the server, and a frozen client has no timeouts at all. The limits are
//! set with `SET LOCAL`, which also works through a pooler in transaction mode.

use futures_util::future::try_join;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use super::queries::Failure;
use super::statement;

/// A lock is awaited for longer than its holder may be idle, and a statement ends before its client gives up
/// ([`super::STATEMENT_TIMEOUT`]).
const BEGIN: &str = "BEGIN; SET LOCAL idle_in_transaction_session_timeout = '3s';
SET LOCAL lock_timeout = '4s'; SET LOCAL statement_timeout = '7s'";

/// No timeout of PostgreSQL before 17 covers a client that stops in the middle of a statement or of its response, and
/// older releases set none. Such a session is recognised by its advisory locks, whose upper half is `tide`.
const EVICT: &str = "
SELECT pg_terminate_backend(pid) FROM pg_stat_activity
WHERE usename = session_user AND datname = current_database() AND wait_event_type = 'Client'
  AND state_change < clock_timestamp() - interval '3s'
  AND pid IN (SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND classid = 1953064037 AND granted)";

/// Runs `work` in a transaction. Its first statements travel with `BEGIN`. If the future is dropped, the connection
/// must be dropped too.
pub(super) async fn run<T>(
    client: &Client,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let begin = async { Ok(client.batch_execute(BEGIN).await?) };
    match try_join(begin, work).await {
        Ok(((), result)) => {
            client.batch_execute("COMMIT").await?;
            Ok(result)
        }
        Err(failure) => {
            roll_back(client, &failure).await;
            Err(failure)
        }
    }
}

/// Ends a failed transaction, and the stalled sessions that may have blocked it.
pub(super) async fn roll_back(client: &Client, failure: &Failure) {
    if client.batch_execute("ROLLBACK").await.is_err()
        || failure.code() != Some(&SqlState::LOCK_NOT_AVAILABLE)
    {
        return;
    }
    match statement::rows(client, EVICT, &[]).await.map_err(Failure::from) {
        Ok(ended) if ended.is_empty() => {}
        Ok(ended) => tracing::warn!(
            sessions = ended.len(),
            "ended stalled PostgreSQL sessions of other nodes"
        ),
        Err(error) => {
            tracing::warn!(%error, "cannot end stalled PostgreSQL sessions of other nodes");
        }
    }
}
