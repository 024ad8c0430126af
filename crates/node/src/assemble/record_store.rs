//! The store of recordings, backups and exports, out of the configuration.

use anyhow::Context as _;
use prometheus::Registry;
use recording::store::{Bucket, Credentials, Disk, Store, WebIdentity};

use crate::config::{Config, RecordStore};

/// Opens the store, if there is one. A bucket need not be reachable.
pub(crate) fn store(config: &Config, registry: &Registry) -> anyhow::Result<Option<Store>> {
    let record = &config.record;
    let store = match &record.store {
        RecordStore::Off => return Ok(None),
        RecordStore::Folder(folder) => {
            let folder = folder.clone().unwrap_or_else(|| config.node.data.join("recordings"));
            Store::folder(Disk { folder, min_free: *record.min_free as u64 })
        }
        RecordStore::S3 { bucket, prefix } => Store::bucket(Bucket {
            endpoint: required(&record.s3_endpoint, "endpoint")?.to_string(),
            name: bucket.clone(),
            prefix: prefix.clone(),
            region: record.s3_region.clone(),
            path_style: record.s3_path_style,
            credentials: credentials(config)?,
            ca: record.s3_ca.clone(),
        }),
    };
    let store = store.context("record.store cannot be used")?;
    store.register(registry)?;
    Ok(Some(store))
}

fn credentials(config: &Config) -> anyhow::Result<Credentials> {
    let record = &config.record;
    Ok(match &record.s3_web_identity_token_file {
        Some(file) => Credentials::WebIdentity(WebIdentity {
            token_file: file.clone(),
            role_arn: required(&record.s3_role_arn, "role_arn")?.clone(),
            endpoint: required(&record.s3_sts_endpoint, "sts_endpoint")?.to_string(),
        }),
        None => Credentials::Keys {
            access_key: required(&record.s3_access_key, "access_key")?.clone(),
            secret_key: required(&record.s3_secret_key, "secret_key")?.reveal().to_owned(),
            session_token: record.s3_session_token.as_ref().map(|token| token.reveal().to_owned()),
        },
    })
}

fn required<'a, T>(value: &'a Option<T>, key: &str) -> anyhow::Result<&'a T> {
    value.as_ref().with_context(|| format!("record.s3.{key} is missing"))
}
