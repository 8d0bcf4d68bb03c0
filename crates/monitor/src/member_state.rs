//! The state of a member as an enum, beside the string that the nodes send.

use std::fmt;

/// The state of a member, as one node sees it. It is displayed as the nodes spell it.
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
    /// It has been removed from the cluster as permanently lost.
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
        matches!(self, MemberState::Up | MemberState::Joining | MemberState::Leaving)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_keeps_its_name_even_if_it_is_unknown() {
        assert_eq!(MemberState::from("down"), MemberState::Down);
        assert_eq!(MemberState::from("draining").to_string(), "draining");
    }

    #[test]
    fn only_members_that_should_respond_are_live() {
        let names = ["up", "suspect", "unreachable", "down", "joining", "leaving", "left", "new"];
        let live = names.into_iter().filter(|name| MemberState::from(*name).is_live());
        assert_eq!(live.collect::<Vec<_>>(), ["up", "joining", "leaving"]);
    }
}
