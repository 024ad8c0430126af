//! `tidewater cluster token`: creates join tokens, and lists and revokes the reusable ones.

use std::time::Duration;

use wire::{NodeId, control::KeyId, identity::enrol::JoinToken};

use super::done;
use crate::{
    admin::view::{
        Cluster, ClusterConfig, CreatedJoinToken, JoinTokenInfo, JoinTokens, NewJoinToken, NodeRole,
    },
    cli::{Ask, client::Client, table::table},
    config::{
        Role, Sources,
        types::{duration, show},
    },
};

const PATH: &str = "/api/v1/cluster/tokens";

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Args {
    /// Roles that the node may request with tidewater join; see --node [default: edge]
    #[arg(long, value_name = "ROLE,…", value_delimiter = ',', value_parser = role)]
    roles: Vec<NodeRole>,
    /// Restrict the token to this node, new or existing; by default, it is valid for any new node.
    /// Without --roles, a voter keeps its roles, and under limits by role any existing node does
    #[arg(long, value_name = "ID", value_parser = NodeId::new)]
    node: Option<NodeId>,
    /// Token lifetime: at most one week, or with --uses one year
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = duration)]
    ttl: Duration,
    /// Make the token reusable, for this many edges or transcoders
    #[arg(long, value_name = "N", conflicts_with = "node", value_parser = clap::value_parser!(u32).range(1..))]
    uses: Option<u32>,
    /// List the reusable tokens instead
    #[arg(long, conflicts_with_all = ["roles", "node", "ttl", "uses"])]
    list: bool,
    /// Revoke a reusable token instead
    #[arg(long, value_name = "ID", conflicts_with_all = ["roles", "node", "ttl", "uses", "list"])]
    revoke: Option<KeyId>,
    #[command(flatten)]
    ask: Ask,
}

pub(super) fn execute(args: Args, sources: Sources) -> anyhow::Result<()> {
    let client = Client::new(&args.ask, sources)?;
    if let Some(id) = args.revoke {
        client.delete(&format!("{PATH}/{id}"))?;
        let text = format!("{id} is revoked; nodes that have joined with it stay");
        return done(&args.ask, &serde_json::json!({ "revoked": id.to_string() }), &text);
    }
    if args.list { list(&client, &args.ask) } else { create(&client, args) }
}

fn list(client: &Client, ask: &Ask) -> anyhow::Result<()> {
    let (listed, now_s): (JoinTokens, _) = (client.get(PATH)?, base::clock::unix_s());
    let row = |token: &JoinTokenInfo| {
        let left = match token.expires_unix_s.saturating_sub(now_s) {
            0 => "expired".to_owned(),
            left_s @ 864_000.. => format!("{}d", left_s.div_ceil(86_400)),
            left_s => show(Duration::from_secs(left_s.next_multiple_of(60))),
        };
        [token.id.clone(), token.roles.join(","), format!("{} of {}", token.used, token.uses), left]
    };
    let rows: Vec<_> = listed.tokens.iter().map(row).collect();
    done(ask, &listed, table(["ID", "ROLES", "USED", "VALID FOR"], &rows).trim_end())
}

fn create(client: &Client, Args { roles, node, ttl, uses, ask, .. }: Args) -> anyhow::Result<()> {
    let ttl_s = u32::try_from(ttl.as_secs()).unwrap_or(u32::MAX);
    let body = NewJoinToken { node: node.as_ref().map(ToString::to_string), ttl_s, uses, roles };
    let created: CreatedJoinToken = client.post(PATH, &body)?;
    let token = &created.token;
    let is_invitation = token.parse::<JoinToken>().is_ok_and(|token| token.invitation.is_some());
    let command = match &node {
        _ if uses.is_some() => format!("join {token}{}", via(client)),
        Some(id) if is_invitation => format!("join {token} --id {id}"),
        None if is_invitation => format!("join {token}"),
        _ => {
            let id = node.as_ref().map_or("ID", NodeId::as_str);
            let at = created.join.as_deref().unwrap_or("HOST:PORT-OF-A-NODE-WITH-cluster.ca_key");
            format!("certs node {id} --join {at} --token {token}")
        }
    };
    let validity = match uses.zip(created.id.as_ref()) {
        Some((uses, id)) => {
            format!("Its ID is {id}. Valid for {uses} nodes within {}. On each", show(ttl))
        }
        None => format!("Valid for one use within {}. On the", show(ttl)),
    };
    done(&ask, &created, &format!("{token}\n\n{validity} new node:\n  tidewater {command}"))
}

/// The option that names all control nodes: a reusable token outlasts the failure of the one that it names.
fn via(client: &Client) -> String {
    let nodes = client.get::<Cluster>("/api/v1/cluster").map(|it| it.nodes).unwrap_or_default();
    let control = nodes.iter().filter(|node| node.roles.iter().any(|role| role == "control"));
    let (public, mut addresses) = (public_addresses(client).unwrap_or_default(), Vec::new());
    for node in control {
        let own = |entry: &&String| entry.split('@').next() == Some(&node.id);
        addresses.push(node.address.as_str());
        addresses.extend(public.iter().filter(own).filter_map(|entry| entry.split('@').nth(1)));
    }
    match &addresses[..] {
        [] | [_] => String::new(),
        addresses => format!(" --via '{}'", addresses.join(",")),
    }
}

/// The cluster's value of `cluster.public_addresses`.
fn public_addresses(client: &Client) -> Option<Vec<String>> {
    let settings = client.get::<ClusterConfig>("/api/v1/cluster/config").ok()?.settings;
    let setting = settings.into_iter().find(|it| it.key == "cluster.public_addresses")?;
    serde_json::from_str(&setting.value?).ok()
}

fn role(text: &str) -> Result<NodeRole, String> {
    let name = text.trim().parse::<Role>()?.name();
    serde_json::from_value(name.into()).map_err(|error| error.to_string())
}
