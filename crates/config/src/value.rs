//! Values as they were written, and their deserializer.
//!
//! In: a TOML value, or the text of a default, an environment variable or an argument. Out: what the type of the key
//! makes of it. Errors continue the name of the key: "is 200 without a unit", "must be a string, not a number".

use serde::{
    Deserializer,
    de::{
        Error as _, Expected, IntoDeserializer, Unexpected, Visitor,
        value::{SeqDeserializer, StrDeserializer},
    },
    forward_to_deserialize_any,
};

/// A value as it was written.
#[derive(Debug, Clone)]
pub(super) enum Value {
    /// Text that may stand for any type: a default, an environment variable or an argument.
    Text(String),
    /// A value of the configuration file.
    Toml(toml::Value),
}

impl Value {
    /// Reads it as `T`.
    ///
    /// # Errors
    /// The problem, and how to write the value.
    pub(super) fn read<T: serde::de::DeserializeOwned>(&self) -> Result<T, Error> {
        T::deserialize(match self {
            Self::Text(text) => Input::Text(text),
            Self::Toml(value) => Input::Toml(value),
        })
    }
}

/// An invalid value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(super) struct Error(String);

impl serde::de::Error for Error {
    fn custom<T: std::fmt::Display>(message: T) -> Self {
        Self(message.to_string())
    }

    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        let found = match found {
            Unexpected::Str(_) => "a string",
            Unexpected::Signed(_) | Unexpected::Unsigned(_) => "a number",
            Unexpected::Float(_) => "a fraction",
            Unexpected::Bool(_) => "a boolean",
            Unexpected::Seq => "an array",
            Unexpected::Map => "a section",
            _ => "a date",
        };
        Self(format!("must be {expected}, not {found}"))
    }

    fn invalid_value(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        match found {
            Unexpected::Str(text) => Self(format!("is {text:?}; it must be {expected}")),
            Unexpected::Signed(number) => Self(format!("is {number}; it must be {expected}")),
            Unexpected::Unsigned(number) => Self(format!("is {number}; it must be {expected}")),
            _ => Self(format!("must be {expected}")),
        }
    }

    fn unknown_variant(found: &str, expected: &'static [&'static str]) -> Self {
        Self(format!("is {found:?}; it must be one of {}", expected.join(", ")))
    }
}

#[derive(Clone, Copy)]
enum Input<'a> {
    Text(&'a str),
    Toml(&'a toml::Value),
}

impl<'a> Input<'a> {
    fn text(self) -> Result<&'a str, Error> {
        match self {
            Self::Text(text) => Ok(text),
            Self::Toml(toml::Value::String(text)) => Ok(text),
            Self::Toml(_) => Err(self.wrong_type(&"a string")),
        }
    }

    fn wrong_type(self, expected: &dyn Expected) -> Error {
        let found = match self {
            Self::Text(text) => Unexpected::Str(text),
            Self::Toml(value) => match value {
                toml::Value::String(text) => Unexpected::Str(text),
                toml::Value::Integer(number) => Unexpected::Signed(*number),
                toml::Value::Float(number) => Unexpected::Float(*number),
                toml::Value::Boolean(flag) => Unexpected::Bool(*flag),
                toml::Value::Array(_) => Unexpected::Seq,
                toml::Value::Table(_) => Unexpected::Map,
                toml::Value::Datetime(_) => Unexpected::Other("date"),
            },
        };
        Error::invalid_type(found, expected)
    }
}

impl<'de> Deserializer<'de> for Input<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match (self, self.text()) {
            (_, Ok(text)) => visitor.visit_str(text),
            (Self::Toml(toml::Value::Integer(number)), _) => visitor.visit_i64(*number),
            _ => Err(self.wrong_type(&visitor)),
        }
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_str(self.text()?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Self::Text("true") | Self::Toml(toml::Value::Boolean(true)) => visitor.visit_bool(true),
            Self::Text("false") | Self::Toml(toml::Value::Boolean(false)) => {
                visitor.visit_bool(false)
            }
            Self::Text(text) => Err(Error::invalid_value(Unexpected::Str(text), &"true or false")),
            Self::Toml(_) => Err(self.wrong_type(&"true or false, without quotes")),
        }
    }

    fn deserialize_u64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Self::Text(text) => match text.parse() {
                Ok(number) => visitor.visit_u64(number),
                Err(_) => Err(Error::invalid_value(Unexpected::Str(text), &visitor)),
            },
            Self::Toml(toml::Value::Integer(number)) => visitor.visit_i64(*number),
            // Generators such as Helm write numbers in these forms.
            Self::Toml(toml::Value::Float(number)) if number.fract() == 0.0 => {
                visitor.visit_i64(*number as i64)
            }
            Self::Toml(toml::Value::String(text)) if let Ok(number) = text.parse() => {
                visitor.visit_u64(number)
            }
            Self::Toml(_) => Err(self.wrong_type(&visitor)),
        }
    }

    /// Reads an array, or text with commas, in brackets and quotes or without.
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Self::Text(text) => {
                let items = without_brackets(text.trim())
                    .split(',')
                    .map(|item| item.trim().trim_matches('"'));
                visitor.visit_seq(SeqDeserializer::new(items.filter(|item| !item.is_empty())))
            }
            Self::Toml(toml::Value::Array(items)) => {
                visitor.visit_seq(SeqDeserializer::new(items.iter().map(Input::Toml)))
            }
            Self::Toml(_) => Err(self.wrong_type(&"an array of strings")),
        }
    }

    /// Takes empty text as unset.
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.text()?.is_empty() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_enum(StrDeserializer::new(self.text()?))
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    forward_to_deserialize_any! {
        i8 i16 i32 i64 i128 u8 u16 u32 u128 f32 f64 char bytes byte_buf unit unit_struct tuple tuple_struct map struct
        identifier ignored_any
    }
}

/// A list without the brackets around it. Those of an IPv6 address stay.
fn without_brackets(list: &str) -> &str {
    let is_address = |text: &str| text.parse::<std::net::Ipv6Addr>().is_ok();
    let inner = list.strip_prefix('[');
    let inner =
        inner.filter(|rest| !rest.split_once(']').is_some_and(|(first, _)| is_address(first)));
    inner.map_or(list, |inner| inner.strip_suffix(']').unwrap_or(inner))
}

impl<'de> IntoDeserializer<'de, Error> for Input<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}
