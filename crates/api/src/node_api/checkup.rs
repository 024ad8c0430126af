//! Self-checks: what this node reports about itself, and the reports of all nodes.
//!
//! In: the configuration in force, metrics and conditions. Out: facts without a verdict; `tidewater doctor` judges them.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use base::Network;
use cluster::NodeTable;
use config::Config;
use futures_util::future::join_all;
use ring::hmac;
use tokio::time::{Instant, timeout_at};
use wire::version::V0_2;
use wire::{
    Peer,
    control::{NodeInfo, Roles},
    identity::enrol::Fingerprint,
    node_api::{NodeRequest, NodeResponse},
};

use super::{Inner, NodeApi, links::GATHER_TIMEOUT};
use crate::facts::Process;
use crate::view::{CertificateExpiry, Checkup, MissingNode, MissingReason, NodeCheckup};

/// Twice the largest buffer of `deploy/sysctl/90-tidewater-proxy.conf`.
const SHORT_QUEUE_BYTES: u64 = 256 << 10;

/// Stands for the fingerprint of a secret without a value.
const UNSET: &str = "unset";

impl NodeApi {
    /// The self-checks of the nodes of `table`.
    pub async fn checkup(&self, table: &NodeTable) -> Checkup {
        let (deadline, salt) = (Instant::now() + GATHER_TIMEOUT, rand::random());
        self.inner.survey.postpone_closing();
        let reports = table.nodes.values().map(|node| async move {
            let report = timeout_at(deadline, self.checkup_of(node, salt)).await;
            (node.spec.id.to_string(), report.unwrap_or(Err(MissingReason::TimedOut)))
        });
        let mut checkup = Checkup::default();
        for (node, report) in join_all(reports.collect::<Vec<_>>()).await {
            match report {
                Ok(report) => checkup.nodes.push(NodeCheckup { node, ..report }),
                Err(reason) => checkup.missing.push(MissingNode { node, reason }),
            }
        }
        conceal(&mut checkup.nodes);
        checkup
    }

    async fn checkup_of(&self, node: &NodeInfo, salt: u64) -> Result<NodeCheckup, MissingReason> {
        let response = match node.spec.id == self.inner.node {
            true => self.inner.own_checkup(salt).await,
            false => {
                let request = |version| (version >= V0_2).then_some(NodeRequest::Checkup { salt });
                self.survey(node, false, request).await?
            }
        };
        let NodeResponse::Checkup { json } = response else {
            return Err(MissingReason::Unreachable);
        };
        serde_json::from_str(&json).map_err(|_| MissingReason::Unreachable)
    }
}

/// Replaces fingerprints by numbers, since a weak secret could be guessed from its fingerprint.
fn conceal(nodes: &mut [NodeCheckup]) {
    let mut numbers: HashMap<String, usize> = HashMap::new();
    for fingerprint in nodes.iter_mut().flat_map(|node| node.secrets.values_mut()) {
        if fingerprint != UNSET {
            let next = numbers.len();
            *fingerprint = numbers.entry(fingerprint.clone()).or_insert(next).to_string();
        }
    }
}

/// A response for `peer`. One with limited roles gets no fingerprints.
pub(super) fn for_peer(peer: &Peer, response: NodeResponse) -> NodeResponse {
    let is_limited = peer.permitted_roles().is_some_and(|roles| !roles.has(Roles::CONTROL));
    let NodeResponse::Checkup { json } = &response else { return response };
    if !is_limited {
        return response;
    }
    let report = serde_json::from_str::<NodeCheckup>(json);
    let json =
        report.and_then(|it| serde_json::to_string(&NodeCheckup { secrets: [].into(), ..it }));
    NodeResponse::Checkup { json: json.unwrap_or_default() }
}

impl Inner {
    pub(super) async fn own_checkup(&self, salt: u64) -> NodeResponse {
        let (facts, incarnation) = (self.facts.clone(), self.client.incarnation());
        let settings = facts.distributor().map(|it| it.adopted().borrow().clone());
        let settings = settings.unwrap_or_default();
        let report = tokio::task::spawn_blocking(move || {
            let report = facts.process()?.read(salt);
            let srt_listen = facts.srt().map(|address| address.to_string());
            let report = NodeCheckup {
                not_ready: facts.not_ready(),
                warnings: facts.warnings(),
                srt_listen,
                incarnation: Some(format!("{incarnation:x}")),
                settings_version: settings.version.map(|version| format!("{version:x}")),
                settings_error: settings.error,
                restart_keys: settings.restart_keys.into_iter().map(str::to_owned).collect(),
                ..report
            };
            serde_json::to_string(&report).ok()
        });
        match report.await {
            Ok(Some(json)) => NodeResponse::Checkup { json },
            _ => NodeResponse::Refused { why: "the node is starting".to_owned() },
        }
    }
}

