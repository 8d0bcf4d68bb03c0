//! The state of a member as an enum, beside the string that the nodes send.

use core::fmt;

use crate::admin::members::is_live;
use crate::{ClusterMember, LayoutNode, Member, MemberEvent, Respondent, SeenMember, Unanswered};

/// The state of a member, as one node sees it. It is displayed as the nodes spell it.
///
/// ```
/// use kvorum_client::MemberState;
///
/// assert_eq!(MemberState::from("down"), MemberState::Down);
/// assert_eq!(MemberState::from("draining").to_string(), "draining");
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum MemberState {
    /// The member is healthy.
    Up,
    /// One node has missed its heartbeats, and no second one has confirmed that.
    Suspect,
    /// The responding node has missed its heartbeats, and there is no third node to confirm that.
    Unreachable,
    /// Two nodes have missed its heartbeats, or it has shut down.
    Down,
    /// It is waiting for its first partitions.
    Joining,
    /// It is being decommissioned.
    Leaving,
    /// It holds no data, and can be stopped.
    Left,
    /// It has been removed from the cluster. Only a [`LayoutNode`] has this state.
    Removed,
    /// A state that is newer than this client, with its name.
    #[non_exhaustive]
    Unknown {
        /// The state as the node spells it.
        name: String,
    },
}

impl MemberState {
    /// The state as the nodes spell it, such as `up`.
    #[must_use]
    pub fn as_str(&self) -> &str {
        match self {
            MemberState::Up => "up",
            MemberState::Suspect => "suspect",
            MemberState::Unreachable => "unreachable",
            MemberState::Down => "down",
            MemberState::Joining => "joining",
            MemberState::Leaving => "leaving",
            MemberState::Left => "left",
            MemberState::Removed => "removed",
            MemberState::Unknown { name } => name,
        }
    }

    /// Whether the member is up, joining or leaving, and so should respond.
    #[must_use]
    pub fn is_live(&self) -> bool {
        is_live(self.as_str())
    }
}

impl From<&str> for MemberState {
    fn from(name: &str) -> MemberState {
        match name {
            "up" => MemberState::Up,
            "suspect" => MemberState::Suspect,
            "unreachable" => MemberState::Unreachable,
            "down" => MemberState::Down,
            "joining" => MemberState::Joining,
            "leaving" => MemberState::Leaving,
            "left" => MemberState::Left,
            "removed" => MemberState::Removed,
            _ => MemberState::Unknown { name: name.into() },
        }
    }
}

impl fmt::Display for MemberState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

macro_rules! typed_state {
    ($($member:ty),*) => {$(
        impl $member {
            /// The field `state` as an enum.
            #[must_use]
            pub fn member_state(&self) -> MemberState {
                self.state.as_str().into()
            }
        }
    )*};
}

typed_state!(Member, ClusterMember, LayoutNode, Respondent, SeenMember, Unanswered);

impl MemberEvent {
    /// The field `from` as an enum.
    #[must_use]
    pub fn previous_state(&self) -> Option<MemberState> {
        self.from.as_deref().map(MemberState::from)
    }

    /// The field `to` as an enum.
    #[must_use]
    pub fn new_state(&self) -> Option<MemberState> {
        self.to.as_deref().map(MemberState::from)
    }
}
