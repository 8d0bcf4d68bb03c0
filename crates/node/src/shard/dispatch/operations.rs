//! The table of operations in flight, and the delivery of events to them.

use core::time::Duration;

use kvorum_cluster::DEFAULT_PAIR_BYTES;
use kvorum_record::{HINTS_KEYSPACE, StoredKey};

use crate::op::Slab;
use crate::shard::context::{Context, Disposition};
use crate::shard::coordinator::Coordinator;
use crate::shard::gc::Purging;
use crate::shard::hints::Handoff;
use crate::shard::histories::Keeper;
use crate::shard::leader::Leader;
use crate::shard::operation::{InFlight, LayerEnv, Part};
use crate::shard::repair::Steps;
use crate::shard::replica::Serving;
use crate::shard::store::Store;
use crate::shard::store::marks::format::marks_key;
use crate::{FailureKind, Op, RequestError, ShardEffect};

/// Operations with entries above the default size limit leave one part in this many of the memory
/// budget to smaller ones.
const SMALL_SHARE_DIVISOR: usize = 4;

/// The layers of a shard, from the bottom up.
#[derive(Debug)]
pub(crate) struct Parts {
    pub(crate) cx: Context,
    pub(crate) store: Store,
    pub(crate) replica: Part<Serving>,
    pub(crate) coordinator: Part<Coordinator>,
    pub(crate) leader: Part<Leader>,
    pub(crate) hints: Part<Handoff>,
    pub(crate) repair: Part<Steps>,
    pub(crate) gc: Part<Purging>,
    pub(crate) histories: Part<Keeper>,
}

impl Parts {
    pub(crate) fn new(cx: Context) -> Self {
        Self {
            store: Store::new(&cx),
            cx,
            replica: Part::default(),
            coordinator: Part::default(),
            leader: Part::default(),
            hints: Part::default(),
            repair: Part::default(),
            gc: Part::default(),
            histories: Part::default(),
        }
    }

    pub(crate) fn replica(&mut self) -> LayerEnv<'_, Serving> {
        self.replica.env(&mut self.cx, &mut self.store)
    }

    pub(crate) fn coordinator(&mut self) -> LayerEnv<'_, Coordinator> {
        self.coordinator.env(&mut self.cx, &mut self.store)
    }

    pub(crate) fn leader(&mut self) -> LayerEnv<'_, Leader> {
        self.leader.env(&mut self.cx, &mut self.store)
    }

    pub(crate) fn hints(&mut self) -> LayerEnv<'_, Handoff> {
        self.hints.env(&mut self.cx, &mut self.store)
    }

    pub(crate) fn repair(&mut self) -> LayerEnv<'_, Steps> {
        self.repair.env(&mut self.cx, &mut self.store)
    }

    pub(crate) fn histories(&mut self) -> LayerEnv<'_, Keeper> {
        self.histories.env(&mut self.cx, &mut self.store)
    }

    pub(crate) fn gc(&mut self) -> LayerEnv<'_, Purging> {
        self.gc.env(&mut self.cx, &mut self.store)
    }
}

/// An operation, by its layer.
#[derive(Debug)]
pub(crate) enum Pending {
    Replica(Box<dyn InFlight<Serving>>),
    Coordinator(Box<dyn InFlight<Coordinator>>),
    Leader(Box<dyn InFlight<Leader>>),
    Hints(Box<dyn InFlight<Handoff>>),
    Repair(Box<dyn InFlight<Steps>>),
    Gc(Box<dyn InFlight<Purging>>),
    Histories(Box<dyn InFlight<Keeper>>),
    BaseLoad(BaseLoad),
}

/// Loads a base record. The shard itself notifies the waiters.
#[derive(Debug)]
pub(crate) struct BaseLoad {
    pub(super) key: StoredKey,
    pub(super) in_background: bool,
    /// Whether the partition's checkpoint marks are being read first.
    pub(super) reads_marks: bool,
}

impl InFlight<Serving> for BaseLoad {
    fn is_background(&self) -> bool {
        self.in_background
    }

    fn on_start(&mut self, env: &mut LayerEnv<'_, Serving>, op: Op) {
        let partition = self.key.partition();
        self.reads_marks =
            env.store.needs_marks(env.cx, partition) && self.key.keyspace() != HINTS_KEYSPACE;
        let key = if self.reads_marks { marks_key(partition) } else { self.key.clone() };
        env.cx.emit(ShardEffect::Load { op, key, until: Duration::MAX });
    }
}

/// Calls a method of [`InFlight`]. With `parts`, its first argument is its layer's environment.
macro_rules! call {
    ($pending:expr, $method:ident($($arg:expr),*) $(, $parts:expr)?) => {
        match $pending {
            Pending::Replica(op) => op.$method($(&mut $parts.replica(),)? $($arg),*),
            Pending::Coordinator(op) => op.$method($(&mut $parts.coordinator(),)? $($arg),*),
            Pending::Leader(op) => op.$method($(&mut $parts.leader(),)? $($arg),*),
            Pending::Hints(op) => op.$method($(&mut $parts.hints(),)? $($arg),*),
            Pending::Repair(op) => op.$method($(&mut $parts.repair(),)? $($arg),*),
            Pending::Gc(op) => op.$method($(&mut $parts.gc(),)? $($arg),*),
            Pending::Histories(op) => op.$method($(&mut $parts.histories(),)? $($arg),*),
            Pending::BaseLoad(op) => $crate::shard::operation::InFlight::$method(
                op, $(&mut $parts.replica(),)? $($arg),*
            ),
        }
    };
}

