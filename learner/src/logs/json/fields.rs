//! Lenient deserializers for the fields of JSON logs: a missing or malformed field counts as unknown.

use serde::Deserialize;
use serde::de::{Deserializer, Error as _};
use serde_json::Value;

use crate::logs::numbers;

pub fn text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    let value = Value::deserialize(deserializer)?;
    Ok(if let Value::String(text) = value { Some(text) } else { None })
}

/// A whole number, which some logs write as `28441.0` or as a text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Count(pub Option<u64>);

impl<'de> Deserialize<'de> for Count {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = match Value::deserialize(deserializer)? {
            Value::Number(count) if count.is_u64() => return Ok(Self(count.as_u64())),
            Value::Number(count) => count.to_string(),
            Value::String(text) => text,
            _ => return Ok(Self(None)),
        };
        Ok(Self(numbers::whole(&text).unwrap_or_default()))
    }
}

/// Treats `null` as an empty object.
pub fn or_nothing<'de, D: Deserializer<'de>, T>(deserializer: D) -> Result<T, D::Error>
where
    T: Deserialize<'de> + Default,
{
    Option::<T>::deserialize(deserializer).map(Option::unwrap_or_default).map_err(|error| {
        D::Error::custom(format_args!("in the parameters or the data of an event: {error}"))
    })
}

/// Treats anything but the expected object as an empty one.
pub fn or_default<'de, D: Deserializer<'de>, T>(deserializer: D) -> Result<T, D::Error>
where
    T: for<'any> Deserialize<'any> + Default,
{
    Ok(T::deserialize(Value::deserialize(deserializer)?).unwrap_or_default())
}
