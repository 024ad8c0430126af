//! Country and province of an address, from a MaxMind DB file that is read again when it changes.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use base::file_version::FileVersion;
use maxminddb::PathElement::{self, Index, Key};
use maxminddb::{MaxMindDbError, Reader};
use wire::events::{BoundedText, Location};

/// Interval of checks whether the file has changed.
const POLL: Duration = Duration::from_secs(2);

type Paths = [&'static [PathElement<'static>]; 3];

/// The layout of MaxMind and DB-IP, then the flat ones of IPinfo and ip-location-db.
const COUNTRY: Paths =
    [&[Key("country"), Key("iso_code")], &[Key("country_code")], &[Key("country")]];
const PROVINCE: Paths =
    [&[Key("subdivisions"), Index(0), Key("names"), Key("en")], &[Key("region")], &[Key("state1")]];

/// A database in memory.
#[derive(Debug)]
pub struct Locator {
    path: PathBuf,
    first_version: FileVersion,
    reader: ArcSwap<Reader<Vec<u8>>>,
}

impl Locator {
    /// Reads the file.
    ///
    /// # Errors
    /// If it cannot be read or has another format.
    pub fn open(path: PathBuf) -> Result<Self, MaxMindDbError> {
        let first_version = FileVersion::read([&path]);
        Ok(Self {
            reader: ArcSwap::from_pointee(Reader::open_readfile(&path)?),
            path,
            first_version,
        })
    }

    pub(crate) fn locate(&self, address: IpAddr) -> Location {
        let reader = self.reader.load();
        let Ok(entry) = reader.lookup(address.to_canonical()) else { return Location::default() };
        let texts = |paths: Paths| {
            paths.into_iter().filter_map(|path| entry.decode_path::<&str>(path).ok().flatten())
        };
        Location {
            country: texts(COUNTRY)
                .find_map(|code| BoundedText::new(code).ok())
                .unwrap_or_default(),
            province: texts(PROVINCE)
                .find(|name| !name.contains(char::is_control))
                .map(BoundedText::clip)
                .unwrap_or_default(),
        }
    }

    /// Follows the file until it is dropped. One that cannot be read leaves the last in use.
    pub async fn follow(self: Arc<Self>) {
        let mut known = self.first_version.clone();
        loop {
            tokio::time::sleep(POLL).await;
            let (this, seen) = (Arc::clone(&self), known.clone());
            let checked = tokio::task::spawn_blocking(move || {
                let version = FileVersion::read([&this.path]);
                if version != seen {
                    this.reload();
                }
                version
            });
            // An error is a panic, which has been reported where it happened.
            known = checked.await.unwrap_or(known);
        }
    }

    fn reload(&self) {
        let path = self.path.display();
        match Reader::open_readfile(&self.path) {
            Ok(reader) => {
                self.reader.store(Arc::new(reader));
                tracing::info!(%path, "location database reloaded");
            }
            Err(error) => tracing::warn!(%path, %error, "location database cannot be read"),
        }
    }
}
