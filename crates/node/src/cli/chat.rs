//! `tidewater room event`, `set`, `history`, `counter` and `count`: the building blocks of applications.

use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use wire::RoomId;

use super::{
    Ask,
    client::Client,
    table::{printable, table},
    token::{escaped, lifetime},
};
use crate::config::Sources;

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Send an application event to all members of a room, or to one user
    Event {
        #[command(flatten)]
        target: Target,
        /// Event kind, such as poll
        kind: String,
        /// Event data, up to 2 KiB
        #[arg(value_name = "JSON", value_parser = json_value)]
        data: Option<Value>,
        /// Send the event only to this user
        #[arg(long, value_name = "USER")]
        to: Option<String>,
        /// Also deliver the event to members who join within this time, such as 90s
        #[arg(long, value_name = "TIME", value_parser = lifetime)]
        ttl: Option<Duration>,
        /// Priority lane, from 0 (never dropped) to 3 (sampled like chat messages)
        #[arg(long, default_value_t = 0)]
        lane: u32,
    },
    /// Set a key in a room's state
    Set {
        #[command(flatten)]
        target: Target,
        /// Key, such as title; pin holds the pinned text
        key: String,
        /// Value; an empty value removes the key
        value: String,
        /// Remove the key after this time, such as 10m
        #[arg(long, value_name = "TIME", value_parser = lifetime)]
        ttl: Option<Duration>,
    },
    /// Show a page of a room's messages and events
    History {
        #[command(flatten)]
        target: Target,
        /// Pagination cursor, as printed with the previous page; shows older items
        #[arg(long, value_name = "PLACE")]
        before: Option<String>,
        /// Number of items per page, up to 500
        #[arg(long, default_value_t = 50)]
        limit: u16,
    },
    /// List a room's named counters, or show, create or remove one
    Counter(Counter),
    /// Add an amount to a named counter
    Count {
        #[command(flatten)]
        target: Target,
        /// Counter name
        name: String,
        /// Amount to add
        #[arg(default_value_t = 1, allow_negative_numbers = true)]
        amount: i64,
        /// Option to count, if the counter has options
        #[arg(long)]
        option: Option<String>,
        /// User to attribute the amount to
        #[arg(long, value_name = "ID")]
        user: Option<String>,
    },
}

#[derive(Debug, Args)]
pub(super) struct Target {
    /// Room name, as app/name
    #[arg(value_parser = RoomId::parse)]
    room: RoomId,
    #[command(flatten)]
    pub(super) ask: Ask,
}

#[derive(Debug, Args)]
pub(super) struct Counter {
    #[command(flatten)]
    target: Target,
    /// Counter name; if omitted, list all counters
    name: Option<String>,
    /// Create the counter or replace all its rules, such as {"open_to":"members","once":true,"max":100}
    #[arg(value_name = "JSON", value_parser = json_value, group = "action")]
    rules: Option<Value>,
    /// Update only the given rules, such as {"open_to":"api"}
    #[arg(long, value_name = "JSON", value_parser = json_value, requires = "name", group = "action")]
    update: Option<Value>,
    /// Print the counter's entries, one JSON object per line
    #[arg(long, requires = "name", group = "action")]
    entries: bool,
    /// Remove the counter
    #[arg(long, requires = "name", group = "action")]
    remove: bool,
}

pub(super) fn json_value(text: &str) -> Result<Value, serde_json::Error> {
    serde_json::from_str(text)
}

