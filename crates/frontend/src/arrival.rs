//! The earliest time at which a request may have arrived.
//!
//! A stock gRPC client sends a timeout, not a deadline. If the node counted it from when it reads
//! the request, a write that sat in a socket during a pause would start after its client had given
//! up, and overwrite newer writes. Input that accumulated during a stall therefore counts from the
//! start of that stall.
//!
//! The kernel's receive timestamps cannot narrow this down: TCP merges queued segments and keeps
//! the newest time, so a late ping or cancellation would make an old request look new. The kernel
//! is only asked whether a socket still holds unread bytes.
//!
//! | part | job |
//! |---|---|
//! | `stalls` | notices that a thread did not run |
//! | `backlog` | tracks how long one connection still delivers input from a stall |
//! | `guard` | applies that to a protocol whose requests have no deadline |

mod backlog;
mod guard;
mod stalls;

pub use backlog::{Backlog, SharedBacklog};
pub use guard::{CATCH_UP_TICK, StallGuard, Verdict};
pub use stalls::{STALL, StallWatch};
