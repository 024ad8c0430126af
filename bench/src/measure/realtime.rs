//! The cost of a WHEP or SRT viewer, an SRT publisher and a pull source, compared with MediaMTX.
//!
//! ffmpeg pushes one encoded clip in a loop. MediaMTX has one process, so our origin and edge count together.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rtc::Kind;
use rtc::client::Player;
use tokio::runtime::Builder;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::sleep;

use super::cases::Promise::{AtLeast, AtMost};
use super::cases::{Load, figure};
use super::child::{Folder, Process, fresh_address, get};
use super::mediamtx::MediaMtx;
use super::servers::{Cluster, command};
use super::{Case, MeasureArgs, Measured};
use crate::process::usage;
use crate::scenario::Options;

const VIEWERS: u32 = 150;
const WARM_UP: Duration = Duration::from_secs(4);
/// Share of the bit rate below which a run is doubtful.
const MIN_DELIVERED: f64 = 0.93;

/// A server under measurement.
struct Server {
    /// The address for publishers, and that for SRT players.
    srt: SocketAddr,
    srt_play: SocketAddr,
    http: SocketAddr,
    whep_path: &'static str,
    /// MediaMTX converts no audio, so it gets Opus.
    audio_codec: &'static str,
    pids: Vec<u32>,
    /// Bytes that it has received from publishers.
    received: Box<dyn Fn() -> f64>,
}

/// CPU cores, resident bytes, and the share of the load's bit rate that arrived.
struct Cost {
    cores: f64,
    rss: f64,
    delivered: f64,
}

pub(super) fn measure(
    case: &Case,
    load: Load,
    preset: &Options,
    args: &MeasureArgs,
) -> Result<Measured> {
    let count = match load {
        Load::Whep => args.viewers.unwrap_or(VIEWERS),
        _ => preset.publishers.unwrap_or(1),
    };
    let (source_ip, mut sources) = (fresh_address(), Vec::new());
    let _source = match load {
        Load::Pull(url) => {
            let Some(source) = MediaMtx::source(&args.installed, args.core.into(), source_ip)?
            else {
                return Ok((Vec::new(), vec!["MediaMTX is needed as the source".to_owned()]));
            };
            sources = vec![url.replace("HOST", &source_ip.to_string()); count as usize];
            let publishers = publish((source_ip, 8890).into(), 1, "aac", preset, args)?;
            // A playlist needs its first segments.
            std::thread::park_timeout(2 * WARM_UP);
            Some((publishers, source))
        }
        _ => None,
    };
    let ours = cost(&tidewater(case, &sources, args)?, load, count, preset, args)?;
    let ip = fresh_address();
    let theirs = MediaMtx::realtime(&args.installed, args.server_core, ip, &sources)?
        .map(|peer| cost(&mediamtx(&peer, ip, load), load, count, preset, args))
        .transpose()?;

    let count = f64::from(count);
    let (mut figures, mut problems) = (Vec::new(), Vec::new());
    for (name, cost) in
        [("edge and origin", &ours)].into_iter().chain(theirs.iter().map(|it| ("MediaMTX", it)))
    {
        let unit = if matches!(load, Load::Whep | Load::SrtPlayers) {
            "viewers per core, extrapolated"
        } else {
            "streams per core, extrapolated"
        };
        figures.push(figure(name, count / cost.cores, unit, None));
        figures.push(figure(format!("{name}, memory"), cost.rss / f64::from(1 << 20), "MiB", None));
        if cost.delivered < MIN_DELIVERED {
            problems.push(format!("{name}: {:.0} % delivered", cost.delivered * 100.0));
        }
    }
    if let Some(theirs) = theirs {
        let (target, memory) =
            if load == Load::Whep { (2.5, Some(AtMost(1.0))) } else { (1.0, None) };
        figures.push(figure(
            "edge and origin ÷ MediaMTX",
            theirs.cores / ours.cores,
            "",
            Some(AtLeast(target)),
        ));
        figures.push(figure("memory ÷ MediaMTX", ours.rss / theirs.rss, "", memory));
    }
    Ok((figures, problems))
}

fn tidewater(case: &Case, sources: &[String], args: &MeasureArgs) -> Result<Server> {
    let settings = [case.settings, &["srt.listen=NODE_IP:9000"]].concat();
    let cluster = Cluster::start(&args.server, args.server_core, &settings, case.scheme)?;
    for (index, url) in sources.iter().enumerate() {
        cluster
            .command(&args.server, &["room", "pull", &format!("live/s{index}"), url, "--always"])?;
    }
    let counter = match sources {
        [] => "tidewater_origin_received_bytes_total",
        _ => "tidewater_pull_received_bytes_total",
    };
    Ok(Server {
        srt: (cluster.home_ip(), 9000).into(),
        srt_play: (cluster.edge_address().ip(), 9000).into(),
        http: cluster.edge_address(),
        whep_path: "/whep/live/s0",
        audio_codec: "aac",
        pids: cluster.pids(),
        received: Box::new(move || cluster.home_metric(counter).unwrap_or(0.0)),
    })
}

fn mediamtx(peer: &MediaMtx, ip: Ipv4Addr, load: Load) -> Server {
    let received = move || {
        let metrics = String::from_utf8(get((ip, 9998).into(), "/metrics").unwrap_or_default());
        let metrics = metrics.unwrap_or_default();
        let lines = metrics.lines().filter(|line| line.starts_with("paths_bytes_received{"));
        lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
    };
    Server {
        srt: (ip, 8890).into(),
        srt_play: (ip, 8890).into(),
        http: (ip, 8889).into(),
        whep_path: "/live/s0/whep",
        audio_codec: if load == Load::Whep { "libopus" } else { "aac" },
        pids: peer.options().pid,
        received: Box::new(received),
    }
}