pub(super) fn execute(command: Command, sources: Sources) -> anyhow::Result<()> {
    let seconds = |ttl: Option<Duration>| ttl.map(|ttl| ttl.as_secs());
    match command {
        Command::Event { target, kind, data, to, ttl, lane } => {
            let ttl = seconds(ttl);
            let event =
                json!({"t": "app", "k": kind, "d": data, "to": to, "ttl": ttl, "lane": lane});
            let answer = target.send(event, sources)?;
            target.report(&answer, &format!("sent as {}", text(&answer["id"])));
        }
        Command::Count { target, name, amount, option, user } => {
            let user = user.map(|id| json!({ "id": id }));
            let count = json!({"t": "count", "k": name, "n": amount, "opt": option, "u": user});
            let answer = target.send(count, sources)?;
            target.report(&answer, &format!("{name} is {}", answer["v"]));
        }
        Command::Set { target, key, value, ttl } => {
            let act = match key.as_str() {
                "pin" => json!({"action": "pin", "text": value, "ttl": seconds(ttl)}),
                _ => json!({"action": "set", "key": key, "value": value, "ttl": seconds(ttl)}),
            };
            Client::new(&target.ask, sources)?.act(&target.path("moderation"), &act)?;
            let done = if value.is_empty() { "removed" } else { "set" };
            target.report(&json!({ done: key }), &format!("{key} is {done}"));
        }
        Command::History { target, before, limit } => {
            let before =
                before.map(|place| format!("&before={}", escaped(&place))).unwrap_or_default();
            let path = target.path(&format!("history?limit={limit}{before}"));
            show_history(&Client::new(&target.ask, sources)?.get(&path)?, &target.ask);
        }
        Command::Counter(command) => counter(command, sources)?,
    }
    Ok(())
}

impl Target {
    pub(super) fn path(&self, rest: &str) -> String {
        format!("/api/v1/rooms/{}/{rest}", self.room)
    }

    fn send(&self, mut message: Value, sources: Sources) -> anyhow::Result<Value> {
        message["c"] = format!("{:032x}", rand::random::<u128>()).into();
        Client::new(&self.ask, sources)?.post(&self.path("messages"), &message)
    }

    pub(super) fn report(&self, json: &Value, words: &str) {
        match self.ask.json {
            true => println!("{json}"),
            false => println!("{}: {}", self.room, printable(words)),
        }
    }
}

fn show_history(page: &Value, ask: &Ask) {
    if ask.json {
        return println!("{page}");
    }
    let rows = list(&page["messages"]).iter().map(|item| {
        let event = || format!("{} {}", text(&item["k"]), item["d"]);
        [text(&item["id"]), text(&item["u"]["id"]), item.get("x").map_or_else(event, text)]
    });
    print!("{}", table(["ID", "USER", "MESSAGE"], &rows.collect::<Vec<_>>()));
    if let Some(next) = page["next"].as_str() {
        println!("older ones: --before {next}");
    }
}

fn counter(command: Counter, sources: Sources) -> anyhow::Result<()> {
    let Counter { target, name, rules, update, entries, remove } = command;
    let client = Client::new(&target.ask, sources)?;
    let one = name.as_ref().map(|name| format!("/{}", escaped(name))).unwrap_or_default();
    let path = target.path(&format!("counters{one}"));
    if remove {
        client.delete(&path)?;
        target.report(&json!({ "removed": name }), "counter removed");
        return Ok(());
    }
    if entries {
        let mut next = Some(0);
        while let Some(after) = next {
            let page: Value = client.get(&format!("{path}/entries?after={after}"))?;
            list(&page["entries"]).iter().for_each(|entry| println!("{entry}"));
            next = page["next"].as_u64();
        }
        return Ok(());
    }
    let answer: Value = match (rules, update) {
        (Some(rules), _) => client.put(&path, &rules)?,
        (None, Some(changes)) => client.patch(&path, &changes)?,
        (None, None) => client.get(&path)?,
    };
    let counters = answer.get("counters").map_or(std::slice::from_ref(&answer), list);
    let row = |counter: &Value| {
        ["name", "value", "max", "open_to", "options"].map(|field| text(&counter[field]))
    };
    let rows: Vec<_> = counters.iter().map(row).collect();
    match target.ask.json {
        true => println!("{answer}"),
        false => print!("{}", table(["COUNTER", "VALUE", "MAX", "OPEN TO", "OPTIONS"], &rows)),
    }
    Ok(())
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}
