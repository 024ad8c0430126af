//! Types of settings: durations and sizes with their units and range, numbers, addresses, lists, secrets.
//!
//! Each is read by serde and describes for the reference what it takes. Errors continue the name of the key.

use std::{
    fmt,
    net::SocketAddr,
    ops::Deref,
    path::{Path, PathBuf},
    str::FromStr,
    time::Duration,
};

use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, Error as _, Unexpected, Visitor},
};
use transport::http_url::HttpUrl;

/// How a value is written, and what it stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A TOML string.
    Text,
    /// A TOML boolean or integer.
    Bare,
    /// A TOML array of strings.
    List,
    /// A string that must not be shown, and may be given as a file.
    Secret,
    /// The path of a file.
    File,
    /// The path of a folder.
    Folder,
}

/// Type of a setting.
pub trait Setting: DeserializeOwned {
    /// How its values are written.
    const KIND: Kind = Kind::Text;

    /// Description of the accepted values, in Markdown.
    fn accepts() -> String;

    /// Joins a relative path to `base`: the folder of the file that names it, or the working directory.
    fn resolve(&mut self, _base: &Path) {}

    /// The file that it names, if any.
    fn file(&self) -> Option<&Path> {
        None
    }

    /// Whether there is something to hide.
    fn is_secret(&self) -> bool {
        false
    }
}

macro_rules! plain_settings {
    ($($Type:ty: $accepts:literal,)*) => {$(
        impl Setting for $Type {
            fn accepts() -> String {
                $accepts.to_owned()
            }
        }
    )*};
}

impl Setting for bool {
    const KIND: Kind = Kind::Bare;

    fn accepts() -> String {
        "`true` or `false`".to_owned()
    }
}

plain_settings! {
    Option<Host>: "host",
    String: "text",
    Option<String>: "text",
    Option<wire::NodeId>: "text",
    wire::Region: "text",
    HostPort: "host:port",
    Option<HostPort>: "host:port",
    Option<Url>: "URL",
    BitRate: "bit rate",
    Listen: "address:port",
    OptionalListen: "address:port or `off`",
}

/// A folder.
impl Setting for PathBuf {
    const KIND: Kind = Kind::Folder;

    fn accepts() -> String {
        "path".to_owned()
    }

    fn resolve(&mut self, base: &Path) {
        *self = base.join(&*self);
    }
}

/// A file.
impl Setting for Option<PathBuf> {
    const KIND: Kind = Kind::File;

    fn accepts() -> String {
        "path".to_owned()
    }

    fn resolve(&mut self, base: &Path) {
        if let Some(path) = self {
            path.resolve(base);
        }
    }

    fn file(&self) -> Option<&Path> {
        self.as_deref()
    }
}