/// Calls a handler of one of a shard's operations, unless that has finished.
macro_rules! dispatch {
    ($shard:expr, $op:expr, $handler:ident $args:tt) => {
        $shard.ops.run(&mut $shard.parts, $op, |pending, parts| {
            call!(pending, $handler $args, parts);
        })
    };
}

impl Pending {
    /// Whether this is background work, which does not count towards the operation limit.
    fn is_background(&self) -> bool {
        matches!(self, Self::Hints(_) | Self::Repair(_) | Self::Gc(_))
            || call!(self, is_background())
    }

    fn held_bytes(&self) -> usize {
        call!(self, held_bytes())
    }
}

#[derive(Debug)]
pub(crate) struct Operations {
    slab: Slab<Pending>,
    background: usize,
    /// The sum of [`InFlight::held_bytes`].
    held_bytes: usize,
}

impl Operations {
    pub(crate) fn new(seed: u64) -> Self {
        Self { slab: Slab::new((seed >> 32) as u32), background: 0, held_bytes: 0 }
    }

    pub(super) fn len(&self) -> usize {
        self.slab.len()
    }

    pub(crate) fn in_foreground(&self) -> usize {
        self.len() - self.background
    }

    pub(super) fn get(&mut self, op: Op) -> Option<&Pending> {
        self.slab.get_mut(op).map(|pending| &*pending)
    }

    /// The operations that satisfy `test` now.
    pub(super) fn select(&mut self, test: impl Fn(&Pending) -> bool) -> Vec<Op> {
        self.slab.iter_mut().filter(|(_, pending)| test(pending)).map(|(op, _)| op).collect()
    }

    pub(crate) fn has_forwarded_writes(&mut self) -> bool {
        !self.select(|pending| call!(pending, is_forwarded_write())).is_empty()
    }

    /// Checks that a new operation may hold `bytes`.
    pub(super) fn admit(&self, cx: &Context, bytes: usize) -> Result<(), RequestError> {
        admit_bytes(cx, self.held_bytes, bytes)
    }

    pub(super) fn spawn(&mut self, parts: &mut Parts, pending: Pending) {
        self.held_bytes += pending.held_bytes();
        self.background += usize::from(pending.is_background());
        let op = self.slab.insert(pending);
        self.run(parts, op, |pending, parts| call!(pending, on_start(op), parts));
    }

    /// Delivers an event to `op`, unless it has finished.
    pub(super) fn run(
        &mut self,
        parts: &mut Parts,
        op: Op,
        event: impl FnOnce(&mut Pending, &mut Parts),
    ) {
        let Some(pending) = self.slab.get_mut(op) else { return };
        let before = pending.held_bytes();
        event(pending, parts);
        self.follow_up(parts, op, before);
    }

    /// Accounts for an operation that held `before` bytes, and ends or restarts it as it has asked.
    /// The size of a read is unknown at admission, so it is checked when its records arrive.
    fn follow_up(&mut self, parts: &mut Parts, mut op: Op, mut before: usize) {
        while let Some(pending) = self.slab.get_mut(op) {
            let others = self.held_bytes - before;
            let after = pending.held_bytes();
            self.held_bytes = others + after;
            if after > before
                && parts.cx.continues()
                && let Err(failure) = admit_bytes(&parts.cx, others, after)
            {
                call!(pending, on_over_budget(failure), parts);
            }
            match parts.cx.take_disposition() {
                Disposition::Continue => return,
                Disposition::End => return drop(self.remove(op)),
                Disposition::Restart => op = self.slab.rename(op),
            }
            before = after;
            let pending = self.slab.get_mut(op).expect("it has just been renamed");
            call!(pending, on_start(op), parts);
        }
    }

    pub(super) fn remove(&mut self, op: Op) -> Option<Pending> {
        let removed = self.slab.remove(op)?;
        self.background -= usize::from(removed.is_background());
        self.held_bytes -= removed.held_bytes();
        Some(removed)
    }
}

/// Checks that an operation may hold `bytes` while the others hold `others`. One operation
/// always fits.
fn admit_bytes(cx: &Context, others: usize, bytes: usize) -> Result<(), RequestError> {
    let mut budget = cx.limits().operation_bytes;
    if bytes > DEFAULT_PAIR_BYTES as usize {
        budget -= budget / SMALL_SHARE_DIVISOR;
    }
    if others == 0 || others + bytes <= budget {
        return Ok(());
    }
    let message = format!(
        "this node is at its memory limit, with {others} bytes of operations in flight; slow \
             down and retry"
    );
    Err(RequestError::new(FailureKind::Overloaded, message))
}
