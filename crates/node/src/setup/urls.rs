//! The URLs that `init` prints. Their tokens are signed with the node's secret, so the node need not run yet.

use std::{fmt, path::PathBuf};

use auth::{Audience, Capability, Claims, Role};
use serde::Serialize;
use wire::RoomId;

use crate::config::{self, Config};

const ROOM: &str = "live/main";
const LIFETIME_DAYS: u64 = 30;

/// Addresses for a first stream.
#[derive(Debug, Serialize)]
pub(crate) struct Urls {
    push_url: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    studio_url: Option<String>,
    watch_url: String,
    hls_url: String,
    expires_unix_s: u64,
    console_url: String,
    admin_token_file: Option<PathBuf>,
    /// Roles that the URLs need and this node lacks.
    #[serde(skip)]
    missing_roles: Vec<&'static str>,
}

impl Urls {
    /// None if the configuration lacks a public name or a token secret.
    ///
    /// # Errors
    /// If the secret is unusable.
    pub(crate) fn of(config: &Config) -> anyhow::Result<Option<Self>> {
        let (Some(push), Some(base), Some(secret)) =
            (config.push_address(), config.viewer_url(), &config.auth.token_secret)
        else {
            return Ok(None);
        };
        let (room, now_s) = (RoomId::parse(ROOM)?, base::clock::unix_s());
        let expires_unix_s = now_s + LIFETIME_DAYS * 86_400;
        let query = |role| {
            let claims = Claims {
                role,
                capabilities: None,
                id: Some(format!("{:032x}", rand::random::<u128>())),
                issued_s: Some(now_s),
                issuer: config.auth.issuer.clone(),
                audience: config.auth.audience.clone().map(Audience::One),
                is_signed_url: false,
                ..Claims::of_signed_url(&room, Capability::Watch, expires_unix_s)
            };
            auth::sign(&claims, None, secret.reveal().as_bytes())
                .map(|token| format!("?token={token}"))
        };
        let viewer = if config.auth.allow_guests { String::new() } else { query(Role::Guest)? };
        let publisher = query(Role::Publisher)?;
        Ok(Some(Self {
            push_url: format!("{}://{push}/{room}{publisher}", config.push_scheme()),
            studio_url: config
                .webrtc
                .listen
                .map(|_| format!("{base}/studio/{room}{}", publisher.replace('?', "#"))),
            watch_url: format!("{base}/watch/{room}{}", viewer.replace('?', "#")),
            hls_url: format!("{base}/{room}.m3u8{viewer}"),
            expires_unix_s,
            console_url: format!("http://{}/console", config.admin.listen),
            admin_token_file: config
                .secret_files
                .iter()
                .find(|file| file.ends_with("admin.token"))
                .cloned(),
            missing_roles: [config::Role::Origin, config::Role::Edge]
                .into_iter()
                .filter(|role| !config.has(*role))
                .map(config::Role::name)
                .collect(),
        }))
    }
}

impl fmt::Display for Urls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { push_url, watch_url, hls_url, console_url, .. } = self;
        writeln!(f, "push     {push_url}")?;
        if let Some(studio_url) = &self.studio_url {
            writeln!(f, "studio   {studio_url}")?;
        }
        writeln!(f, "watch    {watch_url}\nHLS      {hls_url}\nconsole  {console_url}")?;
        if let Some(file) = &self.admin_token_file {
            writeln!(f, "         sign in with the token in {}", file.display())?;
        }
        for role in &self.missing_roles {
            let urls = if *role == "edge" { "watch and HLS URLs" } else { "push URL" };
            writeln!(
                f,
                "\nThis node has no {role} role. Add a node that does, and use its address in the \
                 {urls}."
            )?;
        }
        writeln!(
            f,
            "\nThe tokens in these URLs are valid for {LIFETIME_DAYS} days. For a permanent key: \
             tidewater key create {ROOM}"
        )
    }
}
