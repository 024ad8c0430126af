//! `ETag` and `If-Match`: changes that hold only if there was no other one in between.
//!
//! In: what stands now, and the condition of a request (RFC 9110, 13.1.1). Out: whether to go on, and the problem
//! otherwise. The change itself is conditional too, at the leader: what happens between the look here and there is
//! found. Pure.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use http::{HeaderMap, HeaderValue, StatusCode, header};
use wire::{Epoch, control::Denial};

use super::ApiResult;
use crate::problem::Problem;

/// The tag of a room at its home.
pub(super) fn of_epoch(epoch: Epoch) -> HeaderValue {
    tag(epoch.0)
}

/// The tag of a denial, or of none. Equal on all nodes of a build.
pub(super) fn of_denial(denial: Option<&Denial>) -> HeaderValue {
    let Some(denial) = denial else { return tag(0) };
    let mut digest = DefaultHasher::new();
    (denial.before_unix_s, denial.until_unix_s, denial.set_unix_s, &denial.reason)
        .hash(&mut digest);
    tag(digest.finish().max(1))
}

fn tag(number: u64) -> HeaderValue {
    HeaderValue::try_from(format!("\"{number:x}\"")).expect("digits and quotes are visible ASCII")
}

/// Whether there is a condition, which then holds.
///
/// # Errors
/// 412 if it does not.
pub(super) fn holds(headers: &HeaderMap, now: &HeaderValue) -> ApiResult<bool> {
    let mut asked = headers.get_all(header::IF_MATCH).into_iter().peekable();
    if asked.peek().is_none() {
        return Ok(false);
    }
    let tags = asked.flat_map(|list| list.as_bytes().split(|byte| *byte == b','));
    let fits = |tag: &[u8]| tag == b"*" || tag == now.as_bytes();
    if tags.map(<[u8]>::trim_ascii).any(fits) { Ok(true) } else { Err(changed()) }
}

/// The resource was changed in between.
pub(super) fn changed() -> Problem {
    let what = "the resource has changed since you read it; read it again and retry if the change \
                is still needed";
    Problem::new(StatusCode::PRECONDITION_FAILED, what)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn if_match_compares_etags() {
        let denial = |until_unix_s| Denial {
            before_unix_s: 0,
            until_unix_s,
            set_unix_s: 1,
            reason: String::new(),
        };
        let now = of_denial(Some(&denial(5)));
        let holds = |tags: &[&HeaderValue]| {
            let mut headers = HeaderMap::new();
            for tag in tags {
                headers.append(header::IF_MATCH, (*tag).clone());
            }
            holds(&headers, &now).map_err(|problem| problem.status().as_u16())
        };
        assert_eq!(holds(&[]), Ok(false));
        assert_eq!(holds(&[&now]), Ok(true));
        assert_eq!(holds(&[&HeaderValue::from_static("*")]), Ok(true));
        assert_eq!(holds(&[&of_denial(Some(&denial(6)))]), Err(412));
        assert_eq!(holds(&[&of_denial(None)]), Err(412));
        assert_eq!(holds(&[&of_denial(None), &now]), Ok(true));
        assert_eq!(of_epoch(Epoch(31)), "\"1f\"");
    }
}
