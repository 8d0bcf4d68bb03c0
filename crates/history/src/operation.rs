//! A history of key-value operations as clients observed them: invocations, completions and
//! outcomes. It is the read-only input of the checkers for replicated stores.

use core::fmt;

/// A point in global real time: nanoseconds on a common clock, or simply an event's sequence
/// number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Moment(pub u64);

/// The id of an operation: its index in its [`History`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OpId(pub usize);

/// The store's ordering of a key's versions, such as (timestamp, actor). The larger version wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version(pub u128);

/// The interval within which a value expires. Clock skew makes the exact time uncertain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// Before this time, the value has definitely not expired.
    pub earliest: Moment,
    /// After this time, the value has definitely expired.
    pub latest: Moment,
}

/// An operation on one key. Every put writes a unique value that encodes its [`OpId`], so a read
/// identifies the writes that it saw.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Write a value that identifies this operation.
    Put {
        /// When the value expires, if it has a TTL.
        expiry: Option<Expiry>,
    },
    /// Delete: write a tombstone.
    Delete,
    /// Read.
    Get,
}

/// The outcome of an operation, as its client observed it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// No response yet. A write may take effect at any later time, or never.
    Pending,
    /// The write was acknowledged.
    Written {
        /// The version of the write, if the store reports it.
        version: Option<Version>,
    },
    /// The read returned the values of these puts: none if the key is absent, several if it has
    /// siblings.
    Read(Vec<OpId>),
    /// The read returned a value that no put in the history wrote.
    ReadUnknown,
    /// The write was definitely not applied (Jepsen's `fail`).
    Rejected,
    /// The write may have been applied, or may be applied later (Jepsen's `info`).
    Indeterminate,
    /// The read failed.
    Failed,
}

/// One operation of one process on one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation<K> {
    /// The operation's id.
    pub id: OpId,
    /// The invoking process. A process runs one operation at a time.
    pub process: u64,
    /// The key.
    pub key: K,
    /// The kind of operation.
    pub action: Action,
    /// For a write: the read whose causal context it carried.
    pub context: Option<OpId>,
    /// Invocation time.
    pub invoked: Moment,
    /// Completion time, if the operation has completed.
    pub completed: Option<Moment>,
    /// The outcome that the client observed.
    pub outcome: Outcome,
    /// For a read of one value: the version that the store returned, if it reports one.
    pub saw: Option<Version>,
}

impl<K> Operation<K> {
    /// Whether this is a put or a delete.
    #[must_use]
    pub fn is_write(&self) -> bool {
        !matches!(self.action, Action::Get)
    }

    /// Whether this is an acknowledged write.
    #[must_use]
    pub fn is_acknowledged(&self) -> bool {
        matches!(self.outcome, Outcome::Written { .. })
    }

    /// Whether this is a pending or indeterminate write, which may take effect at any time or
    /// never.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.is_write() && matches!(self.outcome, Outcome::Pending | Outcome::Indeterminate)
    }
}

impl<K: fmt::Display> fmt::Display for Operation<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{} ", self.id.0)?;
        match self.action {
            Action::Put { expiry: None } => f.write_str("put")?,
            Action::Put { expiry: Some(Expiry { earliest, latest }) } => {
                write!(f, "put (expires {}..{})", earliest.0, latest.0)?;
            }
            Action::Delete => f.write_str("delete")?,
            Action::Get => f.write_str("get")?,
        }
        write!(f, " {} by {} from {} to ", self.key, self.process, self.invoked.0)?;
        match self.completed {
            Some(completed) => write!(f, "{}", completed.0)?,
            None => f.write_str("the end")?,
        }
        match &self.outcome {
            Outcome::Pending => f.write_str(": pending"),
            Outcome::Written { .. } => f.write_str(": written"),
            Outcome::Read(seen) if seen.is_empty() => f.write_str(": absent"),
            Outcome::Read(seen) => {
                f.write_str(": read")?;
                seen.iter().try_for_each(|id| write!(f, " #{}", id.0))
            }
            Outcome::ReadUnknown => f.write_str(": read a value that was never written"),
            Outcome::Rejected => f.write_str(": rejected"),
            Outcome::Indeterminate => f.write_str(": indeterminate"),
            Outcome::Failed => f.write_str(": failed"),
        }
    }
}

/// All operations of a run, indexed by id.
#[derive(Clone, Debug)]
pub struct History<K> {
    operations: Vec<Operation<K>>,
}

impl<K> Default for History<K> {
    fn default() -> Self {
        Self { operations: Vec::new() }
    }
}

impl<K> History<K> {
    /// Records an invocation. For a write, `context` is the read whose causal context it carries,
    /// if any.
    ///
    /// # Panics
    /// If `context` is not a read in this history.
    pub fn begin(
        &mut self,
        process: u64,
        key: K,
        action: Action,
        context: Option<OpId>,
        now: Moment,
    ) -> OpId {
        let is_read =
            |read: &OpId| self.operations.get(read.0).is_some_and(|read| !read.is_write());
        assert!(context.as_ref().is_none_or(is_read), "a context comes from a read");
        let id = OpId(self.operations.len());
        let outcome = Outcome::Pending;
        let (completed, saw) = (None, None);
        self.operations.push(Operation {
            id,
            process,
            key,
            action,
            context,
            invoked: now,
            completed,
            outcome,
            saw,
        });
        id
    }

    /// Records a completion.
    ///
    /// # Panics
    /// If the operation has already completed, or does not exist.
    pub fn end(&mut self, id: OpId, outcome: Outcome, now: Moment) {
        let operation = &mut self.operations[id.0];
        assert!(operation.completed.is_none(), "an operation ends once");
        operation.completed = Some(now);
        operation.outcome = outcome;
    }

    /// Records the version that a read returned. This reveals the version even of an indeterminate
    /// write.
    ///
    /// # Panics
    /// If the operation is not a read.
    pub fn saw(&mut self, id: OpId, version: Version) {
        let operation = &mut self.operations[id.0];
        assert!(!operation.is_write(), "only a read sees a version");
        operation.saw = Some(version);
    }

    /// Replaces a put's expiry interval with the narrower one derived from the store's response.
    ///
    /// # Panics
    /// If the operation is not a put with an expiry.
    pub fn narrow_expiry(&mut self, id: OpId, narrowed: Expiry) {
        let Action::Put { expiry: Some(expiry) } = &mut self.operations[id.0].action else {
            panic!("the operation must be a put with an expiry");
        };
        *expiry = narrowed;
    }

    /// The operations, in id order.
    #[must_use]
    pub fn operations(&self) -> &[Operation<K>] {
        &self.operations
    }

    /// Looks up an operation by id.
    #[must_use]
    pub fn get(&self, id: OpId) -> Option<&Operation<K>> {
        self.operations.get(id.0)
    }
}
