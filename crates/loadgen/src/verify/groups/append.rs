//! Transactions that read lists and append to them must be strictly serializable. A list is a value
//! such as `3 8 9`, and an append is a put on the condition that the list is unchanged.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use kvorum_client::{Outcome, Transaction, Version};
use kvorum_history::serializability::Appends;

use super::{Job, KEYS, Scenario, draw_keys, lock, parse};
use crate::workload::random::Random;

/// The number of clients that share a group. More would make most appends conflict.
const TEAM: usize = 4;
/// After this many steps a team moves to a new group, so that lists and histories stay short.
const STEPS_PER_GROUP: usize = 500;

pub(in crate::verify) struct Lists {
    job: Job,
    state: Mutex<State>,
}

struct State {
    /// The current group of each team.
    current: Vec<usize>,
    next_group: usize,
    unchecked: BTreeMap<usize, Group>,
}

#[derive(Default)]
struct Group {
    history: Appends,
    begun: usize,
    ended: usize,
}

impl Lists {
    pub(in crate::verify) fn new(job: Job) -> Arc<Lists> {
        let teams = job.clients.len().div_ceil(TEAM);
        let state =
            State { current: (0..teams).collect(), next_group: teams, unchecked: BTreeMap::new() };
        Arc::new(Lists { job, state: Mutex::new(state) })
    }

    /// Returns the group for a client's next step.
    fn begin_step(&self, client: usize) -> usize {
        let state = &mut *lock(&self.state);
        let number = state.current[client / TEAM];
        let group = state.unchecked.entry(number).or_default();
        group.begun += 1;
        if group.begun == STEPS_PER_GROUP {
            state.current[client / TEAM] = state.next_group;
            state.next_group += 1;
        }
        number
    }

    fn with<T>(&self, group: usize, change: impl FnOnce(&mut Group) -> T) -> T {
        change(lock(&self.state).unchecked.get_mut(&group).expect("a group in use is unchecked"))
    }

    async fn read(
        &self,
        client: usize,
        group: usize,
        keys: &[u64],
    ) -> Option<Vec<Option<Version>>> {
        let gets = self.job.with_gets(Transaction::new(), group, keys.iter().copied());
        let id = self.with(group, |group| group.history.begin([]));
        let values = self.job.read(client, &gets).await?.values;
        self.with(group, |group| group.history.commit(id, lists(keys, &values)));
        Some(values)
    }

    /// Reads `keys` and appends to `written`, in one transaction.
    async fn append(&self, client: usize, group: usize, keys: &[u64], written: &[u64]) {
        let job = &self.job;
        let Some(values) = self.read(client, group, written).await else { return };
        let id = self.with(group, |group| group.history.begin(written.iter().copied()));
        let mut transaction = job.with_gets(Transaction::new(), group, keys.iter().copied());
        for (&key, old) in written.iter().zip(values) {
            let name = job.key(group, key);
            transaction = match old {
                Some(old) => {
                    let new = format!("{} {id}", String::from_utf8_lossy(&old.value));
                    transaction.if_value(name, old.value).then(job.put(group, key, new))
                }
                None => transaction.if_absent(name).then(job.put(group, key, id)),
            };
        }
        let result = job.write(client, &transaction).await;
        self.with(group, |group| match result {
            Ok(done) => group.history.commit(id, lists(keys, &done.values)),
            Err(Outcome::NotApplied) => group.history.abort(id),
            Err(Outcome::Unknown) => {}
        });
    }
}

impl Scenario for Lists {
    fn job(&self) -> &Job {
        &self.job
    }

    fn groups(&self) -> usize {
        lock(&self.state).next_group
    }

    async fn step(&self, client: usize, random: &mut Random) {
        let group = self.begin_step(client);
        let keys = draw_keys::<4>(random);
        self.append(client, group, &keys, &keys[..=random.below(3) as usize]).await;
        let is_last = self.with(group, |group| {
            group.ended += 1;
            group.ended == STEPS_PER_GROUP
        });
        // If the read fails, the group keeps its history until the final reads.
        if is_last {
            self.conclude(client, group).await;
        }
    }

    async fn conclude(&self, client: usize, group: usize) -> Option<()> {
        let is_unchecked = lock(&self.state).unchecked.contains_key(&group);
        if is_unchecked {
            self.read(client, group, &Vec::from_iter(0..KEYS)).await?;
            let history = lock(&self.state).unchecked.remove(&group)?.history;
            self.job.report(group, history.check());
        }
        Some(())
    }
}

/// Parses the values of `keys`. Invalid text becomes an element that is never appended.
fn lists(keys: &[u64], values: &[Option<Version>]) -> Vec<(u64, Vec<usize>)> {
    let list = |found: &Option<Version>| -> Vec<usize> {
        let words = found.iter().flat_map(|found| found.value.split(|byte| *byte == b' '));
        words.map(|word| parse(word).unwrap_or(usize::MAX)).collect()
    };
    keys.iter().copied().zip(values.iter().map(list)).collect()
}
