//! Merges some runs of a partition before another is added.

use super::partition::Context;
use crate::Error;
use crate::format::manifest::{Partition, Run};
use crate::run::merged::Merged;
use crate::run::writer::RunWriter;

/// Limit on the runs of a partition, and thus on the blocks that a reader holds.
pub(super) const MAX_RUNS: usize = 8;

/// Returns the base's runs and then `increment`. `older` caches the former, once compacted.
pub(super) async fn stacked<S>(
    context: &Context<'_, S>,
    base: &Partition,
    older: &mut Option<Vec<Run>>,
    increment: Run,
) -> Result<Vec<Run>, Error> {
    if older.is_none() {
        *older = Some(compacted(context, base).await?);
    }
    Ok(older.iter().flatten().cloned().chain([increment]).collect())
}

/// Returns the base's runs, with some merged if there are too many or they are mostly dead.
async fn compacted<S>(context: &Context<'_, S>, base: &Partition) -> Result<Vec<Run>, Error> {
    let Some(from) = merge_from(base) else { return Ok(base.runs.clone()) };
    let mut merged = Merged::new(context.repository, &base.runs[from..]);
    let mut writer = RunWriter::new(context.packs);
    merged.advance().await?;
    while let Some(entry) = merged.entry().cloned() {
        // A deletion is needed only while an older run may have its key.
        if from > 0 || !entry.is_deletion() {
            writer.push(&entry, &merged.values().await?).await?;
        }
        merged.advance().await?;
    }
    Ok(base.runs[..from].iter().cloned().chain(writer.finish().await?).collect())
}

/// Returns the index from which on the runs should be merged into one.
fn merge_from(partition: &Partition) -> Option<usize> {
    let runs = &partition.runs;
    let stored: u64 = runs.iter().map(|run| run.bytes).sum();
    if runs.len() > 1 && stored / 2 > partition.live.bytes {
        return Some(0);
    }
    if runs.len() < MAX_RUNS {
        return None;
    }
    // Size-tiered: a run is rewritten only together with others of half its size.
    let mut from = runs.len() - 2;
    let mut merged = runs[from].bytes + runs[from + 1].bytes;
    while from > 0 && runs[from - 1].bytes / 2 <= merged {
        from -= 1;
        merged += runs[from].bytes;
    }
    Some(from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::manifest::Totals;

    fn partition(live: u64, sizes: &[u64]) -> Partition {
        let runs = sizes.iter().map(|&bytes| Run { bytes, ..Run::default() }).collect();
        Partition::new(Totals { bytes: live, ..Totals::default() }, runs)
    }

    #[test]
    fn increments_are_merged_at_the_limit_and_the_base_when_half_is_dead() {
        assert_eq!(merge_from(&partition(100, &[100, 1, 1, 1, 1, 1, 1])), None);
        assert_eq!(merge_from(&partition(100, &[100, 1, 1, 1, 1, 1, 1, 1])), Some(1));
        assert_eq!(merge_from(&partition(100, &[100, 20, 1, 1, 1, 1, 1, 1])), Some(2));
        assert_eq!(merge_from(&partition(100, &[100, 90])), None);
        assert_eq!(merge_from(&partition(40, &[100, 3])), Some(0));
    }

    #[test]
    fn a_thousand_increments_of_one_percent_cost_under_five_percent_each() {
        let mut partition = partition(10_000, &[10_000]);
        let mut written = 0;
        for _ in 0..1000 {
            if let Some(from) = merge_from(&partition) {
                let bytes = partition.runs.drain(from..).map(|run| run.bytes).sum::<u64>();
                partition.runs.push(Run { bytes: bytes.min(10_000), ..Run::default() });
                written += bytes.min(10_000);
            }
            partition.runs.push(Run { bytes: 100, ..Run::default() });
            written += 100;
            assert!(partition.runs.len() <= MAX_RUNS);
        }
        assert!(written / 1000 < 500, "{written}");
    }
}
