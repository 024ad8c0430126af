//! The steps that video and audio jobs share on their stream to a transcoder: acceptance, input and output.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep_until};
use wire::transcode::{MAX_FRAME_BYTES, Reply};
use wire::{Receiver, Sender};

use crate::Error;

/// Time for a transcoder to accept a job, and to take more bytes of it.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);

/// Waits until the transcoder has accepted the job.
pub(crate) async fn accepted(receiver: &mut Receiver) -> Result<(), Error> {
    match receiver.read_response(MAX_FRAME_BYTES, TIMEOUT).await? {
        Reply::Failed(why) => Err(Error::Transcoder(why)),
        _ => Ok(()),
    }
}

/// Sends input for ffmpeg. A reset is no error here: its reason follows in the other direction.
pub(crate) async fn write_input(sender: &mut Sender, bytes: Bytes) -> Result<(), Error> {
    match sender.write_frame(bytes).await {
        Err(wire::Error::Reset { .. }) => Ok(()),
        written => Ok(written?),
    }
}

/// The next bytes of ffmpeg's output. Fails if none have arrived by `deadline`. Cancel-safe.
pub(crate) async fn read_output(
    receiver: &mut Receiver,
    deadline: Option<Instant>,
) -> Result<Bytes, Error> {
    tokio::select! {
        biased;
        reply = receiver.read_message(MAX_FRAME_BYTES) => match reply? {
            Some(Reply::Output(bytes)) => Ok(bytes),
            Some(Reply::Failed(why)) => Err(Error::Transcoder(why)),
            Some(Reply::Accepted) | None => Err(wire::Error::StreamClosed.into()),
        },
        () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => Err(Error::Behind),
    }
}
