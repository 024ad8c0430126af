//! `tidewater room …`

use std::{cmp::Reverse, time::Duration};

use clap::{Subcommand, ValueEnum};
use wire::{NodeId, RoomId};

use super::{
    Ask,
    client::Client,
    forward, playout, pull, records, switch,
    table::{or_dash, printable, table},
    transcode, visibility,
};
use crate::{
    admin::view::{self, NewHome, Placed, RoomState},
    config::Sources,
};

/// Lifetime of the push URLs of `room open`: a day.
const PUSH_TTL_S: u64 = 86_400;

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// List the active rooms
    List {
        /// Sort key; name sorts in ascending order, the others in descending order
        #[arg(long, value_enum, default_value_t = Order::Name)]
        sort: Order,
        #[command(flatten)]
        ask: Ask,
    },
    /// End a room's stream immediately
    Kick {
        /// Room name, as app/name
        #[arg(value_parser = RoomId::parse)]
        room: RoomId,
        #[command(flatten)]
        ask: Ask,
    },
    /// Print a room's publish, playback and chat URLs, with credentials for the publisher and a user
    Open {
        /// Room name, as app/name
        #[arg(value_parser = RoomId::parse)]
        room: RoomId,
        /// User to issue the credentials for; by default, a guest
        #[arg(long, value_name = "ID")]
        user: Option<String>,
        /// Display name of the user
        #[arg(long)]
        name: Option<String>,
        /// Assign the room to an origin immediately
        #[arg(long)]
        now: bool,
        #[command(flatten)]
        ask: Ask,
    },
    /// End a room's stream immediately and block publishing to it
    Forbid {
        /// Room name, as app/name
        #[arg(value_parser = RoomId::parse)]
        room: RoomId,
        /// Duration of the block, such as 90s, 10m or 24h; by default, indefinite
        #[arg(long = "for", value_name = "TIME", value_parser = super::token::lifetime)]
        time: Option<Duration>,
        /// Reason to report to the publisher
        #[arg(long, default_value = "")]
        reason: String,
        /// Also close the room's chat, gifts and history
        #[arg(long)]
        close_chat: bool,
        #[command(flatten)]
        ask: Ask,
    },
    /// Allow publishing to a room again, and reopen its chat
    Resume {
        /// Room name, as app/name
        #[arg(value_parser = RoomId::parse)]
        room: RoomId,
        #[command(flatten)]
        ask: Ask,
    },
    /// List the rooms in which publishing is blocked
    Forbidden {
        #[command(flatten)]
        ask: Ask,
    },
    /// Make a room or an app public or private, or list the visibility rules
    Visibility(visibility::Visibility),
    /// Restream a room to other servers over RTMP, RTMPS or SRT, or list its restream targets
    Forward(forward::Forward),
    /// Pull a room's stream over HTTP-FLV, HLS, RTMP, RTSP or SRT, or show its source
    Pull(pull::Pull),
    /// Play a recording or a clip as a live room, or show the playout
    Playout(playout::Playout),
    /// Switch a room to its main or its backup encoder
    Switch(switch::Switch),
    /// Enable or disable transcoding of a room, or show its renditions
    Transcode(transcode::Transcode),
    /// List the stored records of rooms (bans, keys, settings, restream targets, pull sources) and their size
    Records(records::Records),
    /// Move a room to another origin; its viewers stay connected
    Place {
        /// Room name, as app/name
        #[arg(value_parser = RoomId::parse)]
        room: RoomId,
        /// Destination origin; by default, the most suitable other origin
        #[arg(value_parser = NodeId::new)]
        node: Option<NodeId>,
        #[command(flatten)]
        ask: Ask,
    },
    /// Show the details of a room
    Show {
        /// Room name, as app/name
        #[arg(value_parser = RoomId::parse)]
        room: RoomId,
        #[command(flatten)]
        ask: Ask,
    },
    #[command(flatten)]
    Chat(super::chat::Command),
    #[command(flatten)]
    Moderation(super::moderation::Command),
}

/// Orders of `room list`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Order {
    Name,
    Viewers,
    Lag,
    Bitrate,
    Warnings,
}

