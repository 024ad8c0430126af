//! `tidewater certs …`: the cluster's CA and the certificates of its nodes.
//!
//! Works on files alone, but for `node --join` and `renew`, which ask the cluster. How certificates look is the wire
//! crate's business.

use std::{
    path::{Path, PathBuf},
    time::SystemTime,
};

use anyhow::Context as _;
use clap::Subcommand;
use wire::{
    NodeId,
    identity::{
        authority::{Authority, Existing, Holder, NODE_VALIDITY, write_joined},
        enrol::{Fingerprint, JoinToken, POD_TOKEN},
    },
};

use super::{Ask, rollout::Rollout};
use crate::{
    config::{Role, Sources},
    enrol,
};

/// Environment variable for a token, since every user of a machine can read the command line.
pub(super) const TOKEN_VARIABLE: &str = "TIDEWATER_JOIN_TOKEN";

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Create the cluster's CA: ca.pem, which every node needs, and ca.key, which must be kept secret
    Init {
        /// Output directory
        #[arg(long, value_name = "DIR", default_value = "certs")]
        dir: PathBuf,
    },
    /// Issue a node certificate: ID.pem and ID.key
    Node {
        /// Directory that contains ca.pem and ca.key; also the output directory
        #[arg(long, value_name = "DIR", default_value = "certs")]
        dir: PathBuf,
        /// Node ID, as in node.id
        #[arg(value_parser = NodeId::new)]
        id: NodeId,
        /// Additional host name or IP address for the certificate; may be repeated
        #[arg(long = "host", value_name = "HOST")]
        hosts: Vec<String>,
        /// Roles that the node may take under cluster.role_limits
        #[arg(long, value_name = "ROLE,…", value_delimiter = ',', conflicts_with = "join")]
        roles: Vec<Role>,
        /// Overwrite existing files, to renew a certificate
        #[arg(long)]
        replace: bool,
        /// Request the certificate from a node that has cluster.ca_key, instead of signing it with a local ca.key
        #[arg(long, value_name = "HOST:PORT")]
        join: Option<String>,
        /// Join token from `cluster token`; defaults to the environment variable TIDEWATER_JOIN_TOKEN
        #[arg(long, value_name = "TOKEN", requires = "join")]
        token: Option<String>,
        /// File with the service account token of a Kubernetes pod, used instead of a join token
        #[arg(long, value_name = "FILE", requires_all = ["join", "ca"], conflicts_with = "token")]
        pod_token: Option<PathBuf>,
        /// CA certificate of the cluster; required with --pod-token
        #[arg(long, value_name = "FILE")]
        ca: Option<PathBuf>,
    },
    /// Replace the cluster's HTTPS certificates from the ACME CA and their keys now, as after the loss of an edge
    Renew {
        #[command(flatten)]
        ask: Ask,
    },
}

pub(super) fn execute(command: Command, sources: Sources) -> anyhow::Result<()> {
    match command {
        Command::Renew { ask } => {
            let nodes = Rollout { ask: &ask, sources }.renew_certificates()?;
            let text = format!("new certificates on {}", nodes.join(", "));
            super::cluster::done(&ask, &serde_json::json!({ "renewed": nodes }), &text)
        }
        Command::Init { dir } => {
            let (cert, key) = Authority::create(SystemTime::now())?.write(&dir)?;
            println!("{}  for every node", cert.display());
            println!(
                "{}  keep it off the nodes, except one that signs certificates (cluster.ca_key): \
                 anyone who has it can join the cluster",
                key.display()
            );
            Ok(())
        }
        Command::Node { dir, id, hosts, roles, replace, join, token, pod_token, ca } => {
            let existing = if replace { Existing::Replace } else { Existing::Keep };
            let (cert, key) = match join {
                Some(address) => {
                    let token = match (pod_token, ca) {
                        (Some(file), Some(ca)) => of_pod(&file, &ca)?,
                        _ => join_token(token)?,
                    };
                    joined(&dir, &id, hosts, existing, &address, &token)?
                }
                None => {
                    let authority = load(&dir)?;
                    let roles = (!roles.is_empty()).then(|| Role::set(roles));
                    let issued = authority.issue(
                        Holder { node: &id, roles },
                        &hosts,
                        SystemTime::now(),
                        NODE_VALIDITY,
                    )?;
                    issued.write(&dir, existing)?
                }
            };
            println!("{}\n{}", cert.display(), key.display());
            Ok(())
        }
    }
}

fn join_token(given: Option<String>) -> anyhow::Result<JoinToken> {
    let token = given.or_else(|| std::env::var(TOKEN_VARIABLE).ok());
    let token = token.with_context(|| format!("pass --token or set {TOKEN_VARIABLE}"))?;
    Ok(token.parse()?)
}

fn of_pod(file: &Path, ca: &Path) -> anyhow::Result<JoinToken> {
    let secret = std::fs::read_to_string(file);
    let secret = secret.with_context(|| format!("cannot read {}", file.display()))?;
    let secret = secret.trim().to_owned();
    Ok(JoinToken { id: POD_TOKEN, secret, ca: Fingerprint::of_file(ca)?, invitation: None })
}

/// Gets the certificate from a node that signs. Files that would be in the way are looked for first: a
/// token is good once.
fn joined(
    dir: &Path,
    id: &NodeId,
    hosts: Vec<String>,
    existing: Existing,
    address: &str,
    token: &JoinToken,
) -> anyhow::Result<(PathBuf, PathBuf)> {
    for end in ["pem", "key"] {
        let file = dir.join(format!("{id}.{end}"));
        anyhow::ensure!(
            existing == Existing::Replace || !file.exists(),
            "{} exists; move it first, or pass --replace",
            file.display()
        );
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let joined = runtime.block_on(enrol::join(address, token, id.clone(), hosts))?;
    let enrol::Joined { ca_pem, cert_pem, key_pem } = &joined;
    Ok(write_joined(dir, id, ca_pem, cert_pem, key_pem, existing)?)
}

fn load(dir: &Path) -> anyhow::Result<Authority> {
    let (cert, key) = (dir.join("ca.pem"), dir.join("ca.key"));
    anyhow::ensure!(
        cert.exists() && key.exists(),
        "there is no ca.pem and ca.key in {}; create them with: tidewater certs init --dir {}",
        dir.display(),
        dir.display(),
    );
    Ok(Authority::load(&cert, &key)?)
}
