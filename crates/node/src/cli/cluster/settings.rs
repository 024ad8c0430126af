//! `tidewater cluster config`: cluster-wide settings.

use anyhow::Context as _;
use base64::{Engine as _, prelude::BASE64_STANDARD};
use clap::Subcommand;

use super::{Ask, done};
use crate::{
    admin::view::{ClusterConfig, ClusterSetting, NewClusterConfig},
    cli::{
        client::Client,
        recording::{self, retention::Preview},
        rollout::Rollout,
        table::{or_dash, table},
    },
    config::{
        Sources,
        distributed::{self, Input},
        shared::Key,
    },
};

const PATH: &str = "/api/v1/cluster/config";

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum Command {
    /// Show the cluster-wide settings
    Get {
        /// Print only the value of this key
        key: Option<String>,
        #[command(flatten)]
        ask: Ask,
    },
    /// Change settings and secrets on all nodes; the values override the configuration files
    Set {
        /// Settings as KEY=VALUE, such as record.retention=90d, or one KEY followed by its VALUE. Files are read on this
        /// machine, as for room.filter=words.txt or hooks.secret_file=secret.txt
        #[arg(value_name = "KEY=VALUE", required = true)]
        values: Vec<String>,
        /// Restart the nodes that need it for these settings, one at a time
        #[arg(long)]
        restart: bool,
        #[command(flatten)]
        preview: Preview,
        #[command(flatten)]
        ask: Ask,
    },
    /// Let each node's configuration file decide these distributed keys again
    Unset {
        /// Keys, such as hooks.url
        #[arg(value_name = "KEY", required = true)]
        keys: Vec<String>,
        /// Restart the nodes that need it, one at a time
        #[arg(long)]
        restart: bool,
        #[command(flatten)]
        ask: Ask,
    },
    /// Show the nodes whose configuration files differ from the cluster-wide settings
    Diff {
        #[command(flatten)]
        ask: Ask,
    },
    /// Confirm settings that were restored from a backup, so that recordings and events expire again
    Confirm {
        #[command(flatten)]
        ask: Ask,
    },
}

pub(super) fn execute(command: Command, sources: Sources) -> anyhow::Result<()> {
    let (Command::Get { ask, .. }
    | Command::Set { ask, .. }
    | Command::Unset { ask, .. }
    | Command::Diff { ask }
    | Command::Confirm { ask }) = &command;
    let client = Client::new(ask, sources.clone())?;
    let rollout = Rollout { ask, sources };
    match &command {
        Command::Get { key: None, .. } => {
            let config: ClusterConfig = client.get(PATH)?;
            done(ask, &config, &values(&config))
        }
        Command::Get { key: Some(key), .. } => {
            let is_distributed = distributed::is_distributed(key);
            if !is_distributed {
                Key::find(key).map_err(anyhow::Error::msg)?;
            }
            let setting = client
                .get::<ClusterConfig>(PATH)?
                .settings
                .into_iter()
                .find(|setting| setting.key == *key);
            let setting = setting.with_context(|| match is_distributed {
                true => format!("{key} is not set for the cluster; each node's file decides"),
                false => format!("no running node uses {key}"),
            })?;
            let value = setting.value.as_ref();
            let value = value.with_context(|| {
                format!("the nodes have not agreed on {key} yet; see cluster config diff")
            })?;
            done(ask, &setting, value)
        }
        Command::Set { values: arguments, preview, restart, .. } => {
            let new = request(arguments)?;
            if !preview.allows(&client, retention_query(&new).as_deref(), ask.json)? {
                return Ok(());
            }
            change(&client, &rollout, &new, *restart)
        }
        Command::Unset { keys, restart, .. } => {
            let new = NewClusterConfig { unset: keys.clone(), ..NewClusterConfig::default() };
            change(&client, &rollout, &new, *restart)
        }
        Command::Confirm { .. } => {
            let config: ClusterConfig =
                client.post(&format!("{PATH}/confirm"), &serde_json::json!({}))?;
            done(ask, &config, &values(&config))
        }
        Command::Diff { .. } => {
            let mut config: ClusterConfig = client.get(PATH)?;
            config.settings.retain(|setting| !setting.files.is_empty());
            done(ask, &config, &differences(&config))
        }
    }
}

