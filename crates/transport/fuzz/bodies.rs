//! Bodies of the fuzz targets, shared with the test that replays their corpora.

use transport::proxy_header;

/// The first bytes of a balancer's connection: a header does not depend on what follows it, and no part of it
/// is taken for a whole one.
pub(crate) fn proxy_header(data: &[u8]) {
    let Ok(Some(header)) = proxy_header::parse(data) else { return };
    let exact = proxy_header::parse(&data[..header.len]);
    assert_eq!(exact.expect("the same header"), Some(header));
    let partial = proxy_header::parse(&data[..header.len - 1]);
    assert_eq!(partial.expect("the same header, cut short"), None);
}
