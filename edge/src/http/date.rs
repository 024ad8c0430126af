//! The `Date` header of responses that hyper does not write (RFC 9110, 6.6.1).

use std::cell::RefCell;
use std::time::{Duration, UNIX_EPOCH};

use http::HeaderValue;

thread_local! {
    static LATEST: RefCell<(u64, HeaderValue)> =
        const { RefCell::new((u64::MAX, HeaderValue::from_static(""))) };
}

/// The current date, formatted once a second.
pub(crate) fn now() -> HeaderValue {
    let second = base::clock::unix_s();
    LATEST.with_borrow_mut(|latest| {
        if latest.0 != second {
            let text = httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_secs(second));
            *latest = (second, HeaderValue::try_from(text).expect("a date is ASCII"));
        }
        latest.1.clone()
    })
}
