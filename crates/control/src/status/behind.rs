//! The members that have missed writes, and are fetching them.

use super::Inspector;
use crate::Problem;

impl Inspector<'_> {
    pub(super) fn members_behind(&self) -> Vec<Problem> {
        Vec::new()
    }
}
