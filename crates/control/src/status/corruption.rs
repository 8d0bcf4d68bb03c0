//! The members whose corrupt data cannot be replaced from other replicas.

use super::Inspector;
use crate::Problem;

impl Inspector<'_> {
    pub(super) fn corruptions(&self) -> Vec<Problem> {
        Vec::new()
    }
}