impl Process {
    /// Blocks.
    fn read(&self, salt: u64) -> NodeCheckup {
        let (config, gauges) = (Arc::clone(&self.config.borrow()), self.metrics.gauges());
        let gauge = |name: &str| {
            gauges.get(name).filter(|value| value.is_finite()).map(|value| *value as u64)
        };
        let time = |name| gauge(name).filter(|time| *time > 0);
        let certificates = [
            ("cluster.cert", "wire_certificate", true),
            ("cluster.ca", "wire_ca", false),
            ("http.tls.cert", "edge_certificate", !config.is_set("http.tls.cert")),
            ("rtmp.tls.cert", "rtmp_certificate", !config.is_set("rtmp.tls.cert")),
            ("api.tls.cert", "api_certificate", !config.is_set("api.tls.cert")),
        ];
        let certificates = certificates.into_iter().filter_map(|(key, metric, automatic)| {
            let expires_unix_s = gauge(&format!("tidewater_{metric}_expiry_timestamp_seconds"))?;
            Some(CertificateExpiry { key: key.to_owned(), expires_unix_s, automatic })
        });
        let wanted = self.http.map(|_| config.http.congestion_control.algorithm());
        let mut proxies =
            config.http.trusted_proxies.iter().chain(config.http.proxy_protocol.iter()).peekable();
        let behind_proxy = wanted.is_some() && proxies.peek().is_some();
        let has_local_proxy = behind_proxy && proxies.any(is_loopback);
        let (copy, copied) = ledger::copies::newest(&config.node.data).unzip();
        let copied = copied.and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok());
        NodeCheckup {
            ledger_copy: copy.map(|path| path.display().to_string()),
            ledger_copy_unix_s: copied.map(|time| time.as_secs()),
            backs_up_to_bucket: !config.backup.interval.is_zero()
                && matches!(config.record.store, config::RecordStore::S3 { .. }),
            open_access: config.open_access().into_iter().map(str::to_owned).collect(),
            certificates: certificates.collect(),
            certificate_generation: credentials::acme::generation(&config),
            secrets: fingerprints(&config, salt).chain(trusted_cas(&config)).collect(),
            file_limit: gauge("process_max_fds"),
            max_connections: config.max_connections(),
            udp_buffer_bytes: sysctl("core/rmem_max"),
            // A proxy's connections get the host's default.
            congestion_control: wanted.and_then(|wanted| {
                transport::congestion::effective(wanted.filter(|_| !has_local_proxy)).ok()
            }),
            behind_proxy,
            role_limits: Some(config.cluster.role_limits),
            short_queues: has_local_proxy.then(has_short_queues),
            requests_bbr: wanted.map(|wanted| wanted.is_some()),
            disk_free_bytes: gauge("tidewater_disk_free_bytes"),
            control_backup_unix_s: time("tidewater_control_backup_timestamp_seconds"),
            ledger_backup_unix_s: time("tidewater_events_backup_timestamp_seconds"),
            rtmp_listen: self.rtmp.map(|address| address.to_string()),
            http_listen: self.http.map(|address| address.to_string()),
            webrtc: config.webrtc_listener().is_some(),
            http_tls: config.http.tls().is_some(),
            http_advertise: config.http.advertise.as_ref().map(|url| url.to_string()),
            ..NodeCheckup::default()
        }
    }
}

/// The last number of a kernel setting below `net`. Blocks.
fn sysctl(name: &str) -> Option<u64> {
    let text = std::fs::read_to_string(format!("/proc/sys/net/{name}")).ok()?;
    text.split_whitespace().last()?.parse().ok()
}

/// Blocks.
fn has_short_queues() -> bool {
    ["ipv4/tcp_notsent_lowat", "ipv4/tcp_rmem"]
        .into_iter()
        .all(|name| sysctl(name).is_some_and(|bytes| bytes <= SHORT_QUEUE_BYTES))
}

/// Whether `network` is of this host alone.
fn is_loopback(network: &Network) -> bool {
    let contains = |address: IpAddr| network.contains(address);
    (contains(Ipv4Addr::LOCALHOST.into()) && !contains(Ipv4Addr::UNSPECIFIED.into()))
        || (contains(Ipv6Addr::LOCALHOST.into()) && !contains(Ipv6Addr::UNSPECIFIED.into()))
}

/// Of the values that must be the same on all nodes that have them. Blocks.
fn fingerprints(config: &Config, salt: u64) -> impl Iterator<Item = (String, String)> {
    config::sharing::compared(config).into_iter().map(move |(key, value)| {
        let fingerprint = value.map_or(UNSET.to_owned(), |value| {
            let key = hmac::Key::new(hmac::HMAC_SHA256, &value);
            let tag = hmac::sign(&key, format!("tidewater checkup {salt}").as_bytes());
            tag.as_ref()[..4].iter().map(|byte| format!("{byte:02x}")).collect()
        });
        (key.to_owned(), fingerprint)
    })
}

/// A node that was left out of a CA replacement works until its next connection. Blocks.
fn trusted_cas(config: &Config) -> Option<(String, String)> {
    let all = Fingerprint::all_of_file(config.cluster.ca.as_deref()?).ok()?;
    Some(("cluster.ca".to_owned(), all.iter().map(ToString::to_string).collect()))
}
