//! The binary encoding of log entries and snapshots.

use std::convert::Infallible;

use postcard::{DeserializerError, SerializerError, UnexpectedEnd};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Why a value cannot be encoded or decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// The type has no encoding.
    #[error("{0:?}")]
    Encode(#[from] SerializerError<Infallible, Infallible>),
    /// The bytes are not a value of the type.
    #[error("{0:?}")]
    Decode(#[from] DeserializerError<UnexpectedEnd, Infallible>),
}

/// Appends the encoding of `value` to `bytes`.
pub(crate) fn append<T: Serialize>(mut bytes: Vec<u8>, value: &T) -> Result<Vec<u8>, CodecError> {
    postcard::to_extend(value, &mut bytes)?;
    Ok(bytes)
}

/// Decodes a value, and returns the bytes that follow it.
pub(crate) fn take<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, &[u8]), CodecError> {
    Ok(postcard::take_from_bytes(bytes)?)
}

/// Decodes a value, and ignores the bytes that follow it.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    Ok(postcard::from_bytes(bytes)?)
}
