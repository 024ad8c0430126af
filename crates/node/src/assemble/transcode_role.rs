//! The transcode role of a node: its settings out of the configuration.

use std::{sync::Arc, time::Duration};

use anyhow::Context as _;
use transcode::{Ffmpeg, Worker};

use super::Plan;
use crate::{
    config::{Config, Role},
    telemetry::NodeMetrics,
};

/// Time for ffmpeg to encode its test picture, from a cold disk.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);

/// The service of a transcoder, if the node is to be one. A node whose ffmpeg does not work does not start.
pub(super) async fn start(
    plan: &Plan,
    config: &Config,
    metrics: &NodeMetrics,
) -> anyhow::Result<Option<Arc<Worker>>> {
    if !plan.roles.contains(&Role::Transcode) {
        return Ok(None);
    }
    let settings = &config.transcode;
    let mut ffmpeg = ffmpeg(config);
    let unusable = || {
        format!(
            "transcode.ffmpeg: {:?} cannot encode; install ffmpeg 5.1 or later with x264, and check transcode.preset \
             and transcode.memory",
            settings.ffmpeg
        )
    };
    let check = async |ffmpeg: &Ffmpeg| {
        tokio::time::timeout(CHECK_TIMEOUT, ffmpeg.check()).await.with_context(unusable)
    };
    // Older kernels, and installations that need further files, keep working.
    if let Err(reason) = check(&ffmpeg).await? {
        ffmpeg.allows_files = true;
        check(&ffmpeg).await?.with_context(unusable)?;
        tracing::warn!(%reason, "ffmpeg can read the node's files; see docs/publish/transcoding.md");
    }
    Ok(Some(Arc::new(Worker::new(ffmpeg, jobs(config), &metrics.registry)?)))
}

/// The worker with which an origin converts the audio of WebRTC while the cluster has no transcoder.
pub(super) fn audio_worker(
    plan: &Plan,
    config: &Config,
    transcoder: Option<&Arc<Worker>>,
    metrics: &NodeMetrics,
) -> anyhow::Result<Option<Arc<Worker>>> {
    if transcoder.is_some() || !config.webrtc.convert_audio || !plan.roles.contains(&Role::Origin) {
        return Ok(None);
    }
    Ok(Some(Arc::new(Worker::audio_only(ffmpeg(config), jobs(config), &metrics.registry)?)))
}

fn ffmpeg(config: &Config) -> Ffmpeg {
    let settings = &config.transcode;
    Ffmpeg {
        program: settings.ffmpeg.clone(),
        preset: settings.preset.clone(),
        memory_bytes: *settings.memory as u64,
        allows_files: false,
    }
}

fn jobs(config: &Config) -> u32 {
    match *config.transcode.jobs {
        0 => std::thread::available_parallelism().map_or(0, |cpus| cpus.get() as u32).max(2),
        jobs => jobs,
    }
}
