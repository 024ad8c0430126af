//! Reasons why a handshake or a connection fails.

/// A failure of a call or a connection.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The handshake timed out.
    #[error("no response to the SRT handshake; check the address and that its UDP port is open")]
    NoResponse,
    /// The listener has rejected the call, or its response cannot be accepted.
    #[error("the SRT handshake was rejected: {0}")]
    Rejected(#[from] Rejection),
    /// The peer has closed the connection.
    #[error("the peer closed the SRT connection")]
    Closed,
    /// The peer has sent nothing for too long.
    #[error("the SRT connection timed out")]
    TimedOut,
    /// The socket cannot be opened.
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

/// The reason for a rejected handshake.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Rejection {
    #[error("the passphrase is wrong")]
    WrongPassphrase,
    #[error("the listener requires a passphrase, and the caller has none")]
    MissingPassphrase,
    #[error("the caller has a passphrase, and the listener has none")]
    UnexpectedPassphrase,
    #[error("the cipher is not supported; use AES-CTR")]
    Cipher,
    #[error("the handshake version is not supported; use SRT 1.3 or newer")]
    Version,
    #[error("file mode is not supported; use transtype=live")]
    FileMode,
    #[error("FEC is not supported; remove the packet filter")]
    Filter,
    #[error("the handshake is malformed")]
    Malformed,
    #[error("the listener has too many connections")]
    Busy,
    #[error("reason {0}; check the stream ID, and that the stream is available")]
    Other(u32),
}

/// Handshake types from this one on are rejections (section 4.3, table 7).
pub(crate) const FIRST_REJECTION: u32 = 1000;

impl Rejection {
    /// A label for metrics, from a closed set.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::WrongPassphrase | Self::MissingPassphrase | Self::UnexpectedPassphrase => {
                "srt_passphrase"
            }
            _ => "srt_handshake",
        }
    }

    pub(crate) fn code(self) -> u32 {
        match self {
            Self::Malformed => 4,
            Self::Busy => 5,
            Self::Version => 8,
            Self::WrongPassphrase => 10,
            Self::MissingPassphrase | Self::UnexpectedPassphrase => 11,
            Self::FileMode => 12,
            Self::Filter => 14,
            Self::Cipher => 17,
            Self::Other(code) => code,
        }
    }

    /// The reason that a caller with or without a passphrase is given.
    pub(crate) fn of_code(code: u32, has_passphrase: bool) -> Self {
        use Rejection::{Busy, Cipher, FileMode, Filter, Malformed, Version, WrongPassphrase};
        let insecure =
            if has_passphrase { Self::UnexpectedPassphrase } else { Self::MissingPassphrase };
        let known = [Malformed, Busy, Version, WrongPassphrase, insecure, FileMode, Filter, Cipher];
        known.into_iter().find(|it| it.code() == code).unwrap_or(Self::Other(code))
    }
}
