//! Player reports (CMCD version 2), sent as `web/src/qoe/reporter.ts` sends them: at the start of playback, every
//! 30 s, and at the end. They exist to load the server; stalls and latency are in the load generator's own report.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{Viewer, now};
use crate::http::{Client, Request};

const INTERVAL: Duration = Duration::from_secs(30);
/// Nominal time from a viewer's arrival to the start of playback.
const STARTUP: Duration = Duration::from_secs(1);
const PREFLIGHT: Request<'_> = Request {
    method: "OPTIONS",
    headers: &[
        ("access-control-request-method", "POST"),
        ("access-control-request-headers", "content-type"),
    ],
    body: "",
};

/// The reports of one visit.
pub(super) struct Reporter<'a> {
    viewer: &'a Viewer,
    client: Client,
    path: String,
    session: u64,
    records: u32,
    reported_at: Option<Instant>,
}

impl<'a> Reporter<'a> {
    pub(super) fn new(viewer: &'a Viewer, path: &str) -> Self {
        let (client, path) = (viewer.client(), viewer.visits.authorize(path));
        Self { viewer, client, path, session: rand::random(), records: 0, reported_at: None }
    }

    /// Reports until it is dropped.
    pub(super) async fn run(&mut self) {
        sleep(STARTUP).await;
        if self.viewer.is_browser() {
            self.send(PREFLIGHT).await;
        }
        self.report(&format!("e=ps,msd={},sta=p", STARTUP.as_millis())).await;
        loop {
            sleep(INTERVAL).await;
            self.report("e=t,sta=p").await;
        }
    }

    /// Reports the end of a playback that has started.
    pub(super) async fn quit(mut self) {
        if self.records > 0 {
            // The end of the visit may have interrupted a request on the old connection.
            self.client = self.viewer.client();
            self.report("e=ps,sta=q").await;
        }
    }

    async fn report(&mut self, event: &str) {
        let played = self.reported_at.replace(Instant::now()).map(|at| at.elapsed());
        let body = format!(
            r#"{event},org.tidewater-played="{}",org.tidewater-protocol="{}",sid="{:x}",sn={},ts={},v=2"#,
            played.unwrap_or_default().as_millis(),
            self.viewer.tally.protocol.name(),
            self.session,
            self.records,
            now() / 1000,
        );
        self.records += 1;
        let headers = &[("content-type", "application/cmcd")];
        self.send(Request { method: "POST", headers, body: &body }).await;
    }

    async fn send(&mut self, request: Request<'_>) {
        if let Err(error) = self.client.submit(&self.path, request).await {
            self.viewer.tally.error(&format!("player report: {error}"));
        }
    }
}
