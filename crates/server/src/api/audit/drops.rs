//! Counts the audit lines that were dropped, and words the warnings about them.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// How long `status` warns after the last dropped line.
const WARNING_PERIOD: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DropCause {
    WriteFailed,
    QueueFull,
    TooManyRefusals,
}

impl DropCause {
    pub(crate) const ALL: [Self; 3] = [Self::WriteFailed, Self::QueueFull, Self::TooManyRefusals];

    /// The name in metrics and in the audit log.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::WriteFailed => "write_failed",
            Self::QueueFull => "queue_full",
            Self::TooManyRefusals => "too_many_refusals",
        }
    }

    fn explanation(self) -> &'static str {
        match self {
            Self::WriteFailed => {
                "the file could not be written; free space on its disk, or see the node's log for \
                 the error"
            }
            Self::QueueFull => {
                "they came faster than the file was written; use a faster disk, or audit fewer \
                 keyspaces"
            }
            Self::TooManyRefusals => {
                "too many requests were refused; the other lines show which client to fix or block"
            }
        }
    }
}

/// Indexed by [`DropCause`].
#[derive(Default)]
pub(super) struct Drops {
    counts: [AtomicU64; 3],
    last_seconds: [AtomicU64; 3],
}

impl Drops {
    pub(super) fn add(&self, cause: DropCause, lines: u64, now: Duration) {
        self.last_seconds[cause as usize].store(now.as_secs(), Ordering::Relaxed);
        self.counts[cause as usize].fetch_add(lines, Ordering::Relaxed);
    }

    pub(super) fn count(&self, cause: DropCause) -> u64 {
        self.counts[cause as usize].load(Ordering::Relaxed)
    }

    pub(super) fn warnings(&self, node: &str, path: &Path, now: Duration) -> Vec<String> {
        let warning = |cause: DropCause| {
            let count = self.count(cause);
            let last = self.last_seconds[cause as usize].load(Ordering::Relaxed);
            let age = Duration::from_secs(now.as_secs().saturating_sub(last));
            (count > 0 && age < WARNING_PERIOD).then(|| {
                format!(
                    "{node} has dropped {count} line{} of its audit log {}, last {} ago: {}",
                    if count == 1 { "" } else { "s" },
                    path.display(),
                    humantime::format_duration(age),
                    cause.explanation(),
                )
            })
        };
        DropCause::ALL.into_iter().filter_map(warning).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_ends_an_hour_after_the_last_dropped_line() {
        let drops = Drops::default();
        let at = |seconds| drops.warnings("n1", Path::new("a.log"), Duration::from_secs(seconds));
        assert!(at(0).is_empty());
        drops.add(DropCause::WriteFailed, 3, Duration::from_secs(10));
        drops.add(DropCause::WriteFailed, 4, Duration::from_secs(100));
        let [warning] = &at(190)[..] else { panic!("{:?}", at(190)) };
        let start = "n1 has dropped 7 lines of its audit log a.log, last 1m 30s ago: the file";
        assert!(warning.starts_with(start), "{warning}");
        assert_eq!((at(3699).len(), at(3700).len()), (1, 0));
    }
}
