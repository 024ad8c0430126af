//! One connection to an SRT target, which is sent MPEG-TS.

use std::time::Duration;

use media::feed::{Start, Timed};
use media::track::TrackId;
use media::ts::Muxer;
use srt::Socket;
use tokio::time::{Instant, timeout};

use super::reader::Reader;
use super::target::{Failure, LOOK_EVERY, Task};

/// Interval of the program's tables. Broadcast equipment raises an alarm after 500 ms (ETSI TR 101 290, 5.2.1).
const TABLE_INTERVAL: Duration = Duration::from_millis(100);
/// A listener that closes within this time has probably refused the stream ID.
const ADMISSION_TIME: Duration = Duration::from_secs(3);

/// Ends without an error when the stream is over or the target removed.
pub(super) async fn serve(task: &Task, url: srt::Url) -> Result<(), Failure> {
    let call = |address| {
        let options = url.options.clone();
        async move { Socket::connect(address, options).await.map_err(Failure::Srt) }
    };
    let connecting = task.forwarder.outbound.connect_with(&url.host, url.port, call);
    let Some(socket) = task.connect(connecting).await? else { return Ok(()) };
    let (_live, connected) = (task.go_live(), Instant::now());
    let sent = tokio::select! {
        biased;
        () = task.removed.cancelled() => Ok(()),
        sent = send(task, &socket) => sent,
        error = socket.closed() => Err(error.into()),
    };
    sent.map_err(|failure| match failure {
        Failure::Srt(srt::Error::Closed) if connected.elapsed() < ADMISSION_TIME => {
            Failure::ClosedEarly
        }
        failure => failure,
    })
}

async fn send(task: &Task, socket: &Socket) -> Result<(), Failure> {
    // SRT has no congestion control, so the burst of a cached GOP would overflow the link.
    let (mut reader, mut muxer) = (Reader::new(Start::NextKey), Muxer::default());
    let (mut activity, mut tables_due) = (task.feed.activity(), Instant::now());
    while let Some(frames) = reader.read(task) {
        for Timed { frame, config, .. } in &frames {
            let now = Instant::now();
            let has_tables = now >= tables_due || (frame.key && frame.track == TrackId::Video);
            if has_tables {
                tables_due = now + TABLE_INTERVAL;
            }
            let bytes = muxer.frame(config, frame, has_tables)?;
            task.count_sent(bytes.len());
            socket.send(bytes).await?;
        }
        if frames.is_empty() {
            let _ = timeout(LOOK_EVERY, activity.changed()).await;
        }
    }
    socket.flush().await;
    Ok(())
}
