//! The settings that limit a node's monthly requests to a cloud backend, and the bytes that it reads there.

use bytesize::ByteSize;
use serde::{Deserialize, Deserializer, de};

/// The limits for one calendar month (UTC). An omitted value is unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MonthlyCaps {
    /// Requests, apart from deletions.
    #[serde(default)]
    pub requests: Option<u64>,
    /// Bytes that are read, such as `"500GB"`.
    #[serde(default, deserialize_with = "size")]
    pub read: Option<ByteSize>,
}

impl MonthlyCaps {
    pub fn are_set(self) -> bool {
        self.requests.is_some() || self.read.is_some()
    }
}

fn size<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<ByteSize>, D::Error> {
    let text = String::deserialize(deserializer)?;
    text.parse().map(Some).map_err(|_| {
        de::Error::custom(format!(
            "{text:?} is not a size; write a number and a unit, such as \"500GB\""
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn caps_are_numbers_and_sizes() {
        let parse = serde_json::from_str::<MonthlyCaps>;
        let caps = parse(r#"{"requests": 1000, "read": "500GB"}"#).unwrap();
        let read = Some(ByteSize::gb(500));
        assert_eq!(caps, MonthlyCaps { requests: Some(1000), read });
        assert!(caps.are_set() && !parse("{}").unwrap().are_set());
        assert!(parse(r#"{"read": "much"}"#).unwrap_err().to_string().contains("500GB"));
    }
}
