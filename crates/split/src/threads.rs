//! Which threads of a member are busy. Each member gossips that about its own.

use kvorum_cluster::View;
use kvorum_record::NodeId;

/// The label has a 1 for each thread that is busy and a 0 for each other, or is empty.
pub const BUSY_THREADS_LABEL: &str = "busy-threads";

/// Whether each shard thread of this node is busy.
#[derive(Debug, Default)]
pub struct BusyThreads(Vec<bool>);

impl BusyThreads {
    /// Returns the new value of [`BUSY_THREADS_LABEL`], if that has changed.
    pub fn set(&mut self, index: usize, is_busy: bool) -> Option<String> {
        let threads = &mut self.0;
        if threads.len() <= index {
            threads.resize(index + 1, false);
        }
        if std::mem::replace(&mut threads[index], is_busy) == is_busy {
            return None;
        }
        if !threads.contains(&true) {
            return Some(String::new());
        }
        Some(threads.iter().map(|is_busy| if *is_busy { '1' } else { '0' }).collect())
    }
}

/// What a member has gossiped about each of its threads. Empty if none is busy.
pub(crate) fn busy_threads(view: &View, member: NodeId) -> Vec<bool> {
    let label = view.label(member, BUSY_THREADS_LABEL).unwrap_or_default();
    label.bytes().map(|digit| digit == b'1').collect()
}