fn cost(
    server: &Server,
    load: Load,
    count: u32,
    preset: &Options,
    args: &MeasureArgs,
) -> Result<Cost> {
    let kbits = preset.bitrate.context("the preset needs a bit rate")?;
    let (streams, players) = match load {
        Load::Srt => (count, 0),
        Load::Pull(_) => (0, 0),
        Load::Whep | Load::SrtPlayers => (1, count),
    };
    let _publishers = publish(server.srt, streams, server.audio_codec, preset, args)?;
    Builder::new_current_thread().enable_all().build()?.block_on(async {
        let (watched, mut viewers) = (Arc::new(AtomicU64::new(0)), JoinSet::new());
        sleep(WARM_UP).await;
        for _ in 0..players {
            let bytes = Arc::clone(&watched);
            match load {
                Load::Whep => {
                    viewers.spawn(watch(join(server.http, server.whep_path).await?, bytes))
                }
                _ => viewers.spawn(watch_srt(server.srt_play, bytes)),
            };
            sleep(Duration::from_millis(20)).await;
        }
        sleep(WARM_UP).await;
        let sample = || {
            let used = server.pids.iter().map(|pid| usage(*pid)).collect::<Result<Vec<_>>>()?;
            let bytes =
                if players > 0 { watched.load(Relaxed) as f64 } else { (server.received)() };
            let cpu: Duration = used.iter().map(|it| it.cpu).sum();
            anyhow::Ok((Instant::now(), cpu, bytes, used.iter().map(|it| it.rss).sum::<u64>()))
        };
        let before = sample()?;
        sleep(Duration::from_secs_f64(preset.secs.context("the preset needs a duration")?)).await;
        let after = sample()?;
        let seconds = (after.0 - before.0).as_secs_f64();
        Ok(Cost {
            cores: after.1.saturating_sub(before.1).as_secs_f64() / seconds,
            rss: after.3 as f64,
            delivered: (after.2 - before.2) / (kbits as f64 * 125.0 * seconds * f64::from(count)),
        })
    })
}

/// Publishes `live/s0` and further rooms over SRT, until the result is dropped.
fn publish(
    to: SocketAddr,
    count: u32,
    audio_codec: &str,
    preset: &Options,
    args: &MeasureArgs,
) -> Result<(Vec<Process>, Folder)> {
    let folder = Folder::new()?;
    let clip =
        encode(&folder, preset.bitrate.context("the preset needs a bit rate")?, audio_codec)?;
    let push = |index| {
        let url = format!("srt://{to}?streamid=publish:live/s{index}&latency=400000&pkt_size=1316");
        let input = ["-v", "error", "-re", "-stream_loop", "-1", "-i", &clip];
        let arguments = [&input[..], &["-c", "copy", "-f", "mpegts", &url]].concat();
        Process::start(
            Path::new("ffmpeg"),
            &arguments,
            args.core.into(),
            Stdio::null(),
            Stdio::inherit(),
        )
    };
    Ok(((0..count).map(push).collect::<Result<_>>()?, folder))
}

/// Ten seconds of H.264 without B-frames at a constant bit rate, and a tone.
fn encode(folder: &Folder, kbits: u64, audio_codec: &str) -> Result<String> {
    let clip = folder.path("clip.mp4");
    let options = format!(
        "-v error -f lavfi -i testsrc2=size=1280x720:rate=30 -f lavfi -i sine=sample_rate=48000 -t 10 -pix_fmt yuv420p \
         -c:v libx264 -preset ultrafast -g 60 -b:v {kbits}k -maxrate {kbits}k -bufsize {kbits}k -c:a {audio_codec} -b:a 64k"
    );
    let arguments = Vec::from_iter(options.split_whitespace().chain([&*clip]));
    command(Path::new("ffmpeg"), &arguments).map(|()| clip.clone())
}

async fn join(server: SocketAddr, path: &'static str) -> Result<Player> {
    let (offered, offer) = Player::offer(&[Kind::Video, Kind::Audio]);
    let post = move || {
        let mut socket = TcpStream::connect(server)?;
        socket.set_read_timeout(Some(Duration::from_secs(15)))?;
        // HTTP/1.0, so that the response has no chunks.
        let head =
            format!("POST {path} HTTP/1.0\r\nHost: {server}\r\nContent-Type: application/sdp");
        socket.write_all(
            format!("{head}\r\nContent-Length: {}\r\n\r\n{offer}", offer.len()).as_bytes(),
        )?;
        let mut response = String::new();
        socket.read_to_string(&mut response).map(|_| response)
    };
    let response = spawn_blocking(post).await??;
    let (head, answer) = response.split_once("\r\n\r\n").context("no HTTP")?;
    ensure!(head.split(' ').nth(1) == Some("201"), "{response}");
    Ok(offered.accept(answer).await?)
}

async fn watch(mut player: Player, bytes: Arc<AtomicU64>) {
    while let Ok(packet) = player.next().await {
        bytes.fetch_add(packet.payload.len() as u64, Relaxed);
    }
}

/// A player that fails shows in the share that was delivered.
async fn watch_srt(server: SocketAddr, bytes: Arc<AtomicU64>) {
    let options = srt::Options { stream_id: "read:live/s0".to_owned(), ..srt::Options::default() };
    let Ok(socket) = srt::Socket::connect(server, options).await else { return };
    while let Ok(received) = socket.recv().await {
        bytes.fetch_add(received.len() as u64, Relaxed);
    }
}
