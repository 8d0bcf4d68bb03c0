//! Plans the move that relieves one journal. Its load is divided by its samples alone. To divide
//! its data, ever more of the journal is measured, until an interval of the wanted size is found.

use kvorum_journal::{Range, RangeReport, Sizes};

use crate::interval::{self, Weight};
use crate::nodes::Nodes;
use crate::obstacles::Obstacle;
use crate::survey::{Measurement, Move, Survey};

/// What a journal has too much of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Excess {
    Size,
    Load,
}

pub(crate) enum Relief {
    Planned(Move),
    Impossible(Obstacle),
    /// The journal or all possible targets are unavailable, or the journal has shrunk.
    Later,
    /// The search needs the sizes of this range.
    Measuring(Box<SizeSearch>, Range),
}

/// The search for an interval of a certain size.
pub(crate) struct SizeSearch {
    journal: u32,
    target: u32,
    report: RangeReport,
    owned: Vec<Range>,
    wanted_bytes: u64,
    /// How much of each range is read in this round.
    limit_bytes: u64,
    /// The weights of the owned ranges that this round has measured.
    measured: Vec<(Range, Vec<Weight>)>,
    /// Whether those were read to their ends.
    is_complete: bool,
    /// That of the next owned range.
    measurement: Measurement,
    /// Why the journal's load cannot be divided, if that was tried first.
    load_obstacle: Option<Obstacle>,
}

/// Starts with a report that has samples.
pub(crate) fn plan(
    survey: &Survey,
    nodes: &Nodes,
    journal: u32,
    report: RangeReport,
    excess: Excess,
    limit_bytes: u64,
) -> Relief {
    let bytes = report.bytes.unwrap_or(0);
    let owned = survey.ranges_of(journal);
    let mut load_obstacle = None;
    if excess == Excess::Load {
        match (half_of_the_calls(&owned, &report), nodes.for_load()) {
            (Ok(range), Some(target)) => {
                let planned = Move::new(range, journal, target);
                return Relief::Planned(Move { bytes: bytes / 2, ..planned });
            }
            (Ok(_), None) => load_obstacle = Some(Obstacle::AllBusy),
            (Err(why), _) => load_obstacle = Some(why),
        }
    }
    // A busy queue must not keep the sessions beside it from spreading.
    if bytes > limit_bytes
        && let Some(target) = nodes.for_data()
        && let Some(first) = owned.first().cloned()
    {
        // Most bytes then move only once.
        let wanted_bytes = (limit_bytes / 4 * 3).min(bytes / 2);
        let read_bytes = wanted_bytes + wanted_bytes / 2;
        let search = SizeSearch {
            journal,
            target,
            report,
            owned,
            wanted_bytes,
            limit_bytes: read_bytes,
            measured: Vec::new(),
            is_complete: true,
            measurement: Measurement::new(first.clone(), read_bytes),
            load_obstacle,
        };
        return Relief::Measuring(Box::new(search), first);
    }
    load_obstacle.map_or(Relief::Later, Relief::Impossible)
}

fn half_of_the_calls(owned: &[Range], report: &RangeReport) -> Result<Range, Obstacle> {
    let weights = interval::weights_of_calls(owned, &report.samples);
    let total: u64 = weights.iter().flatten().map(|weight| weight.amount).sum();
    let lists: Vec<_> = owned.iter().cloned().zip(weights).collect();
    Ok(interval::choose(&lists, &report.samples, total / 2, total)?.range)
}

impl SizeSearch {
    /// Goes on with the sizes that [`Relief::Measuring`] has asked for.
    pub(crate) fn add(mut self: Box<Self>, page: Sizes) -> Relief {
        self.measurement.add(page);
        if let Some(rest) = self.measurement.rest().cloned() {
            return Relief::Measuring(self, rest);
        }
        let unused = Measurement::new(Range::default(), 0);
        let sizes = std::mem::replace(&mut self.measurement, unused).into_sizes();
        self.is_complete &= sizes.resume_after.is_none();
        self.measured.push(interval::weights_of_sizes(&self.owned[self.measured.len()], sizes));
        if self.measured.len() == self.owned.len() {
            let total = self.report.bytes.unwrap_or(0);
            match interval::choose(&self.measured, &self.report.samples, self.wanted_bytes, total) {
                Ok(interval) => {
                    let planned = Move::new(interval.range, self.journal, self.target);
                    return Relief::Planned(Move { bytes: interval.amount, ..planned });
                }
                Err(why) if self.is_complete => {
                    return Relief::Impossible(self.load_obstacle.unwrap_or(why));
                }
                Err(_) => {
                    self.limit_bytes = self.limit_bytes.saturating_mul(4);
                    self.measured.clear();
                    self.is_complete = true;
                }
            }
        }
        let next = self.owned[self.measured.len()].clone();
        self.measurement = Measurement::new(next.clone(), self.limit_bytes);
        Relief::Measuring(self, next)
    }
}
