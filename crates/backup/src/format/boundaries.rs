//! The boundaries of a keyspace's ranges in a manifest: a list of keys in base64.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serializer};

pub(super) fn serialize<S: Serializer>(keys: &[Bytes], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(keys.iter().map(|key| STANDARD.encode(key)))
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Bytes>, D::Error> {
    let mut keys = Vec::new();
    for text in Vec::<String>::deserialize(from)? {
        keys.push(STANDARD.decode(text).map_err(D::Error::custom)?.into());
    }
    Ok(keys)
}