/// Declares a setting that is one of several words.
macro_rules! choice {
    ($(#[$attribute:meta])* $Type:ident {$($(#[$about:meta])* $Variant:ident = $word:literal,)*}) => {
        $(#[$attribute])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Deserialize)]
        pub enum $Type {$(
            $(#[$about])*
            #[serde(rename = $word)]
            $Variant,
        )*}

        impl Setting for $Type {
            fn accepts() -> String {
                [$(concat!("`", $word, "`")),*].join(" or ")
            }
        }
    };
}
pub(super) use choice;

/// Makes a type with one field read and print as that field.
macro_rules! transparent {
    ($Type:ident$(<$(const $N:ident: $Of:ty),*>)? => $Target:ty) => {
        impl$(<$(const $N: $Of),*>)? Deref for $Type$(<$($N),*>)? {
            type Target = $Target;

            fn deref(&self) -> &$Target {
                &self.0
            }
        }

        impl$(<$(const $N: $Of),*>)? fmt::Debug for $Type$(<$($N),*>)? {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

/// A duration with its unit, from `MIN` to `MAX` milliseconds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct DurationMs<const MIN: u64, const MAX: u64>(Duration);

transparent!(DurationMs<const MIN: u64, const MAX: u64> => Duration);

impl<const MIN: u64, const MAX: u64> DurationMs<MIN, MAX> {
    fn range() -> String {
        format!("{} to {}", show(Duration::from_millis(MIN)), show(Duration::from_millis(MAX)))
    }
}

impl<'de, const MIN: u64, const MAX: u64> Deserialize<'de> for DurationMs<MIN, MAX> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let form = WithUnit { what: "a duration", examples: ["200ms", "10s"] };
        let duration = duration(&deserializer.deserialize_any(form)?).map_err(D::Error::custom)?;
        if duration < Duration::from_millis(MIN) || duration > Duration::from_millis(MAX) {
            let found = show(duration);
            return Err(D::Error::custom(format!("is {found}; it must be from {}", Self::range())));
        }
        Ok(Self(duration))
    }
}

impl<const MIN: u64, const MAX: u64> Setting for DurationMs<MIN, MAX> {
    fn accepts() -> String {
        format!("duration, {}", Self::range())
    }
}

/// A size with its unit, at least `MIN` bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct ByteSize<const MIN: u64>(usize);

transparent!(ByteSize<const MIN: u64> => usize);

impl<'de, const MIN: u64> Deserialize<'de> for ByteSize<MIN> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let form = WithUnit { what: "a size", examples: ["64MiB", "512KiB"] };
        let bytes = size(&deserializer.deserialize_any(form)?).map_err(D::Error::custom)?;
        if bytes < MIN {
            let what = format!("is {bytes} bytes; it must be at least {MIN} bytes");
            return Err(D::Error::custom(what));
        }
        Ok(Self(usize::try_from(bytes).unwrap_or(usize::MAX)))
    }
}

impl<const MIN: u64> Setting for ByteSize<MIN> {
    fn accepts() -> String {
        format!("size, at least {}MiB", MIN >> 20)
    }
}

/// A bit rate with its unit, in bits per second; 0 if it is unset.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct BitRate(u64);

transparent!(BitRate => u64);

impl<'de> Deserialize<'de> for BitRate {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let form = WithUnit { what: "a bit rate", examples: ["1Gbit/s", "500Mbit/s"] };
        let text = deserializer.deserialize_any(form)?;
        let bps = split_unit(&text).and_then(|(number, unit)| {
            let (prefix, rest) = unit.split_at_checked(1)?;
            let power = "kmg".find(&prefix.to_ascii_lowercase())? as i32 + 1;
            // A capital B would be bytes.
            ["bit/s", "bit", "bps", "b/s"].contains(&rest).then(|| number * 1000_f64.powi(power))
        });
        let wrong =
            || D::Error::custom(format!("is {text:?}; write it as \"1Gbit/s\" or \"500Mbit/s\""));
        bps.or(text.is_empty().then_some(0.0)).map(|bps| Self(bps as u64)).ok_or_else(wrong)
    }
}

/// A whole number from `MIN` to `MAX`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Number<const MIN: u32, const MAX: u32>(u32);

transparent!(Number<const MIN: u32, const MAX: u32> => u32);

impl<'de, const MIN: u32, const MAX: u32> Deserialize<'de> for Number<MIN, MAX> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_u64(NumberVisitor::<MIN, MAX>).map(Self)
    }
}

impl<const MIN: u32, const MAX: u32> Setting for Number<MIN, MAX> {
    const KIND: Kind = Kind::Bare;

    fn accepts() -> String {
        format!("{} to {}", with_commas(MIN), with_commas(MAX))
    }
}

struct NumberVisitor<const MIN: u32, const MAX: u32>;

impl<const MIN: u32, const MAX: u32> Visitor<'_> for NumberVisitor<MIN, MAX> {
    type Value = u32;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a number from {MIN} to {MAX}")
    }

    fn visit_u64<E: serde::de::Error>(self, number: u64) -> Result<u32, E> {
        let found = u32::try_from(number).ok().filter(|number| (MIN..=MAX).contains(number));
        found.ok_or_else(|| E::invalid_value(Unexpected::Unsigned(number), &self))
    }

    fn visit_i64<E: serde::de::Error>(self, number: i64) -> Result<u32, E> {
        match u64::try_from(number) {
            Ok(number) => self.visit_u64(number),
            Err(_) => Err(E::invalid_value(Unexpected::Signed(number), &self)),
        }
    }
}

/// `address:port` to listen on; port 0 picks a free one.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Listen(SocketAddr);

transparent!(Listen => SocketAddr);

impl TryFrom<String> for Listen {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse().map(Self).map_err(|_| {
            format!("is {text:?}; it must be address:port, such as 0.0.0.0:1935 or [::]:1935")
        })
    }
}

/// As [`Listen`], or `off`.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct OptionalListen(Option<SocketAddr>);

transparent!(OptionalListen => Option<SocketAddr>);

impl TryFrom<String> for OptionalListen {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        if text == "off" {
            return Ok(Self(None));
        }
        Listen::try_from(text)
            .map(|listen| Self(Some(*listen)))
            .map_err(|e| format!("{e}, or \"off\""))
    }
}

/// `host:port`, the host an address or a name.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct HostPort(String);

transparent!(HostPort => String);

impl TryFrom<String> for HostPort {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        host_port(&text)?;
        Ok(Self(text))
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A DNS name or an IP address, as in a URL: an IPv6 address has brackets.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Host(String);

transparent!(Host => String);

impl TryFrom<String> for Host {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let is_label = |label: &str| {
            !label.is_empty() && label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
        };
        match text.trim_matches(['[', ']']).parse::<std::net::Ipv6Addr>() {
            Ok(address) => Ok(Self(format!("[{address}]"))),
            Err(_) if text.split('.').all(is_label) => Ok(Self(text)),
            Err(_) => Err(format!(
                "is {text:?}; it must be an ASCII host name or an IP address, without scheme and port"
            )),
        }
    }
}

