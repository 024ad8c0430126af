//! Objects of any size, streamed from and to local files.

use std::path::Path;

use object_store::{MultipartUpload, ObjectStoreExt as _};
use tokio::fs::File;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::requests::Operation;
use crate::{Error, Result, Store};

/// Size of the pieces; S3 needs at least 5 MiB.
const PART_BYTES: u64 = 8 << 20;
/// Most parts of an object in S3. A larger file has larger parts.
const MAX_PARTS: u64 = 10_000;

impl Store {
    /// Writes the content of a file as an object, which appears when it is complete.
    ///
    /// # Errors
    /// If the store or the file fails.
    pub async fn upload(&self, key: &str, file: &Path) -> Result<()> {
        let file = File::open(file).await?;
        let size = file.metadata().await?.len();
        self.check_space(size).await?;
        let path = self.path(key).await?;
        let mut upload = self.limited(Operation::Put, self.objects.put_multipart(&path)).await?;
        if let Err(error) = send(self, &mut *upload, file, size).await {
            // The parts would stay, and be billed.
            let _ = self.limited(Operation::Put, upload.abort()).await;
            return Err(error);
        }
        match self.stat(key).await? {
            Some(stat) if stat.size == size => Ok(()),
            _ => Err(Error::unavailable(format!("the store kept only a part of {key}"))),
        }
    }

    /// Appends an object to a file.
    ///
    /// # Errors
    /// [`Error::NotFound`], or if the store or the file fails.
    pub async fn download(&self, key: &str, file: &mut File) -> Result<()> {
        let size = self.stat(key).await?.ok_or(Error::NotFound)?.size;
        for start in (0..size).step_by(PART_BYTES as usize) {
            file.write_all(&self.get_range(key, start..size.min(start + PART_BYTES)).await?)
                .await?;
        }
        Ok(file.flush().await?)
    }
}

async fn send(
    store: &Store,
    upload: &mut dyn MultipartUpload,
    mut file: File,
    size: u64,
) -> Result<()> {
    let part_bytes = PART_BYTES.max(size.div_ceil(MAX_PARTS));
    for _ in 0..size.div_ceil(part_bytes) {
        let mut part = Vec::new();
        (&mut file).take(part_bytes).read_to_end(&mut part).await?;
        store.limited(Operation::Put, async { upload.put_part(part.into()).await }).await?;
    }
    store.limited(Operation::Put, upload.complete()).await.map(drop)
}