fn request(arguments: &[String]) -> anyhow::Result<NewClusterConfig> {
    let mut new = NewClusterConfig::default();
    for (name, text) in pairs(arguments)? {
        match Input::of_argument(&name, &text)? {
            (key, Input::Text(text)) => drop(new.settings.insert(key, text)),
            (key, Input::File(bytes)) => drop(new.files.insert(key, BASE64_STANDARD.encode(bytes))),
            (key, Input::Unset) => new.unset.push(key),
        }
    }
    Ok(new)
}

/// Sends `new`, and waits until the nodes have its distributed keys.
fn change(
    client: &Client,
    rollout: &Rollout<'_>,
    new: &NewClusterConfig,
    restart: bool,
) -> anyhow::Result<()> {
    let keys = Vec::from_iter(new.settings.keys().chain(new.files.keys()).chain(&new.unset));
    let mut config: ClusterConfig = client.put(PATH, new)?;
    config.settings.retain(|setting| keys.contains(&&setting.key));
    let text = if new.unset.is_empty() { values(&config) } else { "unset".to_owned() };
    done(rollout.ask, &config, &text)?;
    match config.version.filter(|_| keys.iter().any(|key| distributed::is_distributed(key))) {
        Some(version) => rollout.apply(&version, restart),
        None => Ok(()),
    }
}

/// The query for the preview of new settings; none unless they change a retention of recordings.
fn retention_query(new: &NewClusterConfig) -> Option<String> {
    let default = new
        .settings
        .get("record.retention")
        .and_then(|text| crate::config::types::duration(text).ok());
    let apps = new.settings.get("record.app_retention").cloned();
    let query = recording::query(&[
        ("retention_s", default.map(|it| it.as_secs().to_string())),
        ("app_retention", apps),
    ]);
    Some(query).filter(|query| !query.is_empty())
}

fn pairs(arguments: &[String]) -> anyhow::Result<Vec<(String, String)>> {
    if let [key, value] = arguments
        && !key.contains('=')
    {
        return Ok(vec![(key.clone(), value.clone())]);
    }
    let pair = |argument: &String| {
        let (key, value) = argument
            .split_once('=')
            .with_context(|| format!("{argument:?}: expected KEY=VALUE"))?;
        Ok((key.trim().to_owned(), value.to_owned()))
    };
    arguments.iter().map(pair).collect()
}

fn shown(value: &str) -> String {
    if value.is_empty() { "(empty)" } else { value }.to_owned()
}

fn value(setting: &ClusterSetting) -> String {
    setting.value.as_deref().map_or("(not agreed yet)".to_owned(), shown)
}

fn values(config: &ClusterConfig) -> String {
    let row = |setting: &ClusterSetting| {
        [setting.key.clone(), value(setting), or_dash(setting.source.as_ref())]
    };
    let rows: Vec<_> = config.settings.iter().map(row).collect();
    table(["KEY", "VALUE", "SOURCE"], &rows).trim_end().to_owned()
}

fn differences(config: &ClusterConfig) -> String {
    let files = config
        .settings
        .iter()
        .flat_map(|setting| setting.files.iter().map(move |file| (setting, file)));
    let rows = files.map(|(setting, file)| {
        let in_force = if setting.overrides { "cluster" } else { "file" };
        [
            setting.key.clone(),
            value(setting),
            shown(&file.value),
            in_force.to_owned(),
            file.nodes.join(","),
        ]
    });
    match rows.collect::<Vec<_>>() {
        rows if rows.is_empty() => {
            "the files of all running nodes match the cluster's values".to_owned()
        }
        rows => table(["KEY", "CLUSTER", "FILE", "IN FORCE", "NODES"], &rows).trim_end().to_owned(),
    }
}