/// An `http:` or `https:` URL.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Url(HttpUrl);

transparent!(Url => HttpUrl);

impl TryFrom<String> for Url {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        HttpUrl::parse(&text).map(Self).map_err(|error| format!("cannot be used: {error}"))
    }
}

/// A list: a TOML array, or separated by commas in the environment and in arguments.
#[derive(Clone, PartialEq, Eq)]
pub struct List<T>(Vec<T>);

impl<T> Deref for List<T> {
    type Target = Vec<T>;

    fn deref(&self) -> &Vec<T> {
        &self.0
    }
}

impl<T> FromIterator<T> for List<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Self(items.into_iter().collect())
    }
}

impl<T: fmt::Debug> fmt::Debug for List<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<'de, T: FromStr<Err: fmt::Display>> Deserialize<'de> for List<T> {
    /// Reports every invalid item, each on a line of its own.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (mut items, mut errors) = (Vec::new(), Vec::new());
        for item in Vec::<String>::deserialize(deserializer)? {
            match item.parse() {
                Ok(item) => items.push(item),
                Err(error) => errors.push(format!("has {error}")),
            }
        }
        if errors.is_empty() { Ok(Self(items)) } else { Err(D::Error::custom(errors.join("\n"))) }
    }
}

impl<T: FromStr<Err: fmt::Display>> Setting for List<T> {
    const KIND: Kind = Kind::List;

    fn accepts() -> String {
        "list".to_owned()
    }
}

/// Text that prints as `(hidden)`.
#[derive(Clone, PartialEq, Eq, Deserialize)]
pub struct Secret(String);

impl Secret {
    /// Wraps a secret.
    #[must_use]
    pub fn new(text: String) -> Self {
        Self(text)
    }

    /// The secret itself, for comparing and sending; never for printing.
    #[must_use]
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

impl Setting for Option<Secret> {
    const KIND: Kind = Kind::Secret;

    fn accepts() -> String {
        "secret".to_owned()
    }

    fn is_secret(&self) -> bool {
        self.is_some()
    }
}

/// Splits `host:port`, the host an address (IPv6 in brackets) or a name.
///
/// # Errors
/// The problem and the right form.
pub fn host_port(text: &str) -> Result<(&str, u16), String> {
    const FORM: &str = "it must be host:port, such as 10.0.0.1:7400";
    if text.is_empty() {
        return Err(format!("is empty; {FORM}"));
    }
    let (host, port) = text.rsplit_once(':').ok_or(format!("is {text:?}; {FORM}"))?;
    let port = port.parse().map_err(|_| format!("has the port {port:?}; {FORM}"))?;
    let bare = host.strip_prefix('[').and_then(|h| h.strip_suffix(']')).unwrap_or(host);
    if bare.is_empty() || (bare.contains(':') && bare == host) {
        return Err(format!("is {text:?}; {FORM}"));
    }
    Ok((bare, port))
}

/// Reads a duration with its unit.
///
/// # Errors
/// The problem and the right form.
pub fn duration(text: &str) -> Result<Duration, String> {
    const FORM: &str = "expected a duration such as 200ms, 10s, 5m or 1h";
    let (number, unit) = split_unit(text).ok_or(format!("is {text:?}; {FORM}"))?;
    let unit_s = match unit {
        "ms" => 0.001,
        "s" => 1.0,
        "m" | "min" => 60.0,
        "h" => 3600.0,
        "d" => 86_400.0,
        _ => return Err(format!("is {text:?}; {FORM}")),
    };
    // Rounded up to microseconds: fractions of seconds are not exact.
    let duration = Duration::try_from_secs_f64(number * unit_s).ok();
    let micros = duration.and_then(|found| u64::try_from(found.as_nanos().div_ceil(1000)).ok());
    micros.map(Duration::from_micros).ok_or(format!("is {text:?}, which is too long; {FORM}"))
}

fn size(text: &str) -> Result<u64, String> {
    const FORM: &str = "expected a size such as 512KiB, 64MiB, 2GiB or 10MB";
    let (number, unit) = split_unit(text).ok_or(format!("is {text:?}; {FORM}"))?;
    let unit_bytes: u64 = match unit {
        "B" => 1,
        "kB" | "KB" => 1_000,
        "MB" => 1_000_000,
        "GB" => 1_000_000_000,
        "KiB" => 1 << 10,
        "MiB" => 1 << 20,
        "GiB" => 1 << 30,
        _ => return Err(format!("is {text:?}; {FORM}")),
    };
    Ok((number * unit_bytes as f64) as u64)
}

fn split_unit(text: &str) -> Option<(f64, &str)> {
    let text = text.trim();
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.')?;
    Some((text[..end].parse().ok()?, text[end..].trim_start()))
}

/// Text of a number with a unit; numbers alone are rejected with a hint.
struct WithUnit {
    what: &'static str,
    examples: [&'static str; 2],
}

impl Visitor<'_> for WithUnit {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} such as {:?}", self.what, self.examples[0])
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<String, E> {
        Ok(text.to_owned())
    }

