//! `tidewater room forward`: servers that a room's stream is pushed to.

use clap::Args;
use wire::RoomId;

use super::{
    Ask,
    client::Client,
    table::{or_dash, table},
};
use crate::{
    admin::view::{NewTarget, Target, Targets, TaskState, TaskStatus},
    config::Sources,
    timestamp::now_ms,
};

fn one_room(text: &str) -> Result<RoomId, String> {
    RoomId::parse(text).map_err(|error| match text.ends_with('*') {
        true => "to restream a whole app, set forward.targets".to_owned(),
        false => error.to_string(),
    })
}

#[derive(Debug, Args)]
pub(super) struct Forward {
    /// Room name, as app/name
    #[arg(value_parser = one_room)]
    room: RoomId,
    /// Target name, such as youtube; if omitted, list all targets
    #[arg(value_name = "TARGET")]
    id: Option<String>,
    /// URL of the server, such as rtmps://a.rtmps.youtube.com/live2; if omitted, show the target
    #[arg(requires = "id")]
    url: Option<String>,
    /// Stream key or SRT stream ID, if the URL lacks it; prefer the environment variable, which other users cannot see
    #[arg(long, env = "TIDEWATER_STREAM_KEY", hide_env_values = true)]
    key: Option<String>,
    /// Restream this rendition, such as 720p, instead of the original stream
    #[arg(long, requires = "url")]
    rendition: Option<String>,
    /// Send H.265 with codec ID 12, for servers without Enhanced RTMP
    #[arg(long, requires = "url")]
    hevc_as_codec_12: bool,
    /// Remove the restream target
    #[arg(long, requires = "id", conflicts_with = "url")]
    remove: bool,
    #[command(flatten)]
    ask: Ask,
}

pub(super) fn execute(command: Forward, sources: Sources) -> anyhow::Result<()> {
    let Forward { room, id, url, key, rendition, hevc_as_codec_12, remove, ask } = command;
    let client = Client::new(&ask, sources)?;
    let all = format!("/api/v1/rooms/{room}/targets");
    let Some(id) = id else {
        let Targets { targets } = client.get(&all)?;
        return show(&targets, &ask);
    };
    let one = format!("{all}/{id}");
    if remove {
        client.delete(&one)?;
        match ask.json {
            true => println!("{}", serde_json::json!({ "removed": id })),
            false => println!("{room}: no longer restreamed to {id}"),
        }
        return Ok(());
    }
    let Some(url) = url else {
        let target: Target = client.get(&one)?;
        return show(&[target], &ask);
    };
    let target: Target = client.put(&one, &NewTarget { url, key, rendition, hevc_as_codec_12 })?;
    match ask.json {
        true => println!("{}", serde_json::to_string(&target)?),
        false => println!("{room}: restreamed to {id} at {} while it is live", target.url),
    }
    Ok(())
}

fn show(targets: &[Target], ask: &Ask) -> anyhow::Result<()> {
    if ask.json {
        println!("{}", serde_json::to_string(targets)?);
        return Ok(());
    }
    let rows = targets.iter().map(|target| {
        let [state, since, bytes, reason] = status_columns(&target.status);
        [target.id.clone(), state, since, bytes, target.url.clone(), reason]
    });
    let rows: Vec<_> = rows.collect();
    print!("{}", table(["TARGET", "STATE", "FOR", "BYTES", "URL", "REASON"], &rows));
    Ok(())
}

/// State, its age, bytes and reason of a task.
pub(super) fn status_columns(status: &TaskStatus) -> [String; 4] {
    let since = status.since_unix_ms.map(|since| now_ms().saturating_sub(since) / 1000);
    [
        or_dash(status.state.map(TaskState::name)),
        or_dash(since.map(|s| format!("{s} s"))),
        or_dash(status.bytes),
        or_dash(status.reason.as_ref().or(status.warning.as_ref())),
    ]
}
