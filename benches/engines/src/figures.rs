//! The workloads, their metrics (`Figure`), and kvorum-lsm's targets (`Bar`) relative to fjall and
//! RocksDB.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::engines::Name;

/// A benchmark workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Workload {
    /// All keys in random order, buffered, from one thread
    Fill1,
    /// All keys in random order, buffered, from four threads
    Fill4,
    /// Synced puts from 16 threads
    Sync16,
    /// Reads of cached data, from one thread
    Get1,
    /// Reads of cached data, from four threads
    Get4,
    /// Reads of all data, from one thread
    Getall1,
    /// Reads of absent keys, from one thread
    Absent,
    /// Scans of 100 entries from a random key, from one thread
    Scan100,
    /// Writes all keys three times, and measures space and write amplification
    Overwrite,
    /// Time from reopening after a crash to the first read
    Recover,
    /// One thread reads while another writes as fast as it can
    ReadsDuringFill,
    /// One thread reads while another writes 50,000 puts per second
    ReadsDuringPacedFill,
}

/// Workloads that one process runs on one database, one after another.
pub(crate) const GROUPS: [&[Workload]; 8] = [
    &[Workload::Fill1],
    &[Workload::Fill4],
    &[Workload::Sync16],
    READS,
    &[Workload::Overwrite],
    &[Workload::Recover],
    &[Workload::ReadsDuringFill],
    &[Workload::ReadsDuringPacedFill],
];

/// The read-only workloads.
pub(crate) const READS: &[Workload] =
    &[Workload::Get1, Workload::Get4, Workload::Getall1, Workload::Absent, Workload::Scan100];

/// A metric of a workload.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Figure {
    pub(crate) workload: Workload,
    /// The name, including the unit.
    pub(crate) name: &'static str,
    /// The number of decimal places shown.
    pub(crate) digits: usize,
    pub(crate) bar: Option<Bar>,
}

/// A target for the ratio of kvorum-lsm's result to another engine's.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Bar {
    /// The minimum ratios to fjall and to RocksDB.
    Least(f64, f64),
    /// The maximum ratios to fjall and to RocksDB.
    Most(f64, f64),
}

pub(crate) const OPS: &str = "ops/s";
pub(crate) const SCANS: &str = "scans/s";
pub(crate) const DISK: &str = "disk bytes/live byte";
pub(crate) const DEVICE: &str = "device bytes/user byte";
pub(crate) const FIRST_GET: &str = "first get, ms";
pub(crate) const P50: &str = "p50, us";
pub(crate) const P99: &str = "p99, us";
pub(crate) const P999: &str = "p99.9, us";
pub(crate) const MAX: &str = "max, us";
pub(crate) const READS_PER_SECOND: &str = "reads/s";
pub(crate) const PUTS: &str = "puts/s beside";

const fn figure(workload: Workload, name: &'static str, digits: usize, bar: Option<Bar>) -> Figure {
    Figure { workload, name, digits, bar }
}

/// All metrics, in the order of the report.
#[rustfmt::skip]
pub(crate) const FIGURES: [Figure; 23] = [
    figure(Workload::Fill1,                OPS,              0, Some(Bar::Least(1.2, 0.9))),
    figure(Workload::Fill4,                OPS,              0, Some(Bar::Least(1.5, 1.0))),
    figure(Workload::Sync16,               OPS,              0, Some(Bar::Least(4.0, 1.0))),
    figure(Workload::Get1,                 OPS,              0, Some(Bar::Least(1.1, 1.3))),
    figure(Workload::Get4,                 OPS,              0, Some(Bar::Least(1.1, 1.3))),
    figure(Workload::Getall1,              OPS,              0, None),
    figure(Workload::Absent,               OPS,              0, Some(Bar::Least(1.5, 1.2))),
    figure(Workload::Scan100,              SCANS,            0, Some(Bar::Least(1.2, 1.0))),
    figure(Workload::Overwrite,            DISK,             3, Some(Bar::Most(1.0, 1.05))),
    figure(Workload::Overwrite,            DEVICE,           2, Some(Bar::Most(1.1, 1.0))),
    figure(Workload::Overwrite,            OPS,              0, None),
    figure(Workload::Recover,              FIRST_GET,        1, Some(Bar::Most(0.7, 1.0))),
    figure(Workload::ReadsDuringFill,      P50,              1, None),
    figure(Workload::ReadsDuringFill,      P99,              1, None),
    figure(Workload::ReadsDuringFill,      P999,             1, Some(Bar::Most(0.5, 1.0))),
    figure(Workload::ReadsDuringFill,      MAX,              1, None),
    figure(Workload::ReadsDuringFill,      PUTS,             0, None),
    figure(Workload::ReadsDuringPacedFill, P50,              1, None),
    figure(Workload::ReadsDuringPacedFill, P99,              1, None),
    figure(Workload::ReadsDuringPacedFill, P999,             1, None),
    figure(Workload::ReadsDuringPacedFill, MAX,              1, None),
    figure(Workload::ReadsDuringPacedFill, READS_PER_SECOND, 0, None),
    figure(Workload::ReadsDuringPacedFill, PUTS,             0, None),
];

