//! Downloads, decrypts and demultiplexes the segments of one playlist: MPEG-TS, fragmented MP4 or packed AAC.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use aes::Aes128;
use aes::cipher::{BlockCipherDecrypt as _, KeyInit as _};
use bytes::Bytes;
use media::codec::aac::packed;
use media::packet::Packet;
use media::playlist::remote::{Resource, Segment};
use media::{fmp4, ts};
use tokio::time::{sleep, timeout};
use transport::http_url::HttpUrl;

use crate::protocols::pull::failure::Failure;
use crate::protocols::pull::http::{Client, Fetched};
use crate::protocols::pull::url::{SourceUrl, redirected};

/// 20 s at 25 Mbit/s; a larger segment is refused.
const MAX_SEGMENT_BYTES: usize = 64 << 20;
const MAX_KEY_BYTES: usize = 4096;
/// Time limit for the head of a response. A slow body shows as a lack of media.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Pauses before the repetitions of a failed request.
const RETRY_PAUSES_MS: [u64; 3] = [100, 400, 1_000];

#[derive(Default)]
pub(super) struct Segments {
    /// The last init segment, and the last key.
    init: Option<(Arc<Resource>, Bytes)>,
    key: Option<(Arc<str>, Aes128)>,
    transport_stream: ts::demux::Demuxer,
}

impl Segments {
    pub(super) async fn load(
        &mut self,
        client: &Client,
        base: &HttpUrl,
        (number, segment): (u64, &Segment),
        is_discontinuous: bool,
    ) -> Result<Vec<Packet>, Failure> {
        // A restarted server may reuse its names.
        if is_discontinuous {
            *self = Self::default();
        }
        self.init.take_if(|(known, _)| Some(&*known) != segment.init.as_ref());
        if let (None, Some(init)) = (&self.init, &segment.init) {
            self.init = Some((Arc::clone(init), self.fetch(client, base, init, number).await?));
        }
        let bytes = self.fetch(client, base, &segment.resource, number).await?;
        self.demux(&bytes)
    }

    fn demux(&mut self, segment: &Bytes) -> Result<Vec<Packet>, Failure> {
        let init = self.init.as_ref().map_or(&[][..], |(_, bytes)| bytes);
        // The first box is short.
        if init.starts_with(&[0]) {
            return Ok(fmp4::demux::Demuxer::new(init)?.segment(segment)?);
        }
        if let Some(packets) = packed::demux(segment.clone()) {
            return Ok(packets);
        }
        let (demuxer, mut packets) = (&mut self.transport_stream, Vec::new());
        demuxer.push(init, &mut packets);
        demuxer.push(segment, &mut packets);
        demuxer.finish(&mut packets);
        let why = "it is not MPEG-TS, fragmented MP4 or AAC".to_owned();
        Ok(demuxer
            .has_program()
            .then_some(packets)
            .ok_or(media::Error::Invalid { what: "HLS segment", why })?)
    }

    async fn fetch(
        &mut self,
        client: &Client,
        base: &HttpUrl,
        Resource { uri, range, key }: &Resource,
        number: u64,
    ) -> Result<Bytes, Failure> {
        let (_, mut bytes) =
            download(client, &resolve(base, uri)?, range.as_ref(), MAX_SEGMENT_BYTES).await?;
        let Some((uri, iv)) = key else { return Ok(bytes.into()) };
        let wrong =
            || Failure::Unusable("the playlist's key does not decrypt its segments".to_owned());
        let cipher = match self.key.take().filter(|(known, _)| known == uri) {
            Some((_, cipher)) => cipher,
            None => {
                let (_, key) = download(client, &resolve(base, uri)?, None, MAX_KEY_BYTES).await?;
                Aes128::new_from_slice(&key).map_err(|_| wrong())?
            }
        };
        decrypt(&cipher, iv.unwrap_or(number.into()), &mut bytes).ok_or_else(wrong)?;
        self.key = Some((Arc::clone(uri), cipher));
        Ok(bytes.into())
    }
}

/// CBC with PKCS #7 padding (RFC 8216, 4.3.2.4).
fn decrypt(cipher: &Aes128, mut previous: u128, bytes: &mut Vec<u8>) -> Option<()> {
    let (blocks, []) = bytes.as_chunks_mut::<16>() else { return None };
    for block in blocks {
        let mask = std::mem::replace(&mut previous, u128::from_be_bytes(*block));
        cipher.decrypt_block(block.into());
        *block = (u128::from_be_bytes(*block) ^ mask).to_be_bytes();
    }
    let padding = bytes.last().filter(|it| (1..=16).contains(*it))?;
    bytes.truncate(bytes.len() - usize::from(*padding));
    Some(())
}

pub(super) fn resolve(base: &HttpUrl, uri: &str) -> Result<HttpUrl, Failure> {
    match redirected(base, uri).map_err(Failure::Url)? {
        SourceUrl::Http(url) => Ok(url),
        _ => Err(not_http()),
    }
}

fn not_http() -> Failure {
    Failure::Url("a playlist refers to another protocol than HTTP".to_owned())
}

/// The final URL and the body of a response.
pub(super) async fn download(
    client: &Client,
    url: &HttpUrl,
    range: Option<&Range<u64>>,
    max_bytes: usize,
) -> Result<(HttpUrl, Vec<u8>), Failure> {
    let mut pauses_ms = RETRY_PAUSES_MS.into_iter();
    loop {
        let attempt = async {
            match timeout(RESPONSE_TIMEOUT, client.get(url.clone(), range)).await?? {
                Fetched::Body(mut body) => {
                    Ok((body.url.clone(), body.read_to_end(max_bytes).await?))
                }
                Fetched::Elsewhere(_) => Err(not_http()),
            }
        };
        match (attempt.await, pauses_ms.next()) {
            (Err(failure), Some(ms))
                if !matches!(failure, Failure::Url(_) | Failure::Unusable(_)) =>
            {
                sleep(Duration::from_millis(ms)).await;
            }
            (result, _) => return result,
        }
    }
}
