//! When and where the ranges of a keyspace split. Start at [`Planner`].
//!
//! | module | job |
//! |---|---|
//! | `survey` | collects what the journals of a keyspace report |
//! | `planner` | finds the journals that are too large or too busy |
//! | `relief` | plans the move that relieves one such journal |
//! | `interval` | chooses the keys that move |
//! | `nodes` | chooses where they go |
//! | `obstacles`, `threads` | the labels by which members tell each other what they have found |

#![forbid(unsafe_code)]

mod interval;
mod nodes;
mod obstacles;
mod planner;
mod relief;
mod survey;
mod threads;

pub use nodes::Nodes;
pub use obstacles::{Obstacle, warnings};
#[cfg(feature = "mutants")]
pub use planner::Mutant;
pub use planner::{Planner, Step};
pub use survey::{Measurement, Move, Survey};
pub use threads::{BUSY_THREADS_LABEL, BusyThreads};
