//! Connects to the first of several addresses that answers, as RFC 8305 has it.
//!
//! In: the addresses behind a name. Out: one connection. The families take turns, and a silent address delays
//! the next one by [`ATTEMPT_DELAY`].

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

/// Time after which the next address is tried too (RFC 8305, section 5).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);
/// Most addresses tried for one request; further ones are left out.
const MAX_ADDRESSES: usize = 8;

/// Runs `connect` on the addresses until one succeeds; the remaining attempts are abandoned.
///
/// # Errors
/// The last failure, when none succeeds.
pub(crate) async fn first<T, E, F>(
    addresses: Vec<SocketAddr>,
    connect: impl Fn(SocketAddr) -> F,
) -> Result<T, E>
where
    T: Send + 'static,
    E: From<io::Error> + Send + 'static,
    F: Future<Output = Result<T, E>> + Send + 'static,
{
    let mut last = io::Error::new(io::ErrorKind::NotFound, "it has no address").into();
    let mut left = alternating(addresses).into_iter().take(MAX_ADDRESSES);
    let mut attempts = JoinSet::new();
    loop {
        if let Some(address) = left.next() {
            attempts.spawn(connect(address));
        }
        tokio::select! {
            ended = attempts.join_next() => match ended {
                Some(Ok(Ok(connection))) => return Ok(connection),
                Some(Ok(Err(error))) => last = error,
                Some(Err(panic)) => last = io::Error::other(panic).into(),
                None => return Err(last),
            },
            () = sleep(ATTEMPT_DELAY), if left.len() > 0 => {}
        }
    }
}

/// The addresses in their order, but IPv6 and IPv4 in turns, so that a dead family delays little.
fn alternating(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let Some(first) = addresses.first().copied() else { return addresses };
    let (same, other): (Vec<_>, Vec<_>) =
        addresses.into_iter().partition(|address| address.is_ipv6() == first.is_ipv6());
    let (mut same, mut other) = (same.into_iter(), other.into_iter());
    let mut ordered = Vec::with_capacity(same.len() + other.len());
    while same.len() + other.len() > 0 {
        ordered.extend(same.next());
        ordered.extend(other.next());
    }
    ordered
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    fn addresses(texts: &[&str]) -> Vec<SocketAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn address_families_alternate() {
        let given = addresses(&["[::1]:1", "[::2]:1", "10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1"]);
        let expected = addresses(&["[::1]:1", "10.0.0.1:1", "[::2]:1", "10.0.0.2:1", "10.0.0.3:1"]);
        assert_eq!(alternating(given), expected);
    }

    #[tokio::test(start_paused = true)]
    async fn silent_address_delays_the_next_by_250_ms() {
        let started = Instant::now();
        let connect = |address: SocketAddr| async move {
            match address.port() {
                1 => std::future::pending().await,
                2 => Err(io::Error::from(io::ErrorKind::ConnectionRefused)),
                port => Ok(port),
            }
        };
        let given = addresses(&["10.0.0.1:1", "10.0.0.1:2", "10.0.0.1:3"]);
        assert_eq!(first(given, connect).await.unwrap(), 3);
        assert_eq!(started.elapsed(), ATTEMPT_DELAY);
        let refused = first(addresses(&["10.0.0.1:2"]), connect).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        assert!(first(Vec::new(), connect).await.is_err());
    }
}
