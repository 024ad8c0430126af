//! Listings of folders. The time limit applies to each page, so a folder may have any size.

use futures_util::TryFutureExt as _;
use object_store::ListResult;
use object_store::list::{PaginatedListOptions, PaginatedListStore as _};
use object_store::path::Path;

use crate::requests::Operation;
use crate::{Error, Result, Stat, Store, below};

/// What lies directly in a folder.
#[derive(Debug, Clone, Default)]
pub struct Listed {
    /// The objects, by file name.
    pub objects: Vec<(String, Stat)>,
    /// The names of the folders.
    pub folders: Vec<String>,
}

impl Listed {
    fn extend(&mut self, page: &ListResult) {
        for meta in &page.objects {
            self.objects.extend(meta.location.filename().map(|name| (name.into(), Stat::of(meta))));
        }
        self.folders.extend(page.common_prefixes.iter().filter_map(Path::filename).map(Into::into));
    }
}

impl Store {
    /// The objects and folders directly in a folder.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn list(&self, folder: &str) -> Result<Listed> {
        self.check_access().await?;
        self.health.listings.observe(self.list_pages(folder).await)
    }

    async fn list_pages(&self, folder: &str) -> Result<Listed> {
        let (path, mut listed) = (below(&self.top().await?, folder), Listed::default());
        let Some(s3) = &self.s3 else {
            let all = self.objects.list_with_delimiter(Some(&path));
            listed.extend(&self.limited(Operation::List, all).await?);
            return Ok(listed);
        };
        let (prefix, mut page_token) = (format!("{path}/"), None);
        loop {
            let options = PaginatedListOptions {
                delimiter: Some("/".into()),
                page_token: page_token.clone(),
                ..PaginatedListOptions::default()
            };
            let page = s3.objects.list_paginated(Some(&prefix), options).map_err(listing_error);
            let page = self.limited(Operation::List, page).await?;
            listed.extend(&page.result);
            // Some stores end with an empty token.
            match page.page_token.filter(|token| !token.is_empty()) {
                None => break,
                next if next == page_token => {
                    return Err(Error::unavailable("the store repeats a page of a listing"));
                }
                next => page_token = next,
            }
        }
        // A folder may appear on two pages.
        listed.folders.sort_unstable();
        listed.folders.dedup();
        Ok(listed)
    }

    /// The objects directly in a folder, by file name.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn objects(&self, folder: &str) -> Result<Vec<(String, Stat)>> {
        Ok(self.list(folder).await?.objects)
    }

    /// The names of the folders directly in a folder.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn folders(&self, folder: &str) -> Result<Vec<String>> {
        Ok(self.list(folder).await?.folders)
    }
}

/// An empty folder has an empty listing, so "not found" concerns the bucket or the endpoint, and is a failure.
fn listing_error(error: object_store::Error) -> object_store::Error {
    match error {
        object_store::Error::NotFound { source, .. } => {
            object_store::Error::Generic { store: "S3", source }
        }
        other => other,
    }
}
