//! Workloads: the mix of operations, the choice of records, and their keys and values.
//!
//! A mix is one of YCSB's core workloads (Cooper et al., "Benchmarking cloud serving systems with
//! YCSB", 2010, table 2), a single operation, or defined in a file. All randomness derives from a
//! seed.

mod compressibility;
mod dataset;
mod distribution;
mod file;
mod key_prefix;
pub(crate) mod keys;
pub(crate) mod random;
pub(crate) mod records;
mod value_size;
pub(crate) mod values;
pub(crate) mod versions;
mod zipf;

use std::str::FromStr;
use std::time::Duration;

use crate::Error;
pub use compressibility::Compressibility;
pub use dataset::Dataset;
pub use distribution::Distribution;
pub use key_prefix::KeyPrefix;
use random::Random;
pub use value_size::ValueSize;
pub use zipf::Skew;

/// The size limit of a workload file, in bytes.
const MAX_FILE_BYTES: u64 = 64 * 1024;

/// One kind of operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Read,
    Update,
    Insert,
    Scan,
    /// A read, and then an update of the same record.
    Modify,
    Delete,
    /// A compare-and-set from the record's last known version.
    Cas,
    /// Adds 1 to a counter. Counters have their own keys.
    Increment,
    /// Updates two records of one group, if the first exists.
    Transact,
    /// An update that completes once every watcher has received it.
    Watch,
    /// The push of a job, which completes once a consumer has acknowledged the job.
    Queue,
}

impl Operation {
    /// All operations, indexed by discriminant.
    pub(crate) const ALL: [Operation; 11] = [
        Operation::Read,
        Operation::Update,
        Operation::Insert,
        Operation::Scan,
        Operation::Modify,
        Operation::Delete,
        Operation::Cas,
        Operation::Increment,
        Operation::Transact,
        Operation::Watch,
        Operation::Queue,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Operation::Read => "read",
            Operation::Update => "update",
            Operation::Insert => "insert",
            Operation::Scan => "scan",
            Operation::Modify => "modify",
            Operation::Delete => "delete",
            Operation::Cas => "cas",
            Operation::Increment => "incr",
            Operation::Transact => "txn",
            Operation::Watch => "watch",
            Operation::Queue => "job",
        }
    }

    /// Whether the operation can find that its record is missing.
    pub(crate) fn can_miss(self) -> bool {
        matches!(self, Operation::Read | Operation::Scan | Operation::Modify | Operation::Transact)
    }
}

/// A mix of operations. Parse it from a name (`a` to `f`, `put`, `get`, `cas`, `incr`, `newest`,
/// `txn`, `watch`, `queue`) or the path of a TOML file.
#[derive(Debug, Clone, PartialEq)]
pub struct Workload {
    pub(crate) name: String,
    /// The percentage of each operation, indexed by discriminant.
    mix: [u8; Operation::ALL.len()],
    /// The key distribution, unless the command line overrides it.
    pub(crate) distribution: Distribution,
    /// The constant of the distributions `zipfian` and `latest`.
    pub(crate) skew: Skew,
    /// The maximum number of records per scan.
    pub(crate) longest_scan: u64,
    /// If set, each scan instead reads this many records backwards from the end of a group.
    pub(crate) newest: Option<u64>,
    /// The value size, unless the command line overrides it.
    value_size: Option<ValueSize>,
    /// The TTL of written values; `None` if they never expire.
    pub(crate) ttl: Option<Duration>,
}

impl Workload {
    fn named(name: &str) -> Option<Workload> {
        use Operation::{
            Cas, Increment, Insert, Modify, Queue, Read, Scan, Transact, Update, Watch,
        };
        let shares: &[(Operation, u8)] = match name {
            "a" => &[(Read, 50), (Update, 50)],
            "b" => &[(Read, 95), (Update, 5)],
            "c" | "get" => &[(Read, 100)],
            "d" => &[(Read, 95), (Insert, 5)],
            "e" => &[(Scan, 95), (Insert, 5)],
            "f" => &[(Read, 50), (Modify, 50)],
            "put" => &[(Update, 100)],
            "cas" => &[(Cas, 100)],
            "incr" => &[(Increment, 100)],
            "newest" => &[(Scan, 100)],
            "txn" => &[(Transact, 100)],
            "watch" => &[(Watch, 100)],
            "queue" => &[(Queue, 100)],
            _ => return None,
        };
        let mut mix = [0; Operation::ALL.len()];
        shares.iter().for_each(|(operation, percent)| mix[*operation as usize] = *percent);
        let distribution = match name {
            "d" => Distribution::Latest,
            "cas" | "incr" | "txn" | "watch" | "queue" => Distribution::Uniform,
            _ => Distribution::Zipfian,
        };
        Some(Workload {
            name: name.to_owned(),
            mix,
            distribution,
            skew: Skew::default(),
            longest_scan: 100,
            newest: (name == "newest").then_some(20),
            value_size: None,
            ttl: None,
        })
    }

