//! Streams as real encoders send them: 1080p H.264 at 30 frames a second with AAC, as FLV files that loop.
//!
//! ffmpeg encodes each once into `target/media`, so replaying it costs no encoder.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// Length of each file: a whole number of GOPs and of AAC frames.
pub const LENGTH_MS: u64 = 8_000;

/// The content of a stream and the settings of its encoder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Media {
    /// Time between key frames, which have about 300 kB. A divisor of 8.
    pub gop_s: u32,
    /// Consecutive B-frames.
    pub b_frames: u32,
    /// Whether nothing moves, so that the frames between key frames are nearly empty.
    pub is_still: bool,
    /// Whether the audio is digital silence.
    pub is_muted: bool,
}

impl Media {
    /// 6 Mbit/s with the defaults of OBS.
    pub const CAMERA: Self = Self { gop_s: 2, b_frames: 2, is_still: false, is_muted: false };
    /// The variants that have a name on the command line.
    pub const NAMED: [(&str, Self); 5] = [
        ("camera", Self::CAMERA),
        ("long-gop", Self { gop_s: 8, ..Self::CAMERA }),
        ("no-b-frames", Self { b_frames: 0, ..Self::CAMERA }),
        ("slide", Self { is_still: true, ..Self::CAMERA }),
        ("muted", Self { is_muted: true, ..Self::CAMERA }),
    ];

    /// The path of the file. Blocks while it is encoded.
    pub fn file(self) -> Result<PathBuf> {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/media");
        fs::create_dir_all(&folder).with_context(|| folder.display().to_string())?;
        let (options, mut digest) = (self.options(), DefaultHasher::new());
        options.hash(&mut digest);
        let path = folder.canonicalize()?.join(format!("{:016x}.flv", digest.finish()));
        // Tests in other processes may need the same file.
        let lock = File::create(path.with_extension("lock"))?;
        lock.lock()?;
        if !path.exists() {
            let part = path.with_extension("part");
            let output =
                Command::new("ffmpeg").args(options.split_whitespace()).arg(&part).output();
            let output = output.context("cannot run ffmpeg; run make setup")?;
            ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            fs::rename(part, &path)?;
        }
        Ok(path)
    }

    /// A fixed texture determines the size of key frames, and a window of changing noise that of the other frames.
    fn options(self) -> String {
        let Self { gop_s, b_frames, is_still, is_muted } = self;
        let (gop, volume) = (30 * gop_s, u8::from(!is_muted));
        // The AAC encoder adds one frame.
        let (repeats, samples) = (30 * LENGTH_MS / 1000 - 1, 48 * LENGTH_MS - 1024);
        let mut video =
            format!("smptehdbars=s=1920x1080:r=30,noise=c0s=11,trim=end_frame=1,loop={repeats}:1");
        if !is_still {
            video += "[still];testsrc2=s=640x360:r=30,noise=c0s=13:c0f=t[moving]";
            video += ";[still][moving]overlay=64:64:shortest=1";
        }
        format!(
            "-nostdin -v error -y -filter_complex {video}
             -filter_complex sine=r=48000,volume={volume},atrim=end_sample={samples}
             -c:v libx264 -preset superfast -threads 1 -qp 28 -g {gop} -sc_threshold 0 -bf {b_frames} -b_strategy 0
             -c:a aac -ac 2 -b:a 128k -f flv"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs ffmpeg"]
    fn files_have_real_sizes() -> Result<()> {
        let slide = Media { gop_s: 8, is_still: true, is_muted: true, ..Media::CAMERA };
        for (media, kbit) in [(Media::CAMERA, 5_400..6_600), (slide, 250..600)] {
            let options = "-v error -select_streams v -show_entries packet=size,flags -of csv=p=0";
            let output =
                Command::new("ffprobe").args(options.split(' ')).arg(media.file()?).output()?;
            let frames = String::from_utf8(output.stdout)?;
            let keys = frames.lines().filter_map(|frame| frame.split_once(",K")?.0.parse().ok());
            let keys: Vec<u32> = keys.collect();
            assert_eq!((frames.lines().count(), keys.len() as u32), (240, 8 / media.gop_s));
            assert!(keys.iter().all(|bytes| (250_000..350_000).contains(bytes)), "{keys:?}");
            let found = media.file()?.metadata()?.len() * 8 / LENGTH_MS;
            assert!(kbit.contains(&found), "{media:?}: {found} kbit/s");
        }
        Ok(())
    }
}
