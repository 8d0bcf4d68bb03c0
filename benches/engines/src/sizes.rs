//! Data sizes and durations: two presets, and the flags that override them.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::data::{DEFAULT_VALUE, KEY};
use crate::engines::Memory;

/// Data sizes and durations. The data is about four times the size of the cache.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Sizes {
    pub(crate) keys: u64,
    pub(crate) value_bytes: u64,
    /// Whether the engines that can do so store large values apart from their keys.
    pub(crate) separates_values: bool,
    pub(crate) cache_bytes: u64,
    pub(crate) buffer_bytes: u64,
    /// The bytes that are only in the write-ahead log when the process is killed. In that workload,
    /// memtables are twice this size.
    pub(crate) log_bytes: u64,
    /// The duration of synced puts.
    pub(crate) sync_seconds: f64,
    /// The duration of each read workload.
    pub(crate) read_seconds: f64,
    /// The duration of reads during a fill.
    pub(crate) mixed_seconds: f64,
    /// The time limit of fixed-count phases.
    pub(crate) limit_seconds: f64,
    /// After writes, one in this many keys is read back.
    pub(crate) check_every: u64,
}

/// The flags that override the sizes.
#[derive(Debug, Clone, Default, PartialEq, clap::Args)]
#[command(next_help_heading = "Sizes")]
pub(crate) struct SizeArgs {
    /// Small data and short phases: finishes within five minutes
    #[arg(long)]
    pub(crate) short: bool,
    /// Number of keys to load or write [default: 2000000, short: 250000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1000..=1 << 40))]
    pub(crate) keys: Option<u64>,
    /// Length of a value; the default number of keys shrinks to keep the size of the data [default:
    /// 128]
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u64).range(16..=1 << 15))]
    pub(crate) value_bytes: Option<u64>,
    /// Store values of 2 KiB or more apart from their keys, in lsm, fjall and RocksDB
    #[arg(long)]
    pub(crate) separate_values: bool,
    /// Cache size in KiB [default: 65536, short: 8192]
    #[arg(long, value_name = "KIB", value_parser = clap::value_parser!(u64).range(256..=1 << 40))]
    pub(crate) cache_kib: Option<u64>,
    /// Size of each of the three memtables in KiB [default: 32768, short: 8192]
    #[arg(long, value_name = "KIB", value_parser = clap::value_parser!(u64).range(64..=1 << 40))]
    pub(crate) buffer_kib: Option<u64>,
    /// Data in the write-ahead log at the crash, in KiB [default: 131072, short: 16384]
    #[arg(long, value_name = "KIB", value_parser = clap::value_parser!(u64).range(64..=1 << 40))]
    pub(crate) log_kib: Option<u64>,
    /// Length of fixed-time phases [default: 5, reads during a fill 10; short: 1, synced puts 2,
    /// reads during a fill 2]
    #[arg(long, value_name = "SECONDS", value_parser = positive)]
    pub(crate) seconds: Option<f64>,
    /// Time limit of fixed-count phases [default: 120, short: 4]
    #[arg(long, value_name = "SECONDS", value_parser = positive)]
    pub(crate) limit: Option<f64>,
}

fn positive(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(seconds) if (0.001..=86_400.0).contains(&seconds) => Ok(seconds),
        _ => Err("not a number of seconds from 0.001 to 86400".into()),
    }
}

impl SizeArgs {
    pub(crate) fn sizes(&self) -> Sizes {
        let preset = if self.short { Sizes::short() } else { Sizes::full() };
        let kib = |given: Option<u64>, preset| given.map_or(preset, |kib| kib << 10);
        let value_bytes = self.value_bytes.unwrap_or(preset.value_bytes);
        Sizes {
            keys: self.keys.unwrap_or(preset.keys * preset.pair() / (KEY as u64 + value_bytes)),
            value_bytes,
            separates_values: self.separate_values,
            cache_bytes: kib(self.cache_kib, preset.cache_bytes),
            buffer_bytes: kib(self.buffer_kib, preset.buffer_bytes),
            log_bytes: kib(self.log_kib, preset.log_bytes),
            sync_seconds: self.seconds.unwrap_or(preset.sync_seconds),
            read_seconds: self.seconds.unwrap_or(preset.read_seconds),
            mixed_seconds: self.seconds.unwrap_or(preset.mixed_seconds),
            limit_seconds: self.limit.unwrap_or(preset.limit_seconds),
            check_every: preset.check_every,
        }
    }

