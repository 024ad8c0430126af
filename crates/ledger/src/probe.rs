//! Check that an open ledger takes writes. Reads succeed on a full disk, and on a read-only database.

use std::time::Duration;

use tokio::time::sleep;
use wire::events::{Detail, LogRequest, Name, Refusal, Request, Response};

use crate::Keeper;

/// Subject of the fault.
pub const NAME: &str = "ledger_writes";

/// Interval of probes while writes succeed, and of checks for failures.
const PROBE_EVERY: u32 = 15;
const TICK: Duration = Duration::from_secs(1);
/// Successful probes in a row that end a fault: on a full disk, a small write may still fit.
const RECOVERED_AFTER: u32 = 3;

/// Reports a fault while writes fail. Never returns.
pub(crate) async fn run(keeper: &Keeper) {
    let (parts, is_open) = (&keeper.parts, keeper.is_open());
    let (mut failures, mut until_recovered) = (parts.store.failed_writes(), 0_u32);
    for tick in (0..PROBE_EVERY).cycle() {
        sleep(TICK).await;
        if *is_open.borrow() != Some(true) {
            // The keeper reports why the store is closed.
            parts.cluster.report_fault(NAME, None);
            continue;
        }
        if tick > 0 && until_recovered == 0 && parts.store.failed_writes() == failures {
            continue;
        }
        let written = write(keeper).await;
        failures = parts.store.failed_writes();
        match written {
            Ok(()) => until_recovered = until_recovered.saturating_sub(1),
            Err(refusal) if *is_open.borrow() == Some(true) => {
                until_recovered = RECOVERED_AFTER;
                let fault = format!(
                    "the ledger takes no writes, so gifts and counters are refused ({refusal}); \
                     check its disk or its database"
                );
                parts.cluster.report_fault(NAME, Some(&fault));
            }
            Err(_) => {}
        }
        if until_recovered == 0 {
            parts.cluster.report_fault(NAME, None);
        }
    }
}

/// Changes one row, by the queue that gifts take. Nodes of a shared database have a row each.
async fn write(keeper: &Keeper) -> Result<(), Refusal> {
    let (store, node) = (&keeper.parts.store, keeper.node());
    let name = Name::clip(&format!("probe {node}"));
    let expected = match store.handle(node, Request::Log(LogRequest::Load(name.clone()))).await? {
        Response::State(state) => state,
        _ => Detail::default(),
    };
    let state = Detail::clip(&base::clock::unix_ms().to_string());
    store.handle(node, Request::Log(LogRequest::Save { name, expected, state })).await.map(drop)
}
