//! Admission of viewers: all where guests are allowed, else by the credentials of the request.
//!
//! A token (`?token=`) or signed URL opens everything of its room. Playlists hand it on to the URIs in them
//! ([`media::playlist::query`]), so players send it with each request. Cookies that hold it, as playlists of
//! earlier builds set them, are accepted too.

use std::net::IpAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use auth::{Access, AuthError, Claims, Credentials};
use http::HeaderMap;
use http::header::COOKIE;
use wire::RoomId;

use crate::query::Query;

/// The cookie's name.
const COOKIE_NAME: &str = "watch_token";

/// Lets a viewer of `room` in, or says why not. Waits for the issuer's newer keys where they may help.
///
/// # Errors
/// [`AuthError`].
pub(crate) async fn admit(
    access: &Access,
    room: &RoomId,
    query: Option<&str>,
    headers: &HeaderMap,
    address: IpAddr,
) -> Result<Claims, AuthError> {
    let judge = || judge(access, room, query, headers, address);
    match judge() {
        Err(AuthError::UnknownKey) if access.keyring.renewed().await => judge(),
        judged => judged,
    }
}

/// As [`admit`], with the keys that are known now.
///
/// # Errors
/// [`AuthError`].
pub(crate) fn judge(
    access: &Access,
    room: &RoomId,
    query: Option<&str>,
    headers: &HeaderMap,
    address: IpAddr,
) -> Result<Claims, AuthError> {
    let now_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let from = Some(address);
    let credentials = Credentials {
        token: Query::new(query).get("token"),
        query: query.unwrap_or_default(),
        from,
    };
    match access.watch(room, credentials, now_s) {
        Err(AuthError::Missing) => {
            let kept = kept(headers).ok_or(AuthError::Missing)?;
            // A token as it is; of a signed URL the query.
            let token = (!kept.contains('=')).then_some(kept);
            access.watch(room, Credentials { token, query: kept, from }, now_s)
        }
        judged => judged,
    }
}

/// The credentials in the cookie of an earlier answer.
fn kept(headers: &HeaderMap) -> Option<&str> {
    let cookies = headers.get_all(COOKIE).into_iter().filter_map(|value| value.to_str().ok());
    let mut pairs =
        cookies.flat_map(|value| value.split(';')).filter_map(|pair| pair.split_once('='));
    pairs.find(|(name, _)| name.trim() == COOKIE_NAME).map(|(_, value)| value.trim())
}

#[cfg(test)]
mod tests {
    use auth::TxKeys;

    use super::*;

    #[test]
    fn a_cookie_opens_its_room_only() {
        let keys = TxKeys { primary: "key".to_owned(), backup: None, grace_s: 0 };
        let access = Access { play: Some(keys.clone()), ..Access::default() };
        let [room, other] = ["live/c", "live/d"].map(|room| RoomId::parse(room).unwrap());
        let (signed, here) = (keys.sign(&room, u64::from(u32::MAX)), IpAddr::from([192, 0, 2, 1]));
        let query = format!("_HLS_msn=1&{signed}");
        let mut headers = HeaderMap::new();
        assert!(judge(&access, &room, Some(&query), &headers, here).is_ok());
        assert_eq!(judge(&access, &room, None, &headers, here).err(), Some(AuthError::Missing));
        headers.insert(COOKIE, format!("a=b; {COOKIE_NAME}={signed}").parse().unwrap());
        assert!(judge(&access, &room, None, &headers, here).is_ok());
        assert_eq!(
            judge(&access, &other, None, &headers, here).err(),
            Some(AuthError::BadSignature)
        );
    }
}
