//! The first node of a cluster: its CA, secrets and configuration.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::SystemTime,
};

use anyhow::Context as _;
use wire::identity::authority::{Authority, Holder, NODE_VALIDITY};

use super::{FILES, Keys, Layout, new_secret};
use crate::{
    assemble::address::default_route,
    config::{Config, Role, draft::Draft},
};

/// Writes a new node with the settings of `draft`. After an error there is none.
///
/// # Errors
/// Invalid settings, or files that cannot be written.
pub(crate) fn create(layout: &Layout, mut draft: Draft) -> anyhow::Result<()> {
    layout.add_defaults(&mut draft);
    let given = draft.preview()?;
    anyhow::ensure!(
        given.has(Role::Control),
        "node.roles: the first node requires the control role"
    );
    let id = given.node.id.clone().context("node.id is empty")?;
    let own = SocketAddr::new(own_ip(*given.cluster.listen), given.cluster.listen.port());
    let advertise = given.cluster.advertise.as_ref().map_or(own.to_string(), ToString::to_string);
    draft.default_to("cluster.control", format!("{id}@{advertise}"));
    add_listeners(&mut draft, &given, &advertise);
    draft.default_to("cluster.role_limits", true);
    draft.default_to("backup.copy_interval", "5m");
    draft.default_to("auth.token_secret", new_secret());
    draft.default_to("room.shop_key", new_secret());
    layout.prepare(&draft, false)?;
    let authority = Authority::create(SystemTime::now())?;
    let holder = Holder { node: &id, roles: Some(Role::set(given.node.roles.iter().copied())) };
    let issued = authority.issue(holder, &[], SystemTime::now(), NODE_VALIDITY)?;
    let (ca, ca_key) = (authority.cert_pem(), authority.key_pem());
    layout.write(
        draft,
        &Keys { ca, ca_key: Some(&ca_key), cert: issued.cert_pem(), key: issued.key_pem() },
        false,
    )?;
    // Nothing has used these files yet, and with them a corrected command would be ignored.
    layout.load().map(drop).inspect_err(|_| {
        let _ = std::fs::remove_file(&layout.config);
        let _ = std::fs::remove_dir_all(layout.folder().join(FILES));
    })
}

fn add_listeners(draft: &mut Draft, given: &Config, advertise: &str) {
    draft.default_to("rtmp.listen", "[::]:1935");
    // A node that is bound to one address may share its machine, so these follow it.
    let rtmp = Some(given.rtmp.listen.ip()).filter(|ip| !ip.is_unspecified());
    draft.default_to(
        "srt.listen",
        SocketAddr::new(rtmp.unwrap_or(Ipv6Addr::UNSPECIFIED.into()), 9000),
    );
    let http = Some(given.http.listen.ip()).filter(|ip| !ip.is_unspecified());
    draft.default_to(
        "webrtc.listen",
        SocketAddr::new(http.unwrap_or(Ipv6Addr::UNSPECIFIED.into()), 8189),
    );
    draft.default_to("webrtc.convert_audio", true);
    draft.default_to("webrtc.adapt", true);
    draft.default_to("transcode.open_gop", true);
    draft.default_to("http.congestion_control", "bbr");
    draft.default_to("pages.protocol", "auto");
    // Thousands of phones share the address of a carrier's NAT.
    draft.default_to("room.max_guests_per_address", 5_000);
    draft.default_to("limits.questions_per_address", 3_000);
    draft.default_to("limits.qoe_per_address", 10_000);
    draft.default_to(
        "http.listen",
        if given.http.tls().is_some() { "[::]:443" } else { "[::]:8080" },
    );
    if given.public_host().is_none() {
        let bound = given.http.listen.ip();
        let own = advertise.rsplit_once(':').map_or(advertise, |(host, _)| host);
        draft.default_to(
            "public.host",
            if bound.is_unspecified() { own.to_owned() } else { bound.to_string() },
        );
    }
}

/// The address of `listen`, or for a wildcard that of the default route.
fn own_ip(listen: SocketAddr) -> IpAddr {
    let bound = Some(listen.ip()).filter(|ip| !ip.is_unspecified());
    bound.or_else(default_route).unwrap_or_else(|| {
        eprintln!("warning: this machine has no default route; other nodes can join only if you pass --advertise");
        Ipv4Addr::LOCALHOST.into()
    })
}