    /// The value size that a workload file specifies.
    pub fn value_size(&self) -> Option<ValueSize> {
        self.value_size
    }

    /// The same mix with another distribution.
    #[must_use]
    pub fn with_distribution(self, distribution: Distribution) -> Workload {
        Workload { distribution, ..self }
    }

    /// The same mix with another Zipfian constant.
    #[must_use]
    pub fn with_skew(self, skew: Skew) -> Workload {
        Workload { skew, ..self }
    }

    /// Whether the workload accesses the records of a dataset. A queue does not.
    pub fn uses_records(&self) -> bool {
        !self.has(Operation::Queue)
    }

    /// Whether the workload changes any key.
    pub fn writes(&self) -> bool {
        let is_read = |operation| matches!(operation, Operation::Read | Operation::Scan);
        Operation::ALL.into_iter().any(|operation| self.has(operation) && !is_read(operation))
    }

    pub(crate) fn has(&self, operation: Operation) -> bool {
        self.mix[operation as usize] > 0
    }

    /// Whether the mix has operations that only a strong keyspace supports.
    pub(crate) fn is_atomic(&self) -> bool {
        self.has(Operation::Cas) || self.has(Operation::Increment)
    }

    /// Whether the mix needs a strong keyspace whose placement is not `key`.
    pub(crate) fn needs_journals(&self) -> bool {
        self.has(Operation::Transact) || self.has(Operation::Watch)
    }

    pub(crate) fn draw(&self, random: &mut Random) -> Operation {
        let mut left = random.below(100);
        for (operation, percent) in Operation::ALL.into_iter().zip(self.mix) {
            match left.checked_sub(percent.into()) {
                Some(rest) => left = rest,
                None => return operation,
            }
        }
        unreachable!("the shares of a mix add up to 100")
    }
}

impl FromStr for Workload {
    type Err = Error;

    fn from_str(text: &str) -> Result<Workload, Error> {
        Workload::parse(text).map_err(Error::Invalid)
    }
}

impl Workload {
    fn parse(text: &str) -> Result<Workload, String> {
        if let Some(named) = Workload::named(&text.to_ascii_lowercase()) {
            return Ok(named);
        }
        if !text.contains(['.', '/']) {
            let names = "a b c d e f put get cas incr newest txn watch queue";
            return Err(format!("expected one of {names}, or a file such as mine.toml"));
        }
        let content = kvorum_textfile::read_to_string(text.as_ref(), MAX_FILE_BYTES)
            .map_err(|error| error.to_string())?;
        let name = std::path::Path::new(text).file_stem().unwrap_or_default();
        file::parse(&name.to_string_lossy(), &content)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mixes_have_their_shares() {
        let mut random = Random::new(1, 0);
        for (name, operation, percent) in [
            ("a", Operation::Read, 50),
            ("B", Operation::Update, 5),
            ("c", Operation::Read, 100),
            ("d", Operation::Insert, 5),
            ("e", Operation::Scan, 95),
            ("f", Operation::Modify, 50),
            ("get", Operation::Read, 100),
            ("put", Operation::Read, 0),
            ("cas", Operation::Cas, 100),
            ("incr", Operation::Increment, 100),
            ("newest", Operation::Scan, 100),
            ("txn", Operation::Transact, 100),
            ("watch", Operation::Watch, 100),
            ("queue", Operation::Queue, 100),
        ] {
            let workload: Workload = name.parse().unwrap();
            let drawn = (0..10_000).filter(|_| workload.draw(&mut random) == operation).count();
            assert!(drawn.abs_diff(percent * 100) < 200, "{name}: {drawn}");
            assert_eq!(workload.mix.iter().sum::<u8>(), 100);
        }
    }

    #[test]
    fn unknown_workloads_are_rejected() {
        assert!("z".parse::<Workload>().unwrap_err().to_string().contains("a b c d e f put get"));
        assert!("/no/such/file.toml".parse::<Workload>().is_err());
    }
}
