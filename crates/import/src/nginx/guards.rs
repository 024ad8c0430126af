//! Directives of the `http` block that may keep a client out.
//!
//! Any module can add one. So the location of an HLS folder may hold only directives that are known to be harmless;
//! elsewhere, those that are known to restrict are looked for.

use crate::syntax::Directive;

/// By the start of their names.
const RESTRICTING: &str = "deny auth_ secure_link valid_referers satisfy internal access_by_ rewrite_by_ \
    ssl_verify_client js_ perl return rewrite";
const HARMLESS: &str = "root alias types default_type add_header more_set_headers expires etag charset index autoindex \
    if_modified_since access_log error_log log_ sendfile tcp_ aio directio output_buffers open_file_cache gzip \
    chunked_ keepalive_ client_ send_timeout limit_rate max_ranges error_page allow set include proxy_set_header";

/// Those in and below `directive` that are known to restrict.
pub(super) fn known(directive: &Directive) -> Vec<&Directive> {
    if is_exempt(directive) {
        return Vec::new();
    }
    let own = Some(directive).filter(|it| is_among(it, RESTRICTING) && it.arg(0) != "off");
    own.into_iter().chain(directive.children().iter().flat_map(known)).collect()
}

/// Those in and below `directive` that are not known to be harmless.
pub(super) fn unknown(directive: &Directive) -> Vec<&Directive> {
    match &*directive.name {
        _ if is_exempt(directive) || is_among(directive, HARMLESS) => Vec::new(),
        "if" | "location" | "limit_except" => {
            directive.children().iter().flat_map(unknown).collect()
        }
        "try_files" if !changes_path(directive) => Vec::new(),
        _ if directive.arg(0) == "off" => Vec::new(),
        _ => vec![directive],
    }
}

/// Whether it may serve another file than the one that the URL names.
pub(super) fn changes_path(directive: &Directive) -> bool {
    match &*directive.name {
        "rewrite" => true,
        "try_files" => directive.arg(0) != "$uri",
        "root" | "alias" => directive.arg(0).contains('$'),
        _ => false,
    }
}

/// A redirect to HTTPS, a CORS preflight, or a rule for the methods that players do not use.
fn is_exempt(directive: &Directive) -> bool {
    let text = directive.args.join(" ");
    match &*directive.name {
        "return" => text.ends_with("$request_uri") && text.contains(" https://"),
        "if" => text.contains("$request_method") && text.contains("OPTIONS") && !text.contains('!'),
        "limit_except" => directive.args.iter().any(|method| method == "GET"),
        _ => false,
    }
}

fn is_among(directive: &Directive, starts: &str) -> bool {
    starts.split_whitespace().any(|start| directive.name.starts_with(start))
}
