//! The kinds of pulls, and how they differ.

use crate::message::repair::TreeNeed;
use crate::shard::repair::session::Purpose;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    /// Anti-entropy.
    Refresh,
    /// The same where writes are likely to be missing, as after a peer has come back.
    Wanted,
    /// The source knows that this replica has missed writes.
    Backlog,
    /// The same for the first source in another data centre. Nearly all of its changes are missing,
    /// and each round trip is long, so they are fetched without a comparison.
    FarBacklog,
    /// An operator has asked for a repair, or a difference does not go away.
    Audit,
    /// The trees have been rebuilt from the disk. Whatever still differs is fetched from zero.
    Verify,
    Checkpoint,
    StrongCheckpoint,
    /// A new leader.
    CatchUp,
    Stream,
    /// A stream that also makes the settled versions exactly those of the source.
    Mirror,
}

impl Reason {
    /// How the fetched records are merged.
    pub(crate) fn purpose(self) -> Purpose {
        match self {
            Self::Refresh | Self::Wanted | Self::Backlog | Self::FarBacklog => Purpose::Routine,
            Self::Audit | Self::Verify => Purpose::Routine,
            Self::Checkpoint => Purpose::Checkpoint,
            Self::StrongCheckpoint | Self::CatchUp => Purpose::Strong,
            Self::Stream => Purpose::Streaming,
            Self::Mirror => Purpose::Mirror,
        }
    }

    pub(super) fn is_stream(self) -> bool {
        matches!(self, Self::Stream | Self::Mirror)
    }

    /// Whether the pull looks into the differences that remain after it has reached its target.
    pub(super) fn is_thorough(self) -> bool {
        !matches!(self, Self::Refresh | Self::Wanted | Self::Backlog | Self::FarBacklog)
    }

    /// Whether the pull waits for the trees of both sides. A purge cannot be undone, so a
    /// checkpoint never rests on a cursor alone.
    pub(super) fn tree_need(self, has_cursor: bool) -> TreeNeed {
        match self {
            Self::Stream | Self::Mirror => TreeNeed::No,
            _ if !has_cursor => TreeNeed::Now,
            Self::Refresh | Self::Wanted | Self::Backlog | Self::FarBacklog | Self::CatchUp => {
                TreeNeed::No
            }
            Self::Verify | Self::Checkpoint | Self::StrongCheckpoint => TreeNeed::Soon,
            Self::Audit => TreeNeed::Now,
        }
    }

    /// The delays after which a difference is compared again before it is fetched, because it may
    /// be a write in flight. A small stream has read its `keys` sooner.
    pub(super) fn rechecks_ms(self, keys: u64) -> &'static [u64] {
        match self {
            Self::Refresh => &[100, 900, 2000],
            Self::Wanted => &[100],
            Self::Backlog | Self::FarBacklog => &[],
            Self::Stream | Self::Mirror if keys < 1 << 14 => &[],
            _ => &[100, 200, 300],
        }
    }
}
