//! `tidewater cluster config`: cluster-wide settings.

use anyhow::Context as _;
use clap::Subcommand;

use super::{Ask, done};
use crate::{
    admin::view::{ClusterConfig, ClusterSetting, NewClusterConfig},
    cli::{
        client::Client,
        recording::{self, retention::Preview},
        table::{or_dash, table},
    },
    config::{Sources, shared::Key},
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
    /// Change settings on all nodes; a value overrides the configuration files until they are all changed to agree
    Set {
        /// Settings as KEY=VALUE, such as record.retention=90d, or one KEY followed by its VALUE
        #[arg(value_name = "KEY=VALUE", required = true)]
        values: Vec<String>,
        #[command(flatten)]
        preview: Preview,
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
    | Command::Diff { ask }
    | Command::Confirm { ask }) = &command;
    let client = Client::new(ask, sources)?;
    match &command {
        Command::Get { key: None, .. } => {
            let config: ClusterConfig = client.get(PATH)?;
            done(ask, &config, &values(&config))
        }
        Command::Get { key: Some(key), .. } => {
            Key::find(key).map_err(anyhow::Error::msg)?;
            let setting = client
                .get::<ClusterConfig>(PATH)?
                .settings
                .into_iter()
                .find(|setting| setting.key == *key);
            let setting = setting.with_context(|| format!("no running node uses {key}"))?;
            let value = setting.value.as_ref();
            let value = value.with_context(|| {
                format!("the nodes have not agreed on {key} yet; see cluster config diff")
            })?;
            done(ask, &setting, value)
        }
        Command::Set { values: arguments, preview, .. } => {
            let new = NewClusterConfig { settings: pairs(arguments)?.into_iter().collect() };
            if !preview.allows(&client, retention_query(&new).as_deref(), ask.json)? {
                return Ok(());
            }
            let mut config: ClusterConfig = client.put(PATH, &new)?;
            config.settings.retain(|setting| new.settings.contains_key(&setting.key));
            done(ask, &config, &values(&config))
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
