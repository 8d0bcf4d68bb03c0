//! Records the operations on a database and their durability guarantees, which determine the states
//! allowed after a crash.

use std::path::PathBuf;

use crate::support::Model;

/// Every write sets this key to its own number, so no two states are equal.
pub const MARK: &[u8] = b"mark";

/// Puts and deletes.
pub type Ops = Vec<(Vec<u8>, Option<Vec<u8>>)>;

/// An atomic change.
pub enum Change {
    Write(Ops),
    /// Drops a half-open key range, which may be unbounded above.
    Drop(Vec<u8>, Option<Vec<u8>>),
}

impl Change {
    fn apply(&self, model: &mut Model) {
        match self {
            Self::Write(ops) => {
                for (key, value) in ops {
                    match value {
                        Some(value) => drop(model.insert(key.clone(), value.clone())),
                        None => drop(model.remove(key)),
                    }
                }
            }
            Self::Drop(from, to) => {
                model.retain(|key, _| key < from || to.as_ref().is_some_and(|to| key >= to));
            }
        }
    }
}

/// A checkpoint of the database.
pub struct Copy {
    pub dir: PathBuf,
    pub state: Model,
    /// Whether it was acknowledged.
    pub made: bool,
}

/// The guarantees that the database has given so far.
#[derive(Default)]
pub struct Ledger {
    /// The durable state.
    base: Model,
    /// The changes started since the durable state, in order.
    since: Vec<Change>,
    /// Number of leading changes in `since` that were acknowledged.
    acknowledged: usize,
    pub copies: Vec<Copy>,
    last_number: u64,
}

impl Ledger {
    /// Returns a unique number.
    pub fn number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// The mark of the next write.
    pub fn mark(&mut self) -> (Vec<u8>, Option<Vec<u8>>) {
        (MARK.to_vec(), Some(self.number().to_string().into_bytes()))
    }

    pub fn begin(&mut self, change: Change) {
        self.since.push(change);
    }

    /// Marks all started changes as acknowledged.
    pub fn acknowledge(&mut self) {
        self.acknowledged = self.since.len();
    }

    /// Marks all acknowledged changes as durable.
    pub fn durable(&mut self) {
        for change in self.since.drain(..self.acknowledged) {
            change.apply(&mut self.base);
        }
        self.acknowledged = 0;
    }

    /// Returns the state with all started changes applied.
    pub fn newest(&self) -> Model {
        let mut state = self.base.clone();
        self.since.iter().for_each(|change| change.apply(&mut state));
        state
    }

    /// Checks that a state is a prefix of the changes. The prefix must include all durable changes,
    /// and after a process kill all acknowledged ones. Returns the number of changes that it has
    /// beyond the durable state.
    pub fn allows(&self, found: &Model, killed: bool) -> Result<usize, String> {
        let least = if killed { self.acknowledged } else { 0 };
        let mut state = self.base.clone();
        for done in 0..=self.since.len() {
            if done > 0 {
                self.since[done - 1].apply(&mut state);
            }
            if done >= least && state == *found {
                return Ok(done);
            }
        }
        let mark =
            |model: &Model| model.get(MARK).map(|mark| String::from_utf8_lossy(mark).into_owned());
        Err(format!(
            "found {} of {} keys with mark {:?}, which is not a state between mark {:?} plus \
             {least} changes and mark {:?}",
            found.len(),
            state.len(),
            mark(found),
            mark(&self.base),
            mark(&state),
        ))
    }

    /// Returns the number of completed checkpoints.
    pub fn copies_made(&self) -> usize {
        self.copies.iter().filter(|copy| copy.made).count()
    }

    /// Continues from the state recovered after a process kill. Missing changes are lost
    /// permanently, and the others may not be durable yet.
    pub fn resume_after_kill(&mut self, found: &Model) -> Result<(), String> {
        let happened = self.allows(found, true)?;
        self.since.truncate(happened);
        self.acknowledged = happened;
        self.copies.retain(|copy| copy.made);
        Ok(())
    }

    /// Continues from a recovered state that had `copies` checkpoints.
    pub fn resume(&mut self, found: Model, copies: usize) {
        self.base = found;
        self.since.clear();
        self.acknowledged = 0;
        self.copies.truncate(copies);
    }
}