impl Order {
    /// Rooms with equal or unknown values stay in order of their names.
    fn sort(self, rooms: &mut [view::Room]) {
        rooms.sort_by(|a, b| a.room.cmp(&b.room));
        match self {
            Self::Name => {}
            Self::Viewers => rooms.sort_by_key(|room| Reverse(room.viewers)),
            Self::Lag => rooms.sort_by_key(|room| Reverse(room.lag_ms)),
            Self::Bitrate => rooms.sort_by_key(|room| Reverse(bitrate_bps(room))),
            Self::Warnings => rooms.sort_by_key(|room| Reverse(room.warnings.len())),
        }
    }
}

pub(super) fn execute(command: Command, sources: Sources) -> anyhow::Result<()> {
    match command {
        Command::List { sort, ask } => list(sort, &ask, sources),
        Command::Kick { room, ask } => {
            let path = format!("/api/v1/rooms/{room}/kick");
            Client::new(&ask, sources)?.act(&path, &serde_json::json!({}))?;
            match ask.json {
                true => println!("{}", serde_json::json!({ "kicked": room })),
                false => println!("{room}: stream ended"),
            }
            Ok(())
        }
        Command::Open { room, user, name, now, ask } => {
            let push_ttl_s = Some(PUSH_TTL_S);
            let wanted = view::RoomWanted {
                user,
                name,
                push_ttl_s,
                open: now,
                ..view::RoomWanted::default()
            };
            let path = format!("/api/v1/rooms/{room}");
            let opened = Client::new(&ask, sources)?.put(&path, &wanted)?;
            show_opened(&opened, &ask)
        }
        Command::Forbid { room, time, reason, close_chat, ask } => {
            let seconds = time.map(|time| time.as_secs());
            let body = view::NewForbidden {
                seconds,
                until_unix_s: None,
                reason,
                close_chat: close_chat.then_some(true),
            };
            let path = format!("/api/v1/rooms/{room}/push/forbid");
            let forbidden: view::Forbidden = Client::new(&ask, sources)?.post(&path, &body)?;
            match ask.json {
                true => println!("{}", serde_json::to_string(&forbidden)?),
                false if forbidden.close_chat => println!("{room}: stream and chat are closed"),
                false => println!("{room}: stream ended, and publishing is forbidden"),
            }
            Ok(())
        }
        Command::Resume { room, ask } => {
            let path = format!("/api/v1/rooms/{room}/push/resume");
            Client::new(&ask, sources)?.act(&path, &serde_json::json!({}))?;
            match ask.json {
                true => println!("{}", serde_json::json!({ "resumed": room })),
                false => println!("{room}: publishing is allowed again"),
            }
            Ok(())
        }
        Command::Forbidden { ask } => forbidden(&ask, sources),
        Command::Visibility(command) => visibility::execute(command, sources),
        Command::Transcode(command) => transcode::execute(command, sources),
        Command::Records(command) => records::execute(command, sources),
        Command::Switch(command) => switch::execute(command, sources),
        Command::Playout(command) => playout::execute(command, sources),
        Command::Pull(command) => pull::execute(command, sources),
        Command::Forward(command) => forward::execute(command, sources),
        Command::Place { room, node, ask } => place(&room, node.as_ref(), &ask, sources),
        Command::Chat(command) => super::chat::execute(command, sources),
        Command::Moderation(command) => super::moderation::execute(command, sources),
        Command::Show { room, ask } => show(&room, &ask, sources),
    }
}

fn place(room: &RoomId, node: Option<&NodeId>, ask: &Ask, sources: Sources) -> anyhow::Result<()> {
    let body = NewHome { to: node.map(ToString::to_string) };
    let path = format!("/api/v1/rooms/{room}/place");
    let placed: Placed = Client::new(ask, sources)?.post(&path, &body)?;
    match ask.json {
        true => println!("{}", serde_json::to_string(&placed)?),
        false => println!("{room}: its home is {}, epoch {}", placed.home, placed.epoch),
    }
    Ok(())
}

