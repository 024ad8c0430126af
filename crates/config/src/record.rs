//! Values of the section `record`.

use std::{
    path::{Path, PathBuf},
    str::FromStr,
    time::Duration,
};

use recording::{settings::Policy, visibility::Visibility};
use wire::RoomId;

use super::{
    sections::Record,
    types::{Setting, choice, duration},
};

choice! {
    /// Rooms that are recorded.
    RecordMode {
        /// All that are not switched off by the API.
        All = "all",
        /// Those of `record.apps`, and those switched on by the API.
        Selected = "selected",
    }
}

choice! {
    /// Who may watch recordings.
    RecordVisibility {
        /// The viewers of their room.
        Public = "public",
        /// Only staff.
        Private = "private",
    }
}

/// Store of recordings.
#[derive(Debug, Clone, PartialEq, Eq, serde::Deserialize)]
#[serde(try_from = "String")]
pub enum RecordStore {
    /// Nothing is recorded.
    Off,
    /// A folder; none is `recordings` in the data folder.
    Folder(Option<PathBuf>),
    /// An S3-compatible service.
    S3 {
        /// The bucket.
        bucket: String,
        /// Prefix of all keys.
        prefix: String,
    },
}

impl TryFrom<String> for RecordStore {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, &'static str> {
        let s3 = text.strip_prefix("s3://").map(|rest| rest.split_once('/').unwrap_or((rest, "")));
        let is_name = |name: &str| {
            !name.is_empty()
                && name.bytes().all(|b| b.is_ascii_alphanumeric() || b".-_".contains(&b))
        };
        match (text.as_str(), text.strip_prefix("file:"), s3) {
            ("off", ..) => Ok(Self::Off),
            ("file", ..) => Ok(Self::Folder(None)),
            (_, Some(folder), _) if !folder.is_empty() => Ok(Self::Folder(Some(folder.into()))),
            (.., Some((bucket, prefix))) if is_name(bucket) => {
                Ok(Self::S3 { bucket: bucket.to_owned(), prefix: prefix.to_owned() })
            }
            _ => Err("must be off, file, file:DIR or s3://bucket/prefix"),
        }
    }
}

impl Setting for RecordStore {
    fn accepts() -> String {
        "text".to_owned()
    }

    fn resolve(&mut self, base: &Path) {
        if let Self::Folder(Some(folder)) = self {
            folder.resolve(base);
        }
    }
}

/// The name of an app.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct App(String);

impl FromStr for App {
    type Err = String;

    fn from_str(app: &str) -> Result<Self, String> {
        RoomId::new(app, "room")
            .map(|_| Self(app.to_owned()))
            .map_err(|error| format!("{app:?}: {error}"))
    }
}

/// One entry of `record.app_retention`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppRetention(App, Duration);

impl FromStr for AppRetention {
    type Err = String;

    fn from_str(entry: &str) -> Result<Self, String> {
        let wrong = || format!("{entry:?}; expected app=duration, such as shop=1096d");
        let (app, retention) = entry.split_once('=').ok_or_else(wrong)?;
        Ok(Self(app.trim().parse()?, duration(retention).map_err(|_| wrong())?))
    }
}

/// One entry of `record.app_visibility`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppVisibility(App, Visibility);

impl FromStr for AppVisibility {
    type Err = String;

    fn from_str(entry: &str) -> Result<Self, String> {
        let wrong = || format!("{entry:?}; expected app=public or app=private");
        let (app, visibility) = entry.split_once('=').ok_or_else(wrong)?;
        Ok(Self(app.trim().parse()?, Visibility::parse(visibility.trim()).ok_or_else(wrong)?))
    }
}

/// Reads a value of `record.app_retention`.
///
/// # Errors
/// For the first entry that is not valid.
pub fn app_retention(text: &str) -> Result<std::collections::BTreeMap<String, Duration>, String> {
    let entries = text.split(',').map(str::trim).filter(|entry| !entry.is_empty());
    entries.map(|entry| entry.parse().map(|AppRetention(app, time)| (app.0, time))).collect()
}

impl Record {
    /// The rules for rooms without settings of their own.
    #[must_use]
    pub fn policy(&self) -> Policy {
        Policy {
            all: self.mode == RecordMode::All,
            apps: self.apps.iter().map(|app| app.0.clone()).collect(),
            retention: *self.retention,
            app_retention: self
                .app_retention
                .iter()
                .map(|AppRetention(app, time)| (app.0.clone(), *time))
                .collect(),
            visibility: match self.visibility {
                RecordVisibility::Public => Visibility::Public,
                RecordVisibility::Private => Visibility::Private,
            },
            app_visibility: self
                .app_visibility
                .iter()
                .map(|AppVisibility(app, value)| (app.0.clone(), *value))
                .collect(),
        }
    }
}
