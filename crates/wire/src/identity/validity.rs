//! The validity period of a certificate, and the time at which it is renewed. Pure.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls_pki_types::{CertificateDer, pem::PemObject as _};
use x509_parser::prelude::{ASN1Time, FromDer as _, X509Certificate};

/// The period in which a certificate is valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validity {
    /// Its start.
    pub not_before: SystemTime,
    /// Its end.
    pub not_after: SystemTime,
}

impl Validity {
    pub(super) fn of(certificate: &X509Certificate<'_>) -> Self {
        let time = |time: ASN1Time| {
            UNIX_EPOCH + Duration::from_secs(u64::try_from(time.timestamp()).unwrap_or(0))
        };
        let validity = certificate.validity();
        Self { not_before: time(validity.not_before), not_after: time(validity.not_after) }
    }

    /// The period of the first certificate in `pem`; none if there is none, or if it is self-signed.
    #[must_use]
    pub fn of_issued(pem: &[u8]) -> Option<Self> {
        let der = CertificateDer::from_pem_slice(pem).ok()?;
        let (_, certificate) = X509Certificate::from_der(&der).ok()?;
        (certificate.issuer() != certificate.subject()).then(|| Self::of(&certificate))
    }

    /// Its length.
    #[must_use]
    pub fn lifetime(self) -> Duration {
        self.not_after.duration_since(self.not_before).unwrap_or_default()
    }

    /// The time left at `now`.
    #[must_use]
    pub fn left(self, now: SystemTime) -> Duration {
        self.not_after.duration_since(now).unwrap_or_default()
    }

    /// The time from `now` until a third of the period is left; zero once renewal is due.
    #[must_use]
    pub fn until_renewal(self, now: SystemTime) -> Duration {
        self.left(now).saturating_sub(self.lifetime() / 3)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewal_is_due_with_a_third_left() {
        let day = |n: u64| UNIX_EPOCH + Duration::from_secs(n * 86_400);
        let validity = Validity { not_before: day(10), not_after: day(100) };
        let days = [0, 69, 70, 101].map(|now| validity.until_renewal(day(now)).as_secs() / 86_400);
        assert_eq!(days, [70, 1, 0, 0]);
    }
}
