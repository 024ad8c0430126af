//! Findings from the nodes' self-checks. Pure.

use std::collections::BTreeMap;

use config::sharing::SIGNING_KEYS;
use credentials::renewal::CA_WARN_BEFORE;

use super::{Check, Finding, VOTER_WITHOUT_ROLE, split_remedy};
use crate::view::{CertificateExpiry, Checkup, Cluster, MissingReason, NodeCheckup};

const DAY_S: u64 = 86_400;
/// Time before the expiry of a certificate from files from which that is a warning. Certbot renews at 30 days.
const WARN_BEFORE_S: u64 = 14 * DAY_S;
/// Age from which a backup is too old, as in the alerts.
const BACKUP_AGE_S: u64 = 2 * DAY_S;
const MIN_FREE_BYTES: u64 = 1 << 30;
/// Smallest UDP buffer that holds the key frames of many rooms.
const MIN_UDP_BUFFER_BYTES: u64 = 2 << 20;
const READ_THE_LOG: &str = "read the node's log, and see docs/runbook.md";

/// The finding of a queried node that reaches no other one, which explains most others.
pub(super) fn isolation(cluster: &Cluster, checkup: &Checkup) -> Option<Finding> {
    let ([own], [_, ..]) = (&checkup.nodes[..], &checkup.missing[..]) else { return None };
    let remedy = "check its network, and that UDP is allowed on the port of cluster.listen; then \
                  run tidewater doctor on another node";
    (cluster.source.as_deref() != Some("leader"))
        .then(|| Check::Nodes.error("it cannot reach any other node", remedy).at(&own.node))
}

/// All findings at `now_s`, without the faults that `cluster` already shows.
pub(super) fn findings(cluster: &Cluster, checkup: &Checkup, now_s: u64) -> Vec<Finding> {
    let mut findings = Vec::new();
    let is_stopped = |id: &str| cluster.nodes.iter().any(|row| row.id == id && row.stopped);
    let is_isolated = isolation(cluster, checkup).is_some();
    let missing = if is_isolated { &[] } else { &checkup.missing[..] };
    for missing in missing.iter().filter(|missing| !is_stopped(&missing.node)) {
        let finding = match missing.reason {
            MissingReason::Down => continue,
            MissingReason::OlderRelease => {
                Check::Versions.warning("its release has no self-check", "upgrade it")
            }
            MissingReason::Unreachable | MissingReason::TimedOut => Check::Nodes.error(
                "the queried node cannot reach it",
                "open the UDP port of cluster.listen between all nodes",
            ),
        };
        findings.push(finding.at(&missing.node));
    }
    for node in &checkup.nodes {
        let certificates = node.certificates.iter().filter_map(|it| certificate(it, now_s));
        let all = conditions(cluster, node).into_iter().chain(certificates).chain(limits(node));
        findings.extend(all.map(|finding| finding.at(&node.node)));
    }
    findings.dedup();
    findings.extend(secrets(&checkup.nodes));
    // No warning: scripts that expect a clean result must pass after an upgrade.
    if cluster.nodes.len() > 1 && checkup.nodes.iter().any(|it| it.role_limits == Some(false)) {
        findings.push(Check::Limits.ok(
            "every node can administer the cluster; see \"Limits by role\" in docs/operate/fleets.md",
        ));
    }
    if !is_isolated {
        findings.extend(backups(cluster, &checkup.nodes, now_s));
        findings.extend(ledger_copy(cluster, &checkup.nodes, now_s));
    }
    findings
}

fn conditions(cluster: &Cluster, node: &NodeCheckup) -> Vec<Finding> {
    let mut findings = Vec::new();
    for reason in &node.not_ready {
        let (message, remedy) = split_remedy(reason, READ_THE_LOG);
        findings.push(match reason.ends_with("is draining") {
            true => Check::Nodes
                .warning("it is draining", format!("tidewater cluster drain {} --undo", node.node)),
            false => Check::Nodes.error(format!("not ready: {message}"), remedy),
        });
    }
    let faults = cluster.nodes.iter().filter(|row| row.id == node.node).flat_map(|row| &row.faults);
    let is_known = |text: &&String| {
        faults.clone().any(|fault| fault.detail == **text)
            || text.contains("differs from the cluster")
            || text.starts_with("the direct path to")
            || text.ends_with(VOTER_WITHOUT_ROLE)
    };
    for warning in node.warnings.iter().filter(|text| !is_known(text)) {
        let (message, remedy) = split_remedy(warning, READ_THE_LOG);
        findings.push(Check::Nodes.warning(message, remedy));
    }
    // Public playback is an ordinary choice.
    for setting in
        node.open_access.iter().filter(|setting| !setting.starts_with("auth.allow_guests"))
    {
        findings.push(
            Check::Settings
                .warning(format!("{setting} requires no credentials"), "remove it in production"),
        );
    }
    findings
}

