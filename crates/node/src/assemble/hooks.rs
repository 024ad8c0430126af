//! The webhooks of a node, out of the configuration.

use ::hooks::{Format, Hooks, Metrics, Review};
use anyhow::Context as _;

use super::Plan;
use crate::{
    config::{Config, HookFallback, HookFormat, ReviewFallback, Secret},
    telemetry::NodeMetrics,
};

/// Begins them, where there is a URL.
///
/// # Errors
/// When the URL or the certificates cannot be used, naming the key to change.
pub(super) fn start(
    plan: &Plan,
    config: &Config,
    metrics: &NodeMetrics,
) -> anyhow::Result<Option<Hooks>> {
    let settings = &config.hooks;
    if !settings.is_on() {
        return Ok(None);
    }
    let bytes = |secret: &Option<Secret>| {
        secret.as_ref().map(|secret| secret.reveal().as_bytes().to_vec()).unwrap_or_default()
    };
    let hooks = ::hooks::Config {
        url: settings.url.as_ref().map(|url| url.to_string()).unwrap_or_default(),
        secret: bytes(&settings.secret),
        backup_secret: bytes(&settings.backup_secret),
        kinds: settings.kinds(),
        format: match settings.format {
            HookFormat::Tidewater => Format::Tidewater,
            HookFormat::Srs => Format::Srs,
            HookFormat::Nginx => Format::Nginx,
        },
        timeout: *settings.timeout,
        fail_open: settings.on_failure == HookFallback::Allow,
        review_timeout: *settings.review_timeout,
        review_fallback: match settings.on_review_failure {
            ReviewFallback::Hold => Review::Hold,
            ReviewFallback::Allow => Review::Allow,
            ReviewFallback::Deny => Review::Deny,
        },
        allow_private: settings.allow_private,
        ca: settings.ca.clone(),
        node: plan.id.to_string(),
    };
    let mut options = ::hooks::Options::default();
    options.routes = settings.routes();
    options.update_interval = *settings.update_interval;
    options.renames = settings.rename;
    let metrics = Metrics::register(&metrics.registry)?;
    Ok(Some(Hooks::start_with(hooks, options, metrics).context("hooks.url")?))
}
