//! DTLS 1.2 by dimpl, as str0m drives it.

use std::cell::RefCell;
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::{Duration, Instant};

use dimpl::{Config, Dtls, SrtpProfile};
use str0m::crypto::CryptoError;
use str0m::crypto::dtls::{
    DtlsCert, DtlsImplError, DtlsInstance, DtlsOutput, DtlsProvider, DtlsVersion, ProtocolVersion,
};

use super::{Ring, primitives};
use crate::rtp::srtp::{Keys, Profile};

/// Shared, because building one runs the library's self-test of the primitives.
///
/// For viewers, the default of a second would be the time to the first frame after one loss.
static PLAYING: LazyLock<Arc<Config>> = LazyLock::new(|| config(Duration::from_millis(200)));
/// A needless retransmission that reaches ffmpeg after its handshake makes it block before each frame.
static PUBLISHING: LazyLock<Arc<Config>> = LazyLock::new(|| config(Duration::from_secs(1)));

fn config(first_retry: Duration) -> Arc<Config> {
    let builder = Config::builder().with_crypto_provider(primitives::provider());
    // ICE has shown that the client receives at its address, which is all that a cookie would.
    let builder = builder.use_server_cookie(false).flight_start_rto(first_retry).flight_retries(6);
    Arc::new(builder.build().expect("the primitives pass the self-test"))
}

/// The SRTP keys of a handshake, once it has them.
pub(crate) type AgreedKeys = Arc<OnceLock<Keys>>;

thread_local! {
    /// For the handshake that is being created. The library's factory takes no argument of ours.
    static NEXT: RefCell<(AgreedKeys, bool)> = RefCell::default();
}

/// Runs `create`, and also returns the keys of the peer connection that it creates.
pub(crate) fn with_keys<T>(is_publisher: bool, create: impl FnOnce() -> T) -> (T, AgreedKeys) {
    let keys = AgreedKeys::default();
    NEXT.set((Arc::clone(&keys), is_publisher));
    (create(), keys)
}

impl DtlsProvider for Ring {
    fn generate_certificate(&self) -> Option<DtlsCert> {
        super::certificate().ok()
    }

    fn new_dtls(
        &self,
        certificate: &DtlsCert,
        now: Instant,
        _: DtlsVersion,
        _: Option<usize>,
    ) -> Result<Box<dyn DtlsInstance>, CryptoError> {
        let (keys, is_publisher) = NEXT.take();
        let config = Arc::clone(if is_publisher { &PUBLISHING } else { &PLAYING });
        Ok(Box::new(Session(Dtls::new_12(config, certificate.clone(), now), keys)))
    }
}

struct Session(Dtls, AgreedKeys);

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Session")
    }
}

impl DtlsInstance for Session {
    fn set_active(&mut self, active: bool) {
        self.0.set_active(active);
    }

    fn handle_packet(&mut self, packet: &[u8]) -> Result<(), DtlsImplError> {
        self.0.handle_packet(packet)
    }

    fn poll_output<'a>(&mut self, buffer: &'a mut [u8]) -> DtlsOutput<'a> {
        let output = self.0.poll_output(buffer);
        if let DtlsOutput::KeyingMaterial(material, profile) = &output {
            let profile = match profile {
                SrtpProfile::AES128_CM_SHA1_80 => Profile::Aes128CmSha1,
                SrtpProfile::AEAD_AES_128_GCM => Profile::Aes128Gcm,
                SrtpProfile::AEAD_AES_256_GCM => Profile::Aes256Gcm,
                _ => return output,
            };
            let (material, is_client) = (material.to_vec(), self.0.is_active());
            self.1.get_or_init(|| Keys { profile, material, is_client });
        }
        output
    }

    fn handle_timeout(&mut self, now: Instant) -> Result<(), DtlsImplError> {
        self.0.handle_timeout(now)
    }

    fn send_application_data(&mut self, data: &[u8]) -> Result<usize, DtlsImplError> {
        self.0.send_application_data(data)
    }

    fn is_active(&self) -> bool {
        self.0.is_active()
    }

    fn protocol_version(&self) -> Option<ProtocolVersion> {
        self.0.protocol_version()
    }

    fn is_closing(&self) -> bool {
        self.0.is_closing()
    }

    fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    fn close(&mut self) -> Result<(), DtlsImplError> {
        self.0.close()
    }
}
