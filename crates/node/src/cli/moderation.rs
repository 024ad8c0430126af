//! `tidewater room ban`, `mute`, `pardon`, `sanctions`, `mode` and `state`: moderation of a room's chat.

use std::{net::IpAddr, time::Duration};

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::{
    chat::{Target, json_value},
    client::Client,
    table::{or_dash, table},
    token::{escaped, lifetime},
};
use crate::{
    admin::view,
    config::{Sources, types},
};

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Ban a user or an address from a room's chat
    Ban(Impose),
    /// Prevent a user or an address from sending messages in a room
    Mute(Impose),
    /// Lift the bans and mutes of a user or an address
    Pardon {
        #[command(flatten)]
        subject: Subject,
        /// Lift only this kind of sanction
        #[arg(long, value_name = "KIND", value_parser = ["ban", "mute"])]
        only: Option<String>,
    },
    /// List the bans and mutes of a room
    Sanctions {
        #[command(flatten)]
        target: Target,
        /// List only the sanctions of this user
        user: Option<String>,
    },
    /// Replace the chat restrictions of a room
    Mode {
        #[command(flatten)]
        target: Target,
        /// Restrictions, such as {"slow_s":5,"links":true}; {} removes all restrictions
        #[arg(value_name = "JSON", value_parser = json_value)]
        mode: Value,
    },
    /// Show the chat restrictions and state keys of a room
    State(Target),
}

#[derive(Debug, Args)]
pub(super) struct Subject {
    #[command(flatten)]
    target: Target,
    /// User ID
    #[arg(required_unless_present = "address", conflicts_with = "address")]
    user: Option<String>,
    /// IP address, instead of a user ID
    #[arg(long, value_name = "IP")]
    address: Option<IpAddr>,
}

#[derive(Debug, Args)]
pub(super) struct Impose {
    #[command(flatten)]
    subject: Subject,
    /// Duration, such as 10m; by default, until lifted with `room pardon`
    #[arg(long = "for", value_name = "TIME", value_parser = lifetime)]
    duration: Option<Duration>,
}

pub(super) fn execute(command: Command, sources: Sources) -> anyhow::Result<()> {
    match command {
        Command::Ban(ban) => ban.subject.act("ban", ban.duration, "banned", sources),
        Command::Mute(mute) => mute.subject.act("mute", mute.duration, "muted", sources),
        Command::Pardon { subject, only } => match only.as_deref() {
            Some("ban") => subject.act("unban", None, "unbanned", sources),
            Some(_) => subject.act("unmute", None, "unmuted", sources),
            None => subject.act("pardon", None, "pardoned", sources),
        },
        Command::Sanctions { target, user } => list(&target, user.as_deref(), sources),
        Command::Mode { target, mut mode } => {
            anyhow::ensure!(mode.is_object(), "the restrictions must be a JSON object");
            mode["action"] = "mode".into();
            let client = Client::new(&target.ask, sources)?;
            client.act(&target.path("moderation"), &mode)?;
            show_state(&client, &target)
        }
        Command::State(target) => show_state(&Client::new(&target.ask, sources)?, &target),
    }
}

impl Subject {
    fn act(
        &self,
        action: &str,
        duration: Option<Duration>,
        done: &str,
        sources: Sources,
    ) -> anyhow::Result<()> {
        let Self { target, user, address } = self;
        let seconds = duration.map(|duration| duration.as_secs().max(1));
        let body = json!({"action": action, "user": user, "address": address, "seconds": seconds});
        Client::new(&target.ask, sources)?.act(&target.path("moderation"), &body)?;
        let name = user.clone().unwrap_or_else(|| or_dash(*address));
        target.report(&json!({ done: name }), &format!("{name} is {done}"));
        Ok(())
    }
}

fn list(target: &Target, user: Option<&str>, sources: Sources) -> anyhow::Result<()> {
    let client = Client::new(&target.ask, sources)?;
    let user = user.map(|user| format!("&user={}", escaped(user))).unwrap_or_default();
    let path = target.path(&format!("sanctions?limit={}{user}", wire::control::MAX_PAGE));
    let mut page: view::Sanctions = client.get(&path)?;
    let mut all = page.sanctions;
    while let Some(after) = page.next {
        page = client.get(&format!("{path}&after={}", escaped(&after)))?;
        all.extend(page.sanctions);
    }
    if target.ask.json {
        println!("{}", serde_json::to_string(&all)?);
        return Ok(());
    }
    let rows = all.iter().flat_map(|sanction| {
        sanction.penalties.iter().map(|penalty| {
            [
                or_dash(sanction.user.as_ref().or(penalty.with_user.as_ref())),
                or_dash(sanction.address.as_ref()),
                penalty.kind.clone(),
                remaining(penalty.until_unix_ms),
                or_dash(penalty.by.as_ref()),
            ]
        })
    });
    print!("{}", table(["USER", "ADDRESS", "KIND", "ENDS IN", "BY"], &Vec::from_iter(rows)));
    Ok(())
}

fn show_state(client: &Client, target: &Target) -> anyhow::Result<()> {
    let state: view::ChatState = client.get(&target.path("state"))?;
    if target.ask.json {
        println!("{}", serde_json::to_string(&state)?);
        return Ok(());
    }
    let mode = ["mode".to_owned(), remaining(None), serde_json::to_string(&state.mode)?];
    let keys = state.keys.into_iter().map(|it| [it.key, remaining(it.until_unix_ms), it.value]);
    let rows = Vec::from_iter([mode].into_iter().chain(keys));
    print!("{}", table(["KEY", "ENDS IN", "VALUE"], &rows));
    Ok(())
}

fn remaining(until_unix_ms: Option<u64>) -> String {
    let left_s = until_unix_ms.map(|until| until.saturating_sub(base::clock::unix_ms()) / 1000);
    or_dash(left_s.map(|seconds| types::show(Duration::from_secs(seconds))))
}
