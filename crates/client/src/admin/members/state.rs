//! The state of a member as an enum, beside the string that the nodes send.

use crate::{ClusterMember, LayoutNode, Member, MemberEvent, MemberState, Unanswered};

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

typed_state!(Member, ClusterMember, LayoutNode, Unanswered);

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
