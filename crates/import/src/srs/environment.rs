//! The `SRS_…` environment variables, which override the file. Containers often get their callbacks in this way.

use super::DEFAULT_VHOST;
use crate::syntax::Directive;

/// The blocks that a variable can name, at the first and at the second level.
const BLOCKS: [&[&str]; 2] = [
    &["vhost", "rtmp", "http_api", "http_server", "rtc_server", "srt_server"],
    &["http_hooks", "http_remux", "hls", "dvr", "rtc", "srt", "auth", "https", "tcp"],
];

/// Sets the directive of each variable, whose name is its path: `SRS_VHOST_HLS_ENABLED`.
pub(super) fn apply(root: &mut Directive, env: &[(String, String)]) {
    for (variable, value) in env.iter().filter(|(_, value)| !value.is_empty()) {
        let Some(path) = variable.strip_prefix("SRS_").map(str::to_lowercase) else { continue };
        let (mut block, mut name) = (&mut *root, &*path);
        for names in BLOCKS {
            let split = |it: &&'static str| Some((*it, name.strip_prefix(it)?.strip_prefix('_')?));
            let Some((outer, rest)) = names.iter().find_map(split) else { break };
            let label = if outer == "vhost" { DEFAULT_VHOST } else { "" };
            (block, name) = (block.enter(Directive::of_variable(variable, outer, label)), rest);
        }
        let mut directive = Directive::of_variable(variable, name, value);
        if name == "passphrase" {
            directive.args = vec![value.clone()];
        }
        block.replace(directive);
    }
}