    /// The equivalent flags for a child process.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let Self {
            short,
            keys,
            value_bytes,
            separate_values,
            cache_kib,
            buffer_kib,
            log_kib,
            seconds,
            limit,
        } = self;
        let counts = [
            ("keys", keys),
            ("value-bytes", value_bytes),
            ("cache-kib", cache_kib),
            ("buffer-kib", buffer_kib),
            ("log-kib", log_kib),
        ];
        let counts = counts
            .into_iter()
            .filter_map(|(name, count)| count.map(|count| format!("--{name}={count}")));
        let times = [("seconds", seconds), ("limit", limit)];
        let times = times
            .into_iter()
            .filter_map(|(name, time)| time.map(|time| format!("--{name}={time}")));
        let switches = [("--short", short), ("--separate-values", separate_values)];
        let switches = switches.into_iter().filter(|(_, is_on)| **is_on);
        switches.map(|(name, _)| name.to_owned()).chain(counts).chain(times).collect()
    }
}

impl Sizes {
    fn full() -> Self {
        Self {
            keys: 2_000_000,
            value_bytes: DEFAULT_VALUE as u64,
            separates_values: false,
            cache_bytes: 64 << 20,
            buffer_bytes: 32 << 20,
            log_bytes: 128 << 20,
            sync_seconds: 5.0,
            read_seconds: 5.0,
            mixed_seconds: 10.0,
            limit_seconds: 120.0,
            check_every: 1,
        }
    }

    fn short() -> Self {
        Self {
            keys: 250_000,
            value_bytes: DEFAULT_VALUE as u64,
            separates_values: false,
            cache_bytes: 8 << 20,
            buffer_bytes: 8 << 20,
            log_bytes: 16 << 20,
            sync_seconds: 2.0,
            read_seconds: 1.0,
            mixed_seconds: 2.0,
            limit_seconds: 4.0,
            check_every: 16,
        }
    }

    /// The size of one entry, without any engine's overhead.
    pub(crate) fn pair(&self) -> u64 {
        KEY as u64 + self.value_bytes
    }

    pub(crate) fn memory(&self) -> Memory {
        let Self { cache_bytes, buffer_bytes, separates_values, .. } = *self;
        Memory { cache_bytes, buffer_bytes, separates_values }
    }

    /// The budget for recovery: large enough that nothing is flushed from the memtables.
    pub(crate) fn log_memory(&self) -> Memory {
        Memory { buffer_bytes: 2 * self.log_bytes, ..self.memory() }
    }

    /// The number of keys that fill `log_bytes`.
    pub(crate) fn log_keys(&self) -> u64 {
        self.log_bytes.div_ceil(self.pair())
    }

    /// The number of keys whose data fills half the cache.
    pub(crate) fn hot_keys(&self) -> u64 {
        (self.cache_bytes / 2 / self.pair()).clamp(1, self.keys)
    }

    pub(crate) fn limit(&self) -> Duration {
        Duration::from_secs_f64(self.limit_seconds)
    }

    /// The timeout of a child process. It covers about seven phases, a load, the read-back and the
    /// waits in between.
    pub(crate) fn patience(&self) -> Duration {
        Duration::from_secs_f64(
            60.0 + 4.0 * self.limit_seconds + 8.0 * (self.read_seconds + self.mixed_seconds),
        )
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        sizes: SizeArgs,
    }

    #[test]
    fn the_data_is_about_four_times_the_cache() {
        for sizes in [Sizes::full(), Sizes::short()] {
            let ratio = (sizes.keys * sizes.pair()) as f64 / sizes.cache_bytes as f64;
            assert!((4.0..4.5).contains(&ratio), "{ratio}");
            assert!(sizes.log_keys() * sizes.pair() >= sizes.log_bytes);
        }
    }

    #[test]
    fn arguments_round_trip() {
        let lines: [&[&str]; 4] = [
            &["x"],
            &["x", "--short"],
            &["x", "--value-bytes=9000", "--separate-values"],
            &["x", "--keys=5000", "--seconds=0.25", "--log-kib=512", "--limit=9"],
        ];
        for line in lines {
            let first = Line::try_parse_from(line).unwrap().sizes;
            let again = std::iter::once("x".to_owned()).chain(first.arguments());
            assert_eq!(Line::try_parse_from(again).unwrap().sizes, first);
        }
        assert!(Line::try_parse_from(["x", "--seconds=-1"]).is_err());
        assert!(Line::try_parse_from(["x", "--seconds=nan"]).is_err());
    }
}
