//! Restrictions on a node: a fenced process serves no requests, and a node with a wrong clock
//! coordinates no writes. The control plane sets them, and shards read them from their view.

use core::fmt;
use core::time::Duration;

/// How far the timestamp of a new write may be ahead of a replica's wall clock. A node whose own
/// clock is off by more than half of this coordinates no writes; see [`ClockFault`].
pub const MAX_DRIFT: Duration = Duration::from_secs(30);

/// The restrictions that currently apply to this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fitness {
    /// If set, the node is fenced and does not serve requests.
    pub bar: Option<Bar>,
    /// If set, the node coordinates no writes.
    pub clock: Option<ClockFault>,
    /// The wall clock minus the monotonic clock when the wall clock was last considered correct, in
    /// milliseconds. If it has jumped far ahead since, the node issues no timestamps until the
    /// clock has been checked again.
    pub wall_at_zero_ms: Option<i64>,
    /// Whether that reading was checked against peers' clocks, as opposed to assumed correct.
    pub is_clock_judged: bool,
}

/// Why a process is fenced: it has the layout, but does not serve requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bar {
    /// The process is waiting for its peers to report the last incarnation they know of this node.
    ComparingNotes,
    /// Peers know a later incarnation of this node, which is given time to respond if it is alive.
    Claiming,
    /// This process is a duplicate: an older one is running with the same node id.
    Twin,
    /// The node's name belongs to a member that is not down, or that this node has seen alive.
    NameTaken,
    /// The node may have lost acknowledged writes, and the cluster has not recorded that yet.
    Losses,
    /// Split brain: the node bootstrapped a cluster alone although it is a member of another. It
    /// still serves reads.
    Strayed,
}

impl Bar {
    /// Whether reads are rejected as well as writes.
    #[must_use]
    pub fn refuses_reads(self) -> bool {
        self != Self::Strayed
    }
}

impl fmt::Display for Bar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ComparingNotes => "checking with peers for earlier incarnations of this node",
            Self::Claiming => {
                "peers know a later incarnation of this node; waiting to see whether it is still \
                 running"
            }
            Self::Twin => {
                "an older process is running with this node's identity, possibly on a copy of the \
                 same data directory; stop one of the two"
            }
            Self::NameTaken => {
                "this node's name belongs to another member; choose another --name. To replace \
                 that member, start this node with an empty data directory while the member is down"
            }
            Self::Losses => {
                "this node may have lost acknowledged writes and is waiting for the voters to \
                 record that; check that a majority of voters is up"
            }
            Self::Strayed => {
                "split brain: this node bootstrapped a second cluster while its own was \
                 unreachable, and rejects writes; see its log"
            }
        })
    }
}

/// Why a node coordinates no writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockFault {
    /// The wall clock differs too much from the median of the peers' clocks.
    Off {
        /// The last reported offset in milliseconds: positive if ahead, negative if behind.
        by_ms: i64,
    },
}

impl ClockFault {
    /// Describes the fault of node `name` and its remedy for an operator.
    #[must_use]
    pub fn account(self, name: &str) -> String {
        let seconds = |ms: i64| format!("{:.1} s", ms.unsigned_abs() as f64 / 1000.0);
        match self {
            Self::Off { by_ms } => format!(
                "{name}'s clock is {} {} its peers' median and it coordinates no writes; fix its \
                 clock (NTP), or write through another node",
                seconds(by_ms),
                if by_ms < 0 { "behind" } else { "ahead of" },
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_fault_names_the_node_and_the_offset() {
        let off = |by_ms| ClockFault::Off { by_ms }.account("n1");
        assert!(off(61_234).starts_with(
            "n1's clock is 61.2 s ahead of its peers' median and it coordinates no writes"
        ));
        assert!(off(-20_000).contains("20.0 s behind its peers' median"), "{}", off(-20_000));
    }
}