fn certificate(certificate: &CertificateExpiry, now_s: u64) -> Option<Finding> {
    let CertificateExpiry { key, expires_unix_s, automatic } = certificate;
    let remedy = match (key.as_str(), automatic) {
        ("cluster.ca", _) => "see \"Replace the CA\" in docs/operate/production.md",
        ("cluster.cert", _) => "see \"Node certificates\" in docs/operate/production.md",
        (_, true) => "see \"HTTPS certificates\" in docs/operate/production.md",
        (_, false) => "replace the file, or set acme.domains instead",
    };
    let margin_s = if key == "cluster.ca" { CA_WARN_BEFORE.as_secs() } else { WARN_BEFORE_S };
    match expires_unix_s.saturating_sub(now_s) {
        // A failed order is an error of its own.
        0 if *automatic && key != "cluster.cert" => Some(
            Check::Certificates.warning("it has no valid certificate for acme.domains yet", remedy),
        ),
        0 => Some(Check::Certificates.error(format!("{key} has expired"), remedy)),
        left_s if left_s < margin_s && !automatic => Some(
            Check::Certificates
                .warning(format!("{key} expires within {} days", left_s.div_ceil(DAY_S)), remedy),
        ),
        _ => None,
    }
}

fn limits(node: &NodeCheckup) -> Vec<Finding> {
    let mut findings = Vec::new();
    if let Some(limit) = node.file_limit.filter(|limit| *limit < node.max_connections) {
        let message = format!(
            "its open file limit is {limit}, for {} configured connections",
            node.max_connections
        );
        findings.push(
            Check::Limits
                .warning(message, "raise LimitNOFILE (ulimit -Hn), or lower http.max_connections"),
        );
    }
    if let Some(bytes) = node.udp_buffer_bytes.filter(|bytes| *bytes < MIN_UDP_BUFFER_BYTES) {
        let remedy =
            "install 90-tidewater.conf in /etc/sysctl.d, run sysctl --system, and restart the node";
        findings.push(
            Check::Limits.warning(format!("net.core.rmem_max is only {bytes} bytes"), remedy),
        );
    }
    findings.extend([congestion_control(node), proxy(node)].into_iter().flatten());
    if let Some(bytes) = node.disk_free_bytes.filter(|bytes| *bytes < MIN_FREE_BYTES) {
        let message = format!("the disk of node.data has {} MiB free", bytes >> 20);
        findings.push(Check::Limits.warning(message, "free or add space"));
    }
    findings
}

/// Only a setting without effect is a warning: scripts that expect a clean result must pass after an upgrade.
fn congestion_control(node: &NodeCheckup) -> Option<Finding> {
    let algorithm = node.congestion_control.as_deref().filter(|name| !name.starts_with("bbr"))?;
    let message = format!("viewers get TCP {algorithm}, which is slow on mobile links");
    let has_local_proxy = node.short_queues.is_some();
    let remedy = match (has_local_proxy, node.requests_bbr?) {
        (true, _) => "set net.ipv4.tcp_congestion_control = bbr, for the proxy on this host",
        (_, true) => {
            "run modprobe tcp_bbr, and install tidewater-modules.conf in /etc/modules-load.d"
        }
        (_, false) => "set http.congestion_control = \"bbr\"",
    };
    Some(match node.requests_bbr? {
        true => Check::Limits.warning(message, remedy),
        false => Check::Limits.ok(format!("{message}; {remedy}")),
    })
}

/// No warning: an edge cannot read the settings of another host, and `?q=auto` may have no users.
fn proxy(node: &NodeCheckup) -> Option<Finding> {
    let message = match node.short_queues {
        Some(false) => "the proxy on this host hides slow viewers from ?q=auto; install",
        None if node.behind_proxy => "for viewers on mobile links, the proxy's host needs",
        _ => return None,
    };
    Some(Check::Limits.ok(format!("{message} 90-tidewater-proxy.conf in /etc/sysctl.d")))
}

/// Secrets and settings that differ between the nodes that use them.
fn secrets(nodes: &[NodeCheckup]) -> Vec<Finding> {
    let mut groups: BTreeMap<&str, BTreeMap<&str, Vec<&str>>> = BTreeMap::new();
    for node in nodes {
        for (key, fingerprint) in &node.secrets {
            groups.entry(key).or_default().entry(fingerprint).or_default().push(&node.node);
        }
    }
    let differing = groups.into_iter().filter(|(_, values)| values.len() > 1);
    let finding = |(key, values): (&str, BTreeMap<&str, Vec<&str>>)| {
        let groups: Vec<_> =
            values.values().map(|nodes| format!("({})", nodes.join(", "))).collect();
        let message = format!("{key} differs between {}", groups.join(" and "));
        let decides_access = SIGNING_KEYS.contains(&key)
            || ["cluster.ca", "hooks.", "auth.", "admin."]
                .iter()
                .any(|start| key.starts_with(start));
        match decides_access {
            true => Check::Settings
                .error(message, "set the same value on all nodes, or finish its rotation"),
            false => Check::Settings
                .warning(message, "set the same value on all nodes, and restart them"),
        }
    };
    differing.map(finding).collect()
}

