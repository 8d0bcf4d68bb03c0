//! The options in a saved report that affect its results.

use std::fmt;

use serde::de::Visitor;
use serde::{Deserialize, Deserializer};

/// An option is absent if the report's version did not record it.
#[derive(Debug, Clone, Default, Deserialize)]
pub(super) struct Config {
    pub(super) value_sizes: Option<String>,
    keyspace: Option<String>,
    distribution: Option<String>,
    skew: Option<f64>,
    compressible_percent: Option<u8>,
    consumers: Option<u64>,
    connections: Option<Connections>,
    read_level: Option<String>,
    write_level: Option<String>,
    pub(super) ramp: Option<[u64; 2]>,
    timeout_s: Option<f64>,
    strict: Option<bool>,
    sloppy: Option<bool>,
    retries: Option<bool>,
    retry_indeterminate: Option<bool>,
    speculate_s: Option<f64>,
}

impl Config {
    /// The name and value of each option.
    pub(super) fn options(&self) -> [(&'static str, Option<String>); 15] {
        // For levels and ramps null means the default, unless the report has no options at all.
        let or = |value: Option<String>, default: &str| {
            self.keyspace.as_ref().map(|_| value.unwrap_or_else(|| default.into()))
        };
        let switch = |on: Option<bool>| on.map(|on| if on { "on" } else { "off" }.to_owned());
        [
            ("keyspace", self.keyspace.clone()),
            ("distribution", self.distribution.clone()),
            ("skew", self.skew.map(|skew| skew.to_string())),
            ("--compressible", self.compressible_percent.map(|percent| format!("{percent}%"))),
            ("consumers", self.consumers.map(|consumers| consumers.to_string())),
            ("connections", self.connections.clone().map(|connections| connections.0)),
            ("read level", or(self.read_level.clone(), "default")),
            ("write level", or(self.write_level.clone(), "default")),
            ("rate", or(self.ramp.map(|[from, to]| format!("{from}..{to}")), "constant")),
            ("timeout", self.timeout_s.map(|seconds| format!("{seconds} s"))),
            ("--strict", switch(self.strict)),
            ("--sloppy", switch(self.sloppy)),
            ("retries", switch(self.retries)),
            ("--retry", switch(self.retry_indeterminate)),
            ("--speculate", or(self.speculate_s.map(|seconds| format!("{seconds} s")), "off")),
        ]
    }
}

/// A string or a number. An untagged enum would buffer any JSON value before rejecting it.
#[derive(Debug, Clone)]
struct Connections(String);

impl<'de> Deserialize<'de> for Connections {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Connections, D::Error> {
        struct Text;
        impl Visitor<'_> for Text {
            type Value = String;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("per-node, own or a number")
            }

            fn visit_str<E>(self, word: &str) -> Result<String, E> {
                Ok(word.to_owned())
            }

            fn visit_u64<E>(self, number: u64) -> Result<String, E> {
                Ok(number.to_string())
            }
        }
        deserializer.deserialize_any(Text).map(Connections)
    }
}
