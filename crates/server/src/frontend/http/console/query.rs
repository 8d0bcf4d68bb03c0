//! The parameters in a request's URL. Unknown ones are ignored.

use std::str::FromStr;

use bytes::Bytes;
use percent_encoding::percent_decode_str;

use super::encode::from_hex;
use super::error::ApiError;

/// The maximum length of a parameter, well above that of a key in hexadecimal.
const MAX_BYTES: usize = 4 << 10;

#[derive(Clone, Copy)]
pub(super) struct Query<'a>(&'a str);

impl<'a> Query<'a> {
    pub(super) fn new(query: Option<&'a str>) -> Self {
        Self(query.unwrap_or_default())
    }

    /// Empty means the default keyspace.
    pub(super) fn keyspace(self) -> Result<String, ApiError> {
        Ok(self.parse("keyspace")?.unwrap_or_default())
    }

    pub(super) fn key(self) -> Result<Bytes, ApiError> {
        let missing = || ApiError::invalid("the key is missing; pass `key` or `key_hex`");
        self.bytes("key")?.ok_or_else(missing)
    }

    /// The parameter `name`, or `name_hex` in hexadecimal.
    pub(super) fn bytes(self, name: &str) -> Result<Option<Bytes>, ApiError> {
        let malformed = || format!("`{name}_hex` is not an even number of hexadecimal digits");
        match (self.get(name)?, self.get(&format!("{name}_hex"))?) {
            (Some(_), Some(_)) => {
                Err(ApiError::invalid(format!("pass either `{name}` or `{name}_hex`, not both")))
            }
            (None, Some(hex)) => {
                from_hex(&hex).map(Some).ok_or_else(|| ApiError::invalid(malformed()))
            }
            (plain, None) => Ok(plain.map(Bytes::from)),
        }
    }

    pub(super) fn parse<T: FromStr>(self, name: &str) -> Result<Option<T>, ApiError> {
        let Some(bytes) = self.get(name)? else { return Ok(None) };
        let parsed = str::from_utf8(&bytes).ok().and_then(|text| text.parse().ok());
        let malformed = || ApiError::invalid(format!("the parameter `{name}` is malformed"));
        parsed.map(Some).ok_or_else(malformed)
    }

    fn get(self, name: &str) -> Result<Option<Vec<u8>>, ApiError> {
        let mut pairs = self.0.split('&').filter_map(|pair| pair.split_once('='));
        let Some((_, value)) = pairs.find(|(given, _)| *given == name) else { return Ok(None) };
        let value: Vec<u8> = percent_decode_str(&value.replace('+', " ")).collect();
        if value.len() > MAX_BYTES {
            return Err(ApiError::invalid(format!("`{name}` is longer than {MAX_BYTES} bytes")));
        }
        Ok(Some(value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_percent_encoded_or_hexadecimal() {
        let key = |query: &str| Query::new(Some(query)).key().ok();
        assert_eq!(key("x=1&key=a+b%2B%26=%ff").unwrap(), &b"a b+&=\xff"[..]);
        assert_eq!(key("key_hex=00fF").unwrap(), &b"\0\xff"[..]);
        let long = format!("key={}", "k".repeat(MAX_BYTES + 1));
        for query in ["", "keys=a", "key_hex=0", "key_hex=%2B1", "key=a&key_hex=61", &long] {
            assert_eq!(key(query), None, "{query}");
        }
    }
}