    fn visit_i64<E: serde::de::Error>(self, number: i64) -> Result<String, E> {
        let Self { what, examples: [one, other] } = self;
        let hint = format!("is {number} without a unit; write {what} as {one:?} or {other:?}");
        Err(E::custom(hint))
    }
}

/// Writes a duration as a configuration file would, in days from ten on.
#[must_use]
pub fn show(duration: Duration) -> String {
    const DAY_MS: u128 = 86_400_000;
    let ms = duration.as_millis();
    match ms {
        0 => "0s".to_owned(),
        _ if ms >= 10 * DAY_MS && ms.is_multiple_of(DAY_MS) => format!("{}d", ms / DAY_MS),
        _ if ms.is_multiple_of(3_600_000) => format!("{}h", ms / 3_600_000),
        _ if ms.is_multiple_of(60_000) => format!("{}m", ms / 60_000),
        _ if ms.is_multiple_of(1_000) => format!("{}s", ms / 1_000),
        _ => format!("{ms}ms"),
    }
}

fn with_commas(number: u32) -> String {
    let digits = number.to_string();
    let groups = digits.as_bytes().rchunks(3).rev();
    groups.map(String::from_utf8_lossy).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::Value;

    fn read<T: Setting>(text: &str) -> Result<T, String> {
        Value::Text(text.to_owned()).read::<T>().map_err(|error| error.to_string())
    }

    #[test]
    fn bit_rates_are_in_bits() {
        for (text, bps) in
            [("", 0), ("1Gbit/s", 1_000_000_000), ("2.5 Mbps", 2_500_000), ("800kbit", 800_000)]
        {
            assert_eq!(read::<BitRate>(text).map(|rate| *rate), Ok(bps));
        }
        for text in ["100", "1GB/s", "1MBps", "fast", "-1Mbit/s", "1é"] {
            assert!(read::<BitRate>(text).is_err(), "{text}");
        }
    }

    #[test]
    fn durations_need_a_unit() {
        for (text, ms) in
            [("200ms", 200), ("10s", 10_000), ("1.5s", 1500), ("2 m", 120_000), ("1h", 3_600_000)]
        {
            assert_eq!(duration(text), Ok(Duration::from_millis(ms)));
        }
        for text in ["10", "", "ms", "s10", "1 fortnight", "-1s", "1e9h"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn durations_outside_their_range_are_rejected() {
        let error = read::<DurationMs<50, 2000>>("3s").unwrap_err();
        assert_eq!(error, "is 3s; it must be from 50ms to 2s");
        assert_eq!(*read::<DurationMs<50, 2000>>("50ms").unwrap(), Duration::from_millis(50));
    }

    #[test]
    fn sizes_take_decimal_and_binary_units() {
        assert_eq!(*read::<ByteSize<1>>("64MiB").unwrap(), 64 << 20);
        assert_eq!(*read::<ByteSize<1>>("10MB").unwrap(), 10_000_000);
        assert!(read::<ByteSize<1>>("0B").is_err());
        assert!(read::<ByteSize<1>>("64").is_err());
    }

    #[test]
    fn lists_are_separated_by_commas() {
        for text in ["a, b", "[\"a\",\"b\"]"] {
            assert_eq!(*read::<List<String>>(text).unwrap(), ["a", "b"]);
        }
        assert!(read::<List<String>>("").unwrap().is_empty());
    }

    #[test]
    fn every_invalid_item_of_a_list_is_reported() {
        let error = read::<List<wire::control::Network>>("10.0.0.0/8,x,y").unwrap_err();
        assert_eq!(error.lines().count(), 2, "{error}");
    }

    #[test]
    fn hosts_need_a_port() {
        assert_eq!(host_port("o1.example.org:7400"), Ok(("o1.example.org", 7400)));
        assert_eq!(host_port("[::1]:7400"), Ok(("::1", 7400)));
        for bad in ["", "o1", ":7400", "::1:7400", "o1:", "o1:70000"] {
            assert!(host_port(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn ranges_are_written_for_the_reference() {
        assert_eq!(DurationMs::<0, 86_400_000>::accepts(), "duration, 0s to 24h");
        assert_eq!(Number::<0, 1_000_000>::accepts(), "0 to 1,000,000");
    }
}
