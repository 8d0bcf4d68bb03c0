//! When and where the ranges of a keyspace split and merge. Start at [`Planner`].
//!
//! | module | job |
//! |---|---|
//! | `survey` | collects what the journals of a keyspace report |
//! | `planner` | finds the journals that are too large or too busy |
//! | `relief` | plans the move that relieves one such journal |
//! | `interval` | chooses the keys that move |
//! | `nodes` | chooses where they go |
//! | `merge` | remembers which journals are small or used together, and plans their merges |
//! | `neighbours` | the rules for one merge |
//! | `obstacles`, `threads`, `waits` | the labels by which members tell each other what they have found |

#![forbid(unsafe_code)]

mod interval;
mod merge;
mod neighbours;
mod nodes;
mod obstacles;
mod planner;
mod pool;
mod relief;
mod survey;
mod threads;
mod waits;

pub use nodes::Nodes;
pub use obstacles::Obstacle;
#[cfg(feature = "mutants")]
pub use planner::Mutant;
pub use planner::{Planner, Step, size_limit};
pub use pool::Departure;
pub use survey::{Measurement, Move, Survey};
pub use threads::{BUSY_THREADS_LABEL, BusyThreads};
pub use waits::{WAITING_MOVES_LABEL, Waits};

/// The journals that cannot be split and the moves that wait, as any live member has gossiped them,
/// for `health` and `status`.
#[must_use]
pub fn warnings(view: &kvorum_cluster::View) -> Vec<String> {
    let mut warnings = obstacles::warnings(view);
    warnings.extend(waits::warnings(view));
    warnings
}
