//! Declaration of the configuration: [`sections!`](sections) turns the list in [`super::sections`] into structs,
//! their reader and the table of keys.
//!
//! Serde reads each value by the type of its field. Reading goes on after an invalid one, so that all problems are
//! reported at once; derived code for whole structs would stop at the first.

/// A section of the configuration, as the reference describes it.
#[derive(Debug)]
pub struct Section {
    /// Its name in the file.
    pub name: &'static str,
    /// Lines of its description, in Markdown.
    pub docs: &'static [&'static str],
    /// Its keys.
    pub keys: &'static [Key],
}

/// A configuration key.
#[derive(Debug)]
pub struct Key {
    /// `section.key`.
    pub name: &'static str,
    /// Its default, as `--set` would write it; empty is unset.
    pub default: &'static str,
    /// Whether a running node takes a new value over on SIGHUP; otherwise it needs a restart.
    pub reload: bool,
    /// Lines of its description, in Markdown.
    pub docs: &'static [&'static str],
    /// Describes the accepted values, in Markdown.
    pub accepts: fn() -> String,
    /// How its values are written.
    pub kind: super::types::Kind,
}

/// Facts about the value of a key that no single field tells.
pub(super) struct Entry<'a> {
    /// `section.key`.
    pub(super) key: &'static str,
    /// The file that it names.
    pub(super) file: Option<&'a std::path::Path>,
    /// Whether it is set and must not be shown.
    pub(super) is_secret: bool,
    /// Its value.
    pub(super) value: &'a dyn Inspect,
}

/// A value of any type.
pub(super) trait Inspect: std::any::Any + std::fmt::Debug {}

impl<T: std::any::Any + std::fmt::Debug> Inspect for T {}

/// The name of a key: that of its field, or the one given after `as`.
macro_rules! key_name {
    ($section:ident, $field:ident) => {
        concat!(stringify!($section), ".", stringify!($field))
    };
    ($section:ident, $field:ident, $name:literal) => {
        concat!(stringify!($section), ".", $name)
    };
}

/// Declares sections as `name: Struct { field: Type = "default", … }`; `[reload]` after a default marks a key that
/// changes without a restart. Doc comments are the reference of the configuration.
macro_rules! sections {
    ($(
        $(#[doc = $about_section:literal])*
        $section:ident: $Section:ident {$(
            $(#[doc = $about:literal])*
            $field:ident $(as $name:literal)?: $Type:ty = $default:literal $([$reload:ident])?,
        )*}
    )*) => {
        $(
            $(#[doc = $about_section])*
            #[derive(Debug, Clone)]
            pub struct $Section {$(
                $(#[doc = $about])*
                pub $field: $Type,
            )*}
        )*

        /// The whole configuration. Fields are named as their keys.
        #[derive(Debug, Clone)]
        pub struct Config {
            $($(#[doc = $about_section])* pub $section: $Section,)*
            /// Source of each value.
            pub(crate) places: Places,
            /// The files that secrets were read from.
            pub secret_files: Vec<std::path::PathBuf>,
        }

        /// All sections and their keys.
        pub const SECTIONS: &[Section] = &[$(Section {
            name: stringify!($section),
            docs: &[$($about_section),*],
            keys: &[$(Key {
                name: key_name!($section, $field $(, $name)?),
                default: $default,
                reload: !stringify!($($reload)?).is_empty(),
                docs: &[$($about),*],
                accepts: <$Type as Setting>::accepts,
                kind: <$Type as Setting>::KIND,
            }),*],
        }),*];

        impl Config {
            /// Reads every key.
            ///
            /// # Errors
            /// All problems of all layers.
            pub(super) fn read(mut layers: Layers) -> Result<Self, Problems> {
                $(let $section = {
                    $(let $field = layers.read::<$Type>(key_name!($section, $field $(, $name)?));)*
                    (|| Some($Section { $($field: $field?),* }))()
                };)*
                let secret_files = layers.secret_files().to_vec();
                let places = layers.finish()?;
                let config = (|| Some(Self { $($section: $section?,)* places, secret_files }))();
                Ok(config.expect("a value that cannot be read is a problem"))
            }

            /// Changes against `old`, and whether a running node takes them over.
            #[must_use]
            pub fn changes_from(&self, old: &Self) -> Vec<Change> {
                let mut changes = Vec::new();
                $($(if self.$section.$field != old.$section.$field {
                    changes.push(Change {
                        key: key_name!($section, $field $(, $name)?),
                        applied: !stringify!($($reload)?).is_empty(),
                    });
                })*)*
                changes
            }

            /// This configuration with the values of `new` that a running node can take over.
            #[must_use]
            pub fn reloaded(&self, new: &Self) -> Self {
                let mut config = self.clone();
                $($(if !stringify!($($reload)?).is_empty() {
                    config.$section.$field.clone_from(&new.$section.$field);
                })*)*
                config
            }

            /// Replaces the value of `key` by `text`, without the checks across keys.
            pub(super) fn assign(&mut self, key: &str, text: &str) -> Result<(), String> {
                let value = Value::Text(text.to_owned());
                $($(if key == key_name!($section, $field $(, $name)?) {
                    self.$section.$field = value.read().map_err(|error| format!("{key} {error}"))?;
                })*)*
                Ok(())
            }

            pub(super) fn entries(&self) -> Vec<Entry<'_>> {
                vec![$($(Entry {
                    key: key_name!($section, $field $(, $name)?),
                    file: self.$section.$field.file(),
                    is_secret: self.$section.$field.is_secret(),
                    value: &self.$section.$field,
                }),*),*]
            }
        }
    };
}

pub(super) use {key_name, sections};
