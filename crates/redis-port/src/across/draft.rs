//! Evaluates commands on copies of their keys, and lists the writes in an order that is safe to
//! interrupt. It stores nothing.

use std::collections::BTreeMap;

use kvorum_redis::pipeline::reply_bytes;
use kvorum_redis::{Entry, Error, Message, Notifications, Program, Reply, Slot, Step};
use kvorum_redis_leader::tier::{Tier, within_limits};

use crate::shared::Key;
use crate::task::Task;

pub(crate) type Event = fn(Notifications, u8, &[u8]) -> Vec<Message>;

/// Copies of keys, and what the commands have done to them.
#[derive(Clone, Default)]
pub(crate) struct Draft {
    pub(crate) slots: BTreeMap<Key, Slot>,
    pub(crate) writes: Vec<Write>,
    /// The writes since the last removal or copy, by key. Their order does not matter.
    unordered: BTreeMap<Key, usize>,
    pub(crate) replies: Vec<Reply>,
    /// What the copies between databases have to announce.
    pub(crate) events: Vec<(Key, Event)>,
}

#[derive(Clone)]
pub(crate) struct Write {
    pub(crate) key: Key,
    pub(crate) before: Option<Entry>,
    pub(crate) after: Option<Entry>,
    /// The indexes of the first and the last command that it belongs to.
    pub(crate) commands: [usize; 2],
}

impl Draft {
    /// Evaluates a command. If one of our limits stops it, no command may be applied.
    pub(crate) fn run(&mut self, task: &Task, tier: &mut Tier) -> Result<(), Error> {
        let reply = match task {
            Task::Done(reply) => reply.clone(),
            Task::OnKey(key, step) => self.step(key, step.clone(), tier)?,
            Task::Split(database, split) => {
                let replies = (split.parts().iter())
                    .map(|(key, step)| self.step(&(*database, key.clone()), step.clone(), tier));
                split.combine(replies.collect::<Result<_, _>>()?)
            }
            Task::Gather { database, gather, .. } => {
                let key = |index: usize| (*database, gather.keys()[index].clone());
                let slots = (0..gather.keys().len()).map(|index| self.slots[&key(index)].clone());
                let (reply, writes) = gather.evaluate_within(slots.collect(), &mut tier.budget);
                tier.budget.reserve(reply_bytes(&reply))?;
                for (index, step) in writes {
                    self.step(&key(index), step, tier)?;
                }
                within_limits(std::slice::from_ref(&reply))?;
                reply
            }
            Task::Copy { from, to, replaces } => match self.slots[from].entry() {
                Some(entry) if *replaces || self.slots[to].entry().is_none() => {
                    self.step(to, Step::Store(entry.clone()), tier)?;
                    self.events.push((to.clone(), Notifications::copied));
                    Reply::Integer(1)
                }
                Some(_) => Reply::Integer(0),
                None => {
                    self.events.push((from.clone(), Notifications::missed));
                    Reply::Integer(0)
                }
            },
            Task::Move { from, to } => match self.slots[from].entry() {
                Some(entry) if self.slots[to].entry().is_none() => {
                    self.step(to, Step::Store(entry.clone()), tier)?;
                    self.step(from, Step::Delete, tier)?;
                    self.events.push((from.clone(), Notifications::moved_from));
                    self.events.push((to.clone(), Notifications::moved_to));
                    Reply::Integer(1)
                }
                _ => Reply::Integer(0),
            },
            Task::Other(..) | Task::InGroup(..) => unreachable!("these have their own stages"),
        };
        self.replies.push(reply);
        Ok(())
    }

    fn step(&mut self, key: &Key, step: Step, tier: &mut Tier) -> Result<Reply, Error> {
        let slot = self.slots.get_mut(key).expect("all keys have been read");
        let before = slot.entry().cloned();
        let only_stores =
            matches!(&step, Step::Command(command, args) if !command.is_barrier(args));
        let mut replies = tier.run(&Program::new(vec![step]), &key.1, slot, 0)?.unwrap_or_default();
        within_limits(&replies)?;
        if slot.is_changed() {
            let after = slot.entry().cloned();
            *slot = Slot::new(after.clone(), *slot.context());
            let growth = self.record(key, before, after, only_stores);
            tier.budget.reserve(growth)?;
        }
        Ok(replies.swap_remove(0))
    }

    /// Adds a write, and returns the memory that this takes. It is merged with the key's previous
    /// one where that is safe, so a temporary key may never be stored.
    fn record(
        &mut self,
        key: &Key,
        before: Option<Entry>,
        after: Option<Entry>,
        only_stores: bool,
    ) -> usize {
        let command = self.replies.len();
        if !only_stores {
            self.unordered.clear();
        }
        let earlier = self.unordered.get(key).copied();
        if earlier.is_none() && self.writes.last().is_none_or(|last| last.key != *key) {
            self.writes.push(Write {
                key: key.clone(),
                before,
                after: None,
                commands: [command; 2],
            });
        }
        let index = earlier.unwrap_or(self.writes.len() - 1);
        let write = &mut self.writes[index];
        let size = |entry: &Option<Entry>| entry.as_ref().map_or(0, |entry| entry.bytes.len());
        let growth = size(&after).saturating_sub(size(&write.after));
        write.after = after;
        write.commands[1] = command;
        if only_stores {
            self.unordered.insert(key.clone(), index);
        } else {
            self.writes.pop_if(|write| write.before.is_none() && write.after.is_none());
        }
        growth
    }
}