fn show_opened(opened: &view::RoomOpened, ask: &Ask) -> anyhow::Result<()> {
    if ask.json {
        println!("{}", serde_json::to_string(opened)?);
        return Ok(());
    }
    let line = |name: &str, value: Option<&String>| {
        if let Some(value) = value {
            println!("{name:<14}  {value}");
        }
    };
    line("push to", opened.push_url.as_ref());
    line("push to (tx)", opened.push_url_tx.as_ref());
    line("OBS server", opened.obs.as_ref().map(|obs| &obs.server));
    line("OBS stream key", opened.obs.as_ref().map(|obs| &obs.key));
    line("SRT", opened.srt_url.as_ref());
    line("WHIP", opened.whip_url.as_ref());
    line("studio", opened.studio_url.as_ref());
    line("HLS", opened.play.as_ref().map(|play| &play.hls));
    line("FLV", opened.play.as_ref().map(|play| &play.flv));
    line("FLV, WebSocket", opened.play.as_ref().map(|play| &play.wsflv));
    line("WHEP", opened.play.as_ref().and_then(|play| play.whep.as_ref()));
    line("talk at", Some(&opened.ws));
    line("token", opened.token.as_ref());
    opened.advice.iter().for_each(|advice| line("note", Some(advice)));
    Ok(())
}

fn forbidden(ask: &Ask, sources: Sources) -> anyhow::Result<()> {
    let client = Client::new(ask, sources)?;
    let mut all = Vec::new();
    let mut path = "/api/v1/forbidden".to_owned();
    loop {
        let page: view::AllForbidden = client.get(&path)?;
        all.extend(page.forbidden);
        match page.next {
            Some(after) => path = format!("/api/v1/forbidden?after={after}"),
            None => break,
        }
    }
    if ask.json {
        println!("{}", serde_json::to_string(&all)?);
        return Ok(());
    }
    let now_s = crate::timestamp::now_ms() / 1000;
    let left = |until: u64| format!("{} s", until.saturating_sub(now_s));
    let rows: Vec<_> = all
        .into_iter()
        .map(|one| [one.room, one.until_unix_s.map_or("for good".to_owned(), left), one.reason])
        .collect();
    print!("{}", table(["ROOM", "FOR", "REASON"], &rows));
    Ok(())
}

/// Every active room.
pub(super) fn all(client: &Client) -> anyhow::Result<Vec<view::Room>> {
    let mut rooms = Vec::new();
    let mut path = "/api/v1/rooms".to_owned();
    loop {
        let page: view::Rooms = client.get(&path)?;
        rooms.extend(page.rooms);
        match page.next {
            Some(after) => path = format!("/api/v1/rooms?after={after}"),
            None => return Ok(rooms),
        }
    }
}

fn list(order: Order, ask: &Ask, sources: Sources) -> anyhow::Result<()> {
    let mut rooms = all(&Client::new(ask, sources)?)?;
    order.sort(&mut rooms);
    if ask.json {
        println!("{}", serde_json::to_string(&rooms)?);
        return Ok(());
    }
    let rows: Vec<_> = rooms
        .iter()
        .map(|room| {
            [
                room.room.clone(),
                or_dash(room.state.map(state)),
                room.home.clone(),
                or_dash(room.ingest.as_ref()),
                or_dash(room.viewers),
                room.epoch.to_string(),
                lag(room),
                kbps(bitrate_bps(room)),
                room.warnings.len().to_string(),
            ]
        })
        .collect();
    let head =
        ["ROOM", "STATE", "HOME", "INGEST", "VIEWERS", "EPOCH", "LAG", "BIT RATE", "WARNINGS"];
    print!("{}", table(head, &rows));
    Ok(())
}

fn show(room: &RoomId, ask: &Ask, sources: Sources) -> anyhow::Result<()> {
    let room: view::Room = Client::new(ask, sources)?.get(&format!("/api/v1/rooms/{room}"))?;
    if ask.json {
        println!("{}", serde_json::to_string(&room)?);
        return Ok(());
    }
    println!("room     {}", room.room);
    println!("state    {}", or_dash(room.state.map(state)));
    println!("health   {}", or_dash(room.health.map(wire::health::Health::name)));
    println!("home     {}", room.home);
    println!("ingest   {}", or_dash(room.ingest.as_ref()));
    println!("viewers  {}", or_dash(room.viewers));
    println!("edges    {}", or_dash(room.subscribers));
    println!("epoch    {}", room.epoch);
    println!("lag      {}", lag(&room));
    if let Some(stream) = &room.stream {
        show_stream(stream);
    }
    if let Some(view::Uplink { rtt_ms, loss_permille, unrecovered, .. }) = room.uplink {
        let (rtt, loss) =
            (or_dash(rtt_ms.map(|ms| format!("{ms} ms"))), f64::from(loss_permille) / 10.0);
        println!("uplink   round trip {rtt}, loss {loss} %, {unrecovered} unrecovered");
    }
    room.encoders.iter().for_each(switch::show);
    let publisher = [
        ("source", room.source),
        ("encoder", room.encoder),
        ("key", room.key_id),
        ("user", room.user),
    ];
    for (name, value) in publisher {
        if let Some(value) = value {
            println!("{name:<7}  {}", printable(&value));
        }
    }
    // A node of an older build has its one warning in the advice alone.
    let advice = room.advice.iter().filter(|_| room.warnings.is_empty());
    for view::Warning { code, text, severity } in &room.warnings {
        println!("{:<7}  {} [{code}]", severity.name(), printable(text));
    }
    for text in advice {
        println!("warning  {}", printable(text));
    }
    Ok(())
}