impl Workload {
    pub(crate) fn text(self) -> &'static str {
        match self {
            Workload::Fill1 => "fill1",
            Workload::Fill4 => "fill4",
            Workload::Sync16 => "sync16",
            Workload::Get1 => "get1",
            Workload::Get4 => "get4",
            Workload::Getall1 => "getall1",
            Workload::Absent => "absent",
            Workload::Scan100 => "scan100",
            Workload::Overwrite => "overwrite",
            Workload::Recover => "recover",
            Workload::ReadsDuringFill => "reads-during-fill",
            Workload::ReadsDuringPacedFill => "reads-during-paced-fill",
        }
    }

    /// Whether the workload uses buffered puts, which favours engines with weaker durability.
    pub(crate) fn puts_buffered(self) -> bool {
        use Workload::{Fill1, Fill4, Overwrite, ReadsDuringFill, ReadsDuringPacedFill, Recover};

        matches!(self, Fill1 | Fill4 | Overwrite | Recover | ReadsDuringFill | ReadsDuringPacedFill)
    }
}

impl Figure {
    /// Whether the metric depends on the amount of data in the database.
    pub(crate) fn of_contents(&self) -> bool {
        [DISK, DEVICE, FIRST_GET].contains(&self.name)
    }
}

impl Bar {
    /// The target ratio to `engine`, if there is one.
    pub(crate) fn for_engine(self, engine: Name) -> Option<f64> {
        let (Bar::Least(fjall, rocksdb) | Bar::Most(fjall, rocksdb)) = self;
        match engine {
            Name::Fjall => Some(fjall),
            Name::Rocksdb => Some(rocksdb),
            Name::Lsm | Name::Sled | Name::Redb => None,
        }
    }

    /// Whether `ratio` meets the target `limit`.
    pub(crate) fn is_met(self, limit: f64, ratio: f64) -> bool {
        match self {
            Bar::Least(..) => ratio >= limit,
            Bar::Most(..) => ratio <= limit,
        }
    }

    pub(crate) fn sign(self) -> &'static str {
        match self {
            Bar::Least(..) => ">=",
            Bar::Most(..) => "<=",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_workload_is_in_one_group_and_has_metrics() {
        for workload in Workload::value_variants() {
            assert_eq!(
                GROUPS.iter().filter(|group| group.contains(workload)).count(),
                1,
                "{workload:?}"
            );
            assert!(FIGURES.iter().any(|figure| figure.workload == *workload), "{workload:?}");
            let name = workload.to_possible_value().unwrap();
            assert_eq!(name.get_name(), workload.text());
            assert_eq!(
                serde_json::to_string(workload).unwrap(),
                format!("\"{}\"", workload.text())
            );
        }
    }

    #[test]
    fn metrics_are_unique_and_grouped_by_workload() {
        for (at, figure) in FIGURES.iter().enumerate() {
            let twins = FIGURES
                .iter()
                .filter(|other| (other.workload, other.name) == (figure.workload, figure.name));
            assert_eq!(twins.count(), 1, "{figure:?}");
            assert!(at == 0 || FIGURES[at - 1].workload <= figure.workload, "{figure:?}");
        }
    }

    #[test]
    fn minimum_and_maximum_targets_are_evaluated() {
        let (least, most) = (Bar::Least(1.2, 0.9), Bar::Most(1.0, 1.05));
        assert_eq!(
            (least.for_engine(Name::Fjall), least.for_engine(Name::Rocksdb)),
            (Some(1.2), Some(0.9))
        );
        assert_eq!(
            (most.for_engine(Name::Sled), most.for_engine(Name::Redb), most.for_engine(Name::Lsm)),
            (None, None, None)
        );
        assert!(least.is_met(1.2, 1.2) && least.is_met(1.2, 3.0) && !least.is_met(1.2, 1.19));
        assert!(most.is_met(1.0, 1.0) && most.is_met(1.0, 0.5) && !most.is_met(1.0, 1.01));
        let rates = FIGURES.iter().filter(|figure| figure.name == OPS || figure.name == SCANS);
        assert!(rates.clone().all(|figure| !matches!(figure.bar, Some(Bar::Most(..)))));
        assert_eq!(FIGURES.iter().filter(|figure| figure.bar.is_some()).count(), 11);
    }
}
