//! The ffmpeg process of a job: its command line, its CPU time, and the reason of its end.

use std::process::Stdio;
use std::time::Duration;

use tokio::io::AsyncReadExt as _;
use tokio::process::{Child, Command};
use wire::transcode::{AudioJob, Job, Scan};

use crate::{Error, sandbox};

/// Error output that is kept; earlier bytes are dropped.
const MAX_MESSAGE_BYTES: usize = 180;

const GENERAL: &str =
    "-hide_banner -nostdin -loglevel error -protocol_whitelist pipe -filter_threads 1";

/// No probing, which would wait for seconds of input; each further thread of the decoder delays by a frame.
const INPUT: &str = "-copyts -probesize 32 -analyzeduration 0 -fpsprobesize 0 -threads 2";

/// One picture for each of the source, at once and with its time; key frames where the source has them.
const OUTPUT: &str = "-fps_mode passthrough -enc_time_base 1:90000 -pix_fmt yuv420p -c:v libx264 -threads 2 \
    -tune zerolatency -crf 23 -force_key_frames source -forced-idr 1";

/// Only pictures that the decoder marks as interlaced, at the source's frame rate.
const DEINTERLACE: &str = "bwdif=mode=send_frame:deint=interlaced,";

/// One format for all sources, so that the stream's configuration outlasts a process.
const AUDIO_OUTPUT: &str = "-ar 48000 -ac 2 -c:a aac -aac_coder fast";

/// Frames of 20 ms without the look-ahead of the speech modes. Equal sizes let an edge send several in one call.
const OPUS_OUTPUT: &str = "-ar 48000 -ac 2 -c:a libopus -application lowdelay -frame_duration 20 -compression_level 5 -vbr off";

const FLV: &str = "-flush_packets 1 -f flv -flvflags no_duration_filesize pipe:1";

/// A page for each packet.
const OGG: &str = "-flush_packets 1 -f ogg -page_duration 1 pipe:1";

/// Settings of the processes on a transcoder.
#[derive(Debug, Clone)]
pub struct Ffmpeg {
    /// Name or path of the program.
    pub program: String,
    /// Preset of x264.
    pub preset: String,
    /// Memory of one process; one that needs more fails.
    pub memory_bytes: u64,
    /// Whether it may open the files of the node's user.
    pub allows_files: bool,
}

impl Ffmpeg {
    /// Encodes one picture as a job would.
    ///
    /// # Errors
    /// If the program is missing, too old or without x264, or does not take the settings.
    pub async fn check(&self) -> Result<(), Error> {
        succeeds(self.video_command("-f lavfi -i color=size=64x64:duration=0.04", "")).await
    }

    /// Encodes a moment of Opus as a job would. Every ffmpeg has the AAC encoder.
    pub(crate) async fn check_audio(&self) -> Result<(), Error> {
        let options = format!("-f lavfi -i anullsrc=duration=0.04 {OPUS_OUTPUT}");
        succeeds(self.command(options.split_whitespace(), OGG, false)).await
    }

    /// Starts the process of a job, with all three pipes. It is killed when dropped.
    pub(crate) fn spawn(&self, job: &Job, preroll_frames: u32, scan: Scan) -> Result<Child, Error> {
        let Job { width, height, kbps, frame_rate_milli, .. } = job;
        let deinterlace = if scan.is_interlaced { DEINTERLACE } else { "" };
        let options = format!(
            "-vf {deinterlace}trim=start_frame={preroll_frames},scale={width}:{height} -maxrate {kbps}k -bufsize {}k \
             -x264-params keyint=infinite:scenecut=0:repeat-headers=1:fps={frame_rate_milli}/1000",
            kbps / 2
        );
        Ok(self.video_command(&format!("{INPUT} -f mp4 -i pipe:0"), &options).spawn()?)
    }

    /// As [`Self::spawn`], for audio.
    pub(crate) fn spawn_audio(&self, job: &AudioJob, is_opus: bool) -> Result<Child, Error> {
        let (output, muxer) = if is_opus { (OPUS_OUTPUT, OGG) } else { (AUDIO_OUTPUT, FLV) };
        // MP2 travels as MP3, whose decoder reads it. A parser would change the codec, and FLV then starts a new stream.
        let format = if job.is_flv && !is_opus {
            "flv -fflags +noparse+nofillin"
        } else if job.is_flv {
            "flv"
        } else {
            "mp4"
        };
        let kbps = job.kbps;
        let options = format!("{INPUT} -f {format} -i pipe:0 {output} -b:a {kbps}k");
        Ok(self.command(options.split_whitespace(), muxer, false).spawn()?)
    }

    fn video_command(&self, input: &str, options: &str) -> Command {
        let options = [input, OUTPUT, options].into_iter().flat_map(str::split_whitespace);
        self.command(options.chain(["-preset", &self.preset]), FLV, true)
    }

    fn command<'a>(
        &self,
        options: impl Iterator<Item = &'a str>,
        muxer: &str,
        is_video: bool,
    ) -> Command {
        let mut command =
            sandbox::command(&self.program, self.memory_bytes, self.allows_files, is_video);
        command.args(GENERAL.split_whitespace()).args(options).args(muxer.split_whitespace());
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command.kill_on_drop(true);
        command
    }
}

async fn succeeds(mut command: Command) -> Result<(), Error> {
    match ended(&mut command.stdout(Stdio::null()).spawn()?).await {
        Error::Exit { status, .. } if status.success() => Ok(()),
        error => Err(error),
    }
}

/// Waits for the end of a process, reading its error output meanwhile.
pub(crate) async fn ended(child: &mut Child) -> Error {
    let (mut kept, mut buffer) = (Vec::new(), [0; 1024]);
    while let Some(errors) = &mut child.stderr
        && let Ok(count @ 1..) = errors.read(&mut buffer).await
    {
        kept.extend_from_slice(&buffer[..count]);
        kept.drain(..kept.len().saturating_sub(MAX_MESSAGE_BYTES));
    }
    let message = String::from_utf8_lossy(&kept).trim().replace(char::is_control, " ");
    let message = if message.is_empty() { "no message".to_owned() } else { message };
    child.wait().await.map_or_else(Error::Start, |status| Error::Exit { status, message })
}

/// CPU time of a running process: `utime` and `stime` of proc_pid_stat(5).
pub(crate) fn cpu_time(pid: u32) -> Option<Duration> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    let ticks = times.map(|ticks| ticks.parse::<u64>().ok()).sum::<Option<u64>>()?;
    Some(Duration::from_millis(ticks * 1000 / rustix::param::clock_ticks_per_second()))
}