fn show_stream(stream: &view::Stream) {
    if let Some(video) = &stream.video {
        let fps = or_dash(video.fps_milli.map(|fps| f64::from(fps) / 1000.0));
        let keys = or_dash(video.key_interval_ms.map(|ms| f64::from(ms) / 1000.0));
        let (codec, width, height) = (&video.codec, video.width, video.height);
        let rate = kbps(video.bitrate_bps);
        println!(
            "video    {codec} {width}x{height}, {fps} fps, {rate}, a key frame every {keys} s"
        );
    }
    if let Some(audio) = &stream.audio {
        let (codec, hz, channels) = (&audio.codec, audio.sample_rate, audio.channels);
        println!("audio    {codec} {hz} Hz, {channels} channels, {}", kbps(audio.bitrate_bps));
    }
    for warning in &stream.warnings {
        println!("warning  {}", printable(warning));
    }
}

/// Bits per second of picture and sound together, once measured.
fn bitrate_bps(room: &view::Room) -> Option<u64> {
    let stream = room.stream.as_ref()?;
    let video = stream.video.as_ref().and_then(|video| video.bitrate_bps);
    let audio = stream.audio.as_ref().and_then(|audio| audio.bitrate_bps);
    (video.is_some() || audio.is_some()).then(|| video.unwrap_or(0) + audio.unwrap_or(0))
}

fn kbps(bps: Option<u64>) -> String {
    or_dash(bps.map(|bps| format!("{} kbit/s", bps / 1000)))
}

/// Age of the newest media at the room's home, in seconds.
fn lag(room: &view::Room) -> String {
    or_dash(room.lag_ms.map(|ms| format!("{}.{} s", ms / 1000, ms % 1000 / 100)))
}

fn state(state: RoomState) -> &'static str {
    match state {
        RoomState::Live => "live",
        RoomState::Grace => "grace",
        RoomState::Idle => "idle",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn room(name: &str, more: serde_json::Value) -> view::Room {
        let mut fixed =
            serde_json::json!({ "room": name, "home": "o1", "ingest": null, "epoch": 1 });
        fixed.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        serde_json::from_value(fixed).unwrap()
    }

    #[test]
    fn rooms_are_sorted_by_each_order() {
        let audio = |bps: u64| {
            serde_json::json!({
                "codec": "aac", "profile": "mp4a.40.2", "sample_rate": 48_000, "channels": 2,
                "bitrate_bps": bps,
            })
        };
        let warning = serde_json::json!({ "code": "x", "text": "y" });
        let mut rooms = [
            room("b", serde_json::json!({ "viewers": 1, "warnings": [warning] })),
            room(
                "c",
                serde_json::json!({ "lag_ms": 900, "stream": { "audio": audio(96_000), "warnings": [] } }),
            ),
            room(
                "a",
                serde_json::json!({
                    "viewers": 7, "lag_ms": 7100, "warnings": [],
                    "stream": { "audio": audio(64_000), "warnings": [] },
                }),
            ),
        ];
        let mut sorted = |order: Order| {
            order.sort(&mut rooms);
            rooms.iter().map(|room| room.room.clone()).collect::<String>()
        };
        assert_eq!(sorted(Order::Viewers), "abc");
        assert_eq!(sorted(Order::Lag), "acb");
        assert_eq!(sorted(Order::Bitrate), "cab");
        assert_eq!(sorted(Order::Warnings), "bac");
        assert_eq!(sorted(Order::Name), "abc");
        assert_eq!(lag(&room("a", serde_json::json!({ "lag_ms": 7199 }))), "7.1 s");
    }
}
