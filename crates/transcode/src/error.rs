//! Errors of transcoding.

/// Reasons why a job ends, or a transcoder cannot start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The stream between home and transcoder failed.
    #[error(transparent)]
    Wire(#[from] wire::Error),
    /// The transcoder refused or ended the job, in these words.
    #[error("{0}")]
    Transcoder(String),
    /// The transcoder has no free slot.
    #[error("job limit reached (transcode.jobs)")]
    Full,
    /// The transcoder is of a release without the job.
    #[error("its release does not convert audio")]
    Outdated,
    /// Frames do not come back in time.
    #[error("ffmpeg is stalled or slower than real time; add transcoders or use a faster preset")]
    Behind,
    /// The input cannot be written, or the output read.
    #[error(transparent)]
    Media(#[from] media::Error),
    /// The process cannot be started.
    #[error("cannot run ffmpeg: {0}")]
    Start(#[from] std::io::Error),
    /// The process has ended.
    #[error("ffmpeg ended ({status}): {message}")]
    Exit {
        /// Its exit status.
        status: std::process::ExitStatus,
        /// The end of its error output.
        message: String,
    },
}
