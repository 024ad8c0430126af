//! Bodies of the fuzz targets, which the test of their corpora shares.

use std::time::{Duration, Instant};

use srt::handshake::{Acceptor, Caller};
use srt::{Datagrams, Options, Url};

/// Changes to the datagrams of a valid session, which so gets past the cookie and the socket IDs.
struct Damage<'a>(&'a [u8]);

impl Damage<'_> {
    /// For each datagram, the input has a number of copies, a length, and bytes to XOR with their offset and count.
    fn apply(&mut self, out: &mut Datagrams) -> Vec<Vec<u8>> {
        let mut damaged = Vec::new();
        for datagram in std::mem::take(out).iter() {
            let Some(&[copies, length, offset, count]) = self.0.split_off(..4) else { break };
            let mut datagram = datagram.to_vec();
            if length > 0 {
                datagram.resize(usize::from(length) - 1, 0);
            }
            let mask = self.0.split_off(..usize::from(count % 32)).unwrap_or_default();
            datagram
                .iter_mut()
                .skip(offset.into())
                .zip(mask)
                .for_each(|(byte, mask)| *byte ^= mask);
            damaged.extend(std::iter::repeat_n(datagram, usize::from(copies % 3)));
        }
        damaged
    }
}

/// A handshake and data in both directions. A first byte of 255 adds encryption, whose key derivation is slow.
pub(crate) fn srt_session(data: &[u8]) {
    let [mode, damage @ ..] = data else { return };
    let _ = session((*mode == u8::MAX).then(|| "correct horse".to_owned()), Damage(damage));
}

fn session(passphrase: Option<String>, mut damage: Damage<'_>) -> Option<()> {
    let (mut now, address, mut out) =
        (Instant::now(), "[::1]:1".parse().ok()?, Datagrams::default());
    let options = Options { passphrase, stream_id: "live/a".to_owned(), ..Options::default() };
    let mut caller = Caller::new(now, address, options.clone(), [7, i32::MAX as u32 - 5]);
    let acceptor = Acceptor::new(now);
    caller.request(now, &mut out);
    acceptor.receive(now, address, &damage.apply(&mut out).pop()?, &mut out);
    caller.receive(now, &damage.apply(&mut out).pop()?, &mut out);
    let request = acceptor.receive(now, address, &damage.apply(&mut out).pop()?, &mut out)?;
    let listener = request.accept(now, &options, 9, &mut out).ok()?;
    let mut ends = [caller.receive(now, &damage.apply(&mut out).pop()?, &mut out)?.ok()?, listener];
    let (mut received, mut read) = (0, 0);
    for step in 0..100 {
        now += Duration::from_millis(if damage.0.len() < 4 { 500 } else { 30 });
        let end = &mut ends[step % 2];
        for datagram in damage.apply(&mut out) {
            received += datagram.len();
            end.receive(now, &datagram, &mut out);
        }
        end.write(vec![0x47; 188].into());
        end.tick(now, &mut out);
        read += end.read().len();
        assert!(read <= received && end.stats().unrecovered < 1 << 40);
        assert!(out.iter().all(|datagram| datagram.len() <= 1_472));
    }
    Some(())
}

/// The URL of a source or a target.
pub(crate) fn srt_url(data: &[u8]) {
    let Ok(url) = Url::parse(&String::from_utf8_lossy(data), None) else { return };
    let Options { key_bytes, stream_id, passphrase, .. } = &url.options;
    assert!([16, 24, 32].contains(key_bytes) && stream_id.len() <= 512);
    assert!(passphrase.as_ref().is_none_or(|it| (10..=80).contains(&it.len())));
}
