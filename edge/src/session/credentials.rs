//! The credentials of a viewer: a token (`token=`) or a signed URL, which give access to everything of a room.

use std::net::IpAddr;

use auth::{Access, AuthError, Claims};
use base::RoomId;

use crate::query::Query;

/// The credentials that a client presents.
#[derive(Clone, Copy, Default)]
pub struct Credentials<'a> {
    /// The query of its URL, without `?`. The `on_play` webhook may receive it too.
    pub query: &'a str,
    /// A token or the query of a signed URL from elsewhere, such as a cookie. Used if the query has neither.
    pub fallback: Option<&'a str>,
}

impl Credentials<'_> {
    pub(super) fn verify(
        self,
        access: &Access,
        room: &RoomId,
        address: IpAddr,
    ) -> Result<Claims, AuthError> {
        let verify = |token, query| {
            let credentials = auth::Credentials { token, query, from: Some(address) };
            access.watch(room, credentials, base::clock::unix_s())
        };
        // Some players append `?token=…` to each URL of a playlist, although it has a query already.
        let token = Query::new(Some(self.query)).get("token").and_then(|it| it.split('?').next());
        match (verify(token, self.query), self.fallback) {
            (Err(AuthError::Missing), Some(other)) => {
                verify((!other.contains('=')).then_some(other), other)
            }
            (verified, _) => verified,
        }
    }
}

impl std::fmt::Debug for Credentials<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use auth::TxKeys;

    use super::*;

    #[test]
    fn fallback_opens_its_room_only() {
        let keys = TxKeys { primary: "key".to_owned(), backup: None, grace_s: 0 };
        let access = Access { play: Some(keys.clone()), ..Access::default() };
        let [room, other] = ["live/c", "live/d"].map(|room| RoomId::parse(room).unwrap());
        let (signed, here) = (keys.sign(&room, u64::from(u32::MAX)), IpAddr::from([192, 0, 2, 1]));
        let error = |room, query, fallback| {
            Credentials { query, fallback }.verify(&access, room, here).err()
        };
        let query = format!("_HLS_msn=1&{signed}");
        assert_eq!(error(&room, &query, None), None);
        assert_eq!(error(&room, "", None), Some(AuthError::Missing));
        assert_eq!(error(&room, "", Some(&signed)), None);
        assert_eq!(error(&other, "", Some(&signed)), Some(AuthError::BadSignature));
    }
}
