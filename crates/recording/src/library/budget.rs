//! A limit on the memory of buffers, which counts each until its last reader is done: slow viewers outlast caches.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::{Error, Result};

#[derive(Clone)]
pub(super) struct Budget(Arc<Semaphore>);

pub(super) struct Reserved {
    bytes: Bytes,
    _permit: OwnedSemaphorePermit,
}

impl Budget {
    pub(super) fn new(bytes: usize) -> Self {
        Self(Arc::new(Semaphore::new(bytes)))
    }

    pub(super) fn reserve(&self, len: usize) -> Result<Reserved> {
        let permit = Arc::clone(&self.0).try_acquire_many_owned(len.try_into().unwrap_or(u32::MAX));
        let permit = permit.map_err(|_| Error::Limit("too many concurrent recording downloads"))?;
        Ok(Reserved { bytes: Bytes::new(), _permit: permit })
    }
}

impl Reserved {
    /// The same bytes; the reservation ends with their last clone.
    pub(super) fn attach(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(Self { bytes, ..self })
    }
}

impl AsRef<[u8]> for Reserved {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
