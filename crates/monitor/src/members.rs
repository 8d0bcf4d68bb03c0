//! The members that a report covers, and the changes among them.

use crate::MemberState;

/// The values of [`Respondent::answer`].
pub mod answer {
    /// The result includes the member's data.
    pub const ANSWERED: &str = "answered";
    /// The member could not be reached, or did not answer in time.
    pub const NO_ANSWER: &str = "no_answer";
    /// The member runs a version that lacks the report.
    pub const OLDER_VERSION: &str = "older_version";
    /// The member's data would have made the response too large.
    pub const OMITTED: &str = "omitted";
}

/// A member that the responding node has asked.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Respondent {
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: String,
    /// The member's data centre.
    pub dc: String,
    /// The member's rack.
    pub rack: String,
    /// The name of a [`MemberState`], such as `up`.
    pub state: String,
    /// `answered`, `no_answer`, `older_version`, or `omitted` if the response would have been too
    /// large. Later versions may add values.
    pub answer: String,
    /// Why the member's data is missing; `None` if it answered.
    pub error: Option<String>,
    /// The member's software version; `None` if it has never answered the responding node.
    pub version: Option<String>,
    /// The address of the member's HTTP port, as of its last answer.
    pub http: Option<String>,
}

/// A change in the cluster, as one node observed it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct ClusterEvent {
    /// The observer's time, in milliseconds since the Unix epoch.
    #[cfg_attr(feature = "serde", serde(rename = "at"))]
    pub at_ms: u64,
    /// A stable name, such as `down` or `rebalance_started`. Later versions may add names.
    pub kind: String,
    /// The name of the member or keyspace concerned, if any.
    pub subject: Option<String>,
    /// A human-readable description.
    pub message: String,
}

impl Respondent {
    /// The field `state` as an enum.
    #[must_use]
    pub fn member_state(&self) -> MemberState {
        self.state.as_str().into()
    }

    /// Whether the result includes this member's data.
    #[must_use]
    pub fn has_answered(&self) -> bool {
        self.answer == answer::ANSWERED
    }

    /// Whether the member runs a version without statistics.
    #[must_use]
    pub fn is_older_version(&self) -> bool {
        self.answer == answer::OLDER_VERSION
    }

    /// Whether the member's data was left out to keep the response small.
    #[must_use]
    pub fn is_omitted(&self) -> bool {
        self.answer == answer::OMITTED
    }
}