/// Whether a backup of a SQLite ledger survives its machine, in a cluster that does.
fn ledger_copy(cluster: &Cluster, nodes: &[NodeCheckup], now_s: u64) -> Option<Finding> {
    let holder = cluster.ledger.as_ref()?.node.as_deref()?;
    let others = nodes.iter().filter(|node| node.node != holder);
    let copies =
        others.filter_map(|it| Some((it.ledger_copy_unix_s?, &it.node, it.ledger_copy.as_ref()?)));
    let newest = copies.max().map(|(time, node, path)| (now_s.saturating_sub(time), node, path));
    if let Some((age_s, node, path)) = newest.filter(|(age_s, ..)| *age_s <= BACKUP_AGE_S) {
        let minutes = age_s / 60;
        return Some(
            Check::Backups
                .ok(format!("{node} has a copy of the ledger, {minutes} minutes old: {path}")),
        );
    }
    let is_safe = nodes.iter().any(|node| node.node == holder && node.backs_up_to_bucket);
    (cluster.members.len() > 1 && !is_safe).then(|| {
        Check::Backups.warning(
            format!("no other node has a recent copy of the ledger on {holder}"),
            "tidewater cluster config set backup.copy_interval=5m --restart",
        )
    })
}

fn backups(cluster: &Cluster, nodes: &[NodeCheckup], now_s: u64) -> Vec<Finding> {
    let control = nodes.iter().filter_map(|node| node.control_backup_unix_s).max();
    // PostgreSQL is backed up by its own tools.
    let holder = cluster.ledger.as_ref().and_then(|ledger| ledger.node.as_deref());
    let holder = nodes.iter().find(|node| Some(node.node.as_str()) == holder);
    let kinds = [
        Some(("control plane", control)),
        holder.map(|node| ("ledger", node.ledger_backup_unix_s)),
    ];
    let remedy = "set backup.interval, or with systemd enable tidewater-backup@node.timer; see \"Backup\" in docs/operate/recovery.md";
    let finding =
        |(what, time): (&str, Option<u64>)| match time.map(|time| now_s.saturating_sub(time)) {
            None => Check::Backups
                .warning(format!("no backup of the {what} by a node that is running now"), remedy),
            Some(age_s) if age_s > BACKUP_AGE_S => Check::Backups.warning(
                format!("the last backup of the {what} is {} days old", age_s / DAY_S),
                remedy,
            ),
            Some(age_s) => Check::Backups
                .ok(format!("the last backup of the {what} is {} min old", age_s / 60)),
        };
    kinds.into_iter().flatten().map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::Status;

    const NOW_S: u64 = 1000 * DAY_S;

    #[test]
    fn missing_bbr_names_its_remedy() {
        let status = |algorithm, requests| {
            let node = NodeCheckup {
                congestion_control: Some(String::from(algorithm)),
                requests_bbr: Some(requests),
                ..NodeCheckup::default()
            };
            congestion_control(&node).map(|it| it.status)
        };
        assert_eq!([status("bbr", true), status("bbr", false)], [None; 2]);
        assert_eq!(
            [status("cubic", true), status("cubic", false)],
            [Some(Status::Warning), Some(Status::Ok)]
        );
    }

    #[test]
    fn expiry_is_judged_by_who_renews() {
        for (key, days, automatic, expected) in [
            ("http.tls.cert", 0, false, Some(Status::Error)),
            ("http.tls.cert", 0, true, Some(Status::Warning)),
            ("http.tls.cert", 3, true, None),
            ("http.tls.cert", 13, false, Some(Status::Warning)),
            ("http.tls.cert", 14, false, None),
            ("cluster.ca", 179, false, Some(Status::Warning)),
        ] {
            let expiry = CertificateExpiry {
                key: key.to_owned(),
                expires_unix_s: NOW_S + days * DAY_S,
                automatic,
            };
            assert_eq!(
                certificate(&expiry, NOW_S).map(|finding| finding.status),
                expected,
                "{expiry:?}"
            );
        }
    }

    #[test]
    fn newest_backup_of_any_node_counts() {
        let status = |ages_s: [u64; 2]| {
            let node = |age_s| NodeCheckup {
                control_backup_unix_s: Some(NOW_S - age_s),
                ..NodeCheckup::default()
            };
            backups(&Cluster::default(), &ages_s.map(node), NOW_S)[0].status
        };
        assert_eq!(status([9 * DAY_S, DAY_S]), Status::Ok);
        assert_eq!(status([9 * DAY_S, 3 * DAY_S]), Status::Warning);
    }
}
