//! Changes that a command follows until all nodes have them: settings, restarts and certificates.
//!
//! Progress goes to standard error, so that `--json` prints one value.

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};

use super::{Ask, client::Client};
use crate::{
    admin::view::{Checkup, Cluster, MissingNode, NodeCheckup, Renewal},
    config::Sources,
};

const CHECKUP: &str = "/api/v1/cluster/checkup";
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time limit for nodes to fetch settings.
const FETCH_TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit for a restart, or for an order at the CA.
const SLOW_TIMEOUT: Duration = Duration::from_secs(240);

/// The way to the cluster.
pub(super) struct Rollout<'a> {
    pub(super) ask: &'a Ask,
    pub(super) sources: Sources,
}

impl Rollout<'_> {
    /// Waits until the running nodes have the settings of `version`. Then restarts or names those that need it.
    pub(super) fn apply(&self, version: &str, restart: bool) -> anyhow::Result<()> {
        let lacks = |node: &NodeCheckup| {
            let why = node.settings_error.as_deref().unwrap_or("it has not fetched them yet");
            (node.settings_version.as_deref() != Some(version)).then(|| why.to_owned())
        };
        let checkup = self.wait(CHECKUP, FETCH_TIMEOUT, lacks);
        let checkup = checkup.context("the settings are stored, but not all nodes use them")?;
        for down in &checkup.missing {
            eprintln!("{} is down; it gets the settings when it returns", down.node);
        }
        match self.in_order(checkup)? {
            nodes if restart => self.restart(nodes).map(drop),
            nodes if nodes.is_empty() => Ok(()),
            nodes => {
                let nodes = nodes.join(", ");
                eprintln!("not in force until these nodes restart: {nodes}");
                eprintln!("run: tidewater cluster restart");
                Ok(())
            }
        }
    }

    /// The nodes that must restart for their settings.
    pub(super) fn pending(&self) -> anyhow::Result<Vec<String>> {
        self.in_order(self.client()?.get(CHECKUP)?)
    }

    /// The nodes of `checkup` that must restart: edges first, then origins, and the leader last.
    fn in_order(&self, checkup: Checkup) -> anyhow::Result<Vec<String>> {
        let Cluster { leader, nodes: rows, .. } = self.client()?.get("/api/v1/cluster")?;
        let has = |node: &String, role: &str| {
            rows.iter().any(|row| row.id == *node && row.roles.iter().any(|it| it == role))
        };
        let pending = checkup.nodes.into_iter().filter(|node| !node.restart_keys.is_empty());
        let mut nodes = Vec::from_iter(pending.map(|node| node.node));
        nodes.sort_by_key(|node| (leader.as_ref() == Some(node), has(node, "origin")));
        Ok(nodes)
    }

    /// Restarts each node once the one before it is ready again. Returns `nodes`.
    pub(super) fn restart(&self, nodes: Vec<String>) -> anyhow::Result<Vec<String>> {
        for node in &nodes {
            let (client, path) = (self.client()?, format!("{CHECKUP}?node={node}"));
            let before = client.get::<Checkup>(&path)?.nodes.pop().map(|it| it.incarnation);
            let request = format!("/api/v1/cluster/nodes/{node}/restart");
            client.act(&request, &serde_json::json!({}))?;
            eprintln!("restarting {node}");
            let is_back = |checkup: Checkup| {
                let now = checkup.nodes.first().context("it does not respond")?;
                ensure!(Some(&now.incarnation) != before.as_ref(), "it has not stopped yet");
                ensure!(now.not_ready.is_empty(), "{}", now.not_ready.join("; "));
                Ok(())
            };
            self.poll(&path, SLOW_TIMEOUT, is_back).with_context(|| {
                format!("{node} has not come back, so no further node is restarted; see its log")
            })?;
        }
        Ok(nodes)
    }

    /// Has the certificates of the ACME CA replaced. Returns the running nodes that use one.
    pub(super) fn renew_certificates(&self) -> anyhow::Result<Vec<String>> {
        let client = self.client()?;
        let users = |checkup: Checkup| {
            let nodes = checkup.nodes.into_iter().filter(|it| it.certificate_generation.is_some());
            Vec::from_iter(nodes.map(|it| it.node))
        };
        ensure!(!users(client.get(CHECKUP)?).is_empty(), "no node has a certificate of an ACME CA");
        let Renewal { generation } =
            client.post("/api/v1/cluster/certificates/renew", &serde_json::json!({}))?;
        let lacks = |node: &NodeCheckup| {
            let failure = node.warnings.iter().find(|it| it.contains("renew the certificate"));
            let why = failure.map_or("the order is not finished", String::as_str);
            node.certificate_generation.filter(|own| *own < generation).map(|_| why.to_owned())
        };
        let renewed = self.wait(CHECKUP, SLOW_TIMEOUT, lacks);
        renewed.map(users).context("not all nodes have a new certificate; they keep trying")
    }

    /// Waits until every node that is up responds, and `lacks` nothing.
    fn wait(
        &self,
        path: &str,
        limit: Duration,
        lacks: impl Fn(&NodeCheckup) -> Option<String>,
    ) -> anyhow::Result<Checkup> {
        self.poll(path, limit, |checkup| {
            if !checkup.missing.is_empty() {
                // A node that has stopped in order stays listed as draining.
                let mut rows = self.client()?.get::<Cluster>("/api/v1/cluster")?.nodes;
                rows.retain(|row| row.state == "up");
                let is_up = |node: &&MissingNode| rows.iter().any(|row| row.id == node.node);
                if let Some(silent) = checkup.missing.iter().find(is_up) {
                    bail!("{} does not respond", silent.node);
                }
            }
            match checkup.nodes.iter().find_map(|node| Some((&node.node, lacks(node)?))) {
                Some((node, why)) => bail!("{node}: {why}"),
                None => Ok(checkup),
            }
        })
    }

    /// Repeats a request until `check` accepts it. The node that is asked may itself restart meanwhile.
    fn poll<T>(
        &self,
        path: &str,
        limit: Duration,
        check: impl Fn(Checkup) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let deadline = Instant::now() + limit;
        loop {
            let client = self.client()?;
            let result = client.get(path).and_then(&check);
            if result.is_ok() || Instant::now() >= deadline {
                return result;
            }
            client.pause(POLL_INTERVAL);
        }
    }

    /// A new one for each request, because the change may be that of the token.
    fn client(&self) -> anyhow::Result<Client> {
        Client::new(self.ask, self.sources.clone())
    }
}
