//! `tidewater room visibility …`

use clap::{Args, ValueEnum};

use super::{Ask, client::Client, table::table, token::escaped};
use crate::{admin::view, config::Sources};

const PATH: &str = "/api/v1/visibility";

#[derive(Debug, Args)]
pub(super) struct Visibility {
    /// Room name, as app/name, or app/* for all rooms of an app; if omitted, list the rules
    #[arg(requires = "rule")]
    room: Option<String>,
    /// Visibility to set
    #[arg(value_enum)]
    rule: Option<Rule>,
    #[command(flatten)]
    ask: Ask,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Rule {
    /// Allow guests
    Public,
    /// Require a token or a signed URL
    Private,
    /// Remove the rule; the app's rule applies, or else auth.allow_guests
    Default,
}

pub(super) fn execute(
    Visibility { room, rule, ask }: Visibility,
    sources: Sources,
) -> anyhow::Result<()> {
    let client = Client::new(&ask, sources)?;
    let rules = match room.zip(rule) {
        None => list(&client)?,
        Some((room, Rule::Default)) => {
            client.delete(&format!("{PATH}?room={}", escaped(&room)))?;
            if !ask.json {
                println!("{room}: rule removed");
                return Ok(());
            }
            Vec::new()
        }
        Some((room, rule)) => {
            vec![client.put(PATH, &view::Visibility { room, public: rule == Rule::Public })?]
        }
    };
    if ask.json {
        println!("{}", serde_json::to_string(&rules)?);
        return Ok(());
    }
    let row = |rule: view::Visibility| {
        [rule.room, if rule.public { "public" } else { "private" }.to_owned()]
    };
    print!("{}", table(["ROOM", "VISIBILITY"], &Vec::from_iter(rules.into_iter().map(row))));
    Ok(())
}

fn list(client: &Client) -> anyhow::Result<Vec<view::Visibility>> {
    let (mut rules, mut path) = (Vec::new(), PATH.to_owned());
    loop {
        let page: view::Visibilities = client.get(&path)?;
        rules.extend(page.rules);
        let Some(after) = page.next else { return Ok(rules) };
        path = format!("{PATH}?after={}", escaped(&after));
    }
}
