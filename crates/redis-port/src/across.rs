//! Runs commands through which data flows between keys, such as `RENAME`, or `SUNIONSTORE` with a
//! `DEL` of its source.
//!
//! All keys are read, and the commands are evaluated on the copies. Their writes are then applied
//! in order, each only if its key is unchanged. If one fails, the earlier ones are undone in
//! reverse order, under the same condition, and the commands start again. So whenever this stops, a
//! prefix of the writes is applied, and nothing has been removed before it was stored elsewhere.

mod draft;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use kvorum_frontend::memory::Reservation;
use kvorum_redis::{Command, Entry, Kind, Reason, Reply};
use kvorum_redis_leader::tier::Tier;
use kvorum_redis_leader::{Resolved, check_key};

use crate::db::Db;
use crate::db::calls::{detach, write_back};
use crate::db::escalation::escalate;
use crate::db::sizes::{CONCURRENT_KEYS, FEWER_KEYS};
use crate::fault::{Fault, Retry};
use crate::keyless::pubsub;
use crate::shared::Key;
use crate::task::Task;
use draft::{Draft, Write};

/// The number of keys that an error names.
const NAMED_KEYS: usize = 8;
const CONTENDED: &str = "commands are not atomic across keys, and other clients keep changing \
                         these; take busy data with a command on one key, such as GETDEL";

/// The version of each key as it was last read or written.
pub(crate) type Versions = BTreeMap<Key, u64>;

pub(crate) struct Stopped {
    /// The replies of the first commands, which are applied in full.
    pub(crate) replies: Vec<Reply>,
    pub(crate) fault: Fault,
}

/// A key in `earlier`, which comes from the same transaction, is written only if it still has that
/// version.
pub(crate) async fn run(
    db: Db<'_>,
    tasks: Vec<Task>,
    earlier: &mut Versions,
) -> Result<Vec<Reply>, Stopped> {
    let db = db.patient();
    let mut keys: Vec<Key> = tasks.iter().flat_map(Task::keys).map(|(key, _)| key).collect();
    keys.sort_unstable();
    keys.dedup();
    let mut run = Run { db, keys, tasks: Arc::new(tasks), earlier, union: None };
    run.repeat().await.map_err(|Stopped { replies, fault }| match (&run.union, fault) {
        (None, fault) | (_, fault @ Fault::Indeterminate(..)) => Stopped { replies, fault },
        (Some(union), fault) => halfway(fault.why(), std::slice::from_ref(union), &[]).into(),
    })
}

struct Run<'a> {
    db: Db<'a>,
    keys: Vec<Key>,
    tasks: Arc<Vec<Task>>,
    earlier: &'a mut Versions,
    /// A first command that has added members to a set. It is repeated instead of undone, since an
    /// `SADD` of such a member relies on it without changing the version.
    union: Option<Write>,
}

impl Run<'_> {
    async fn repeat(&mut self) -> Result<Vec<Reply>, Stopped> {
        let mut retry = None;
        loop {
            if let Some(replies) = self.attempt().await? {
                return Ok(replies);
            }
            let retry = retry.get_or_insert_with(|| Retry::new(self.db.host(), true));
            retry.after(contended()).await?;
        }
    }

    /// Returns `None` if another client has changed a key, and the commands can start again.
    async fn attempt(&mut self) -> Result<Option<Vec<Reply>>, Stopped> {
        let (mut draft, versions, values) = self.read().await?;
        let tasks = Arc::clone(&self.tasks);
        let evaluate = move |tier: &mut Tier| {
            tasks.iter().try_for_each(|task| draft.run(task, tier))?;
            Ok((draft.writes, draft.replies, draft.events))
        };
        let ((writes, replies, events), results) = escalate(self.db, evaluate).await?;
        for Write { key, after, .. } in &writes {
            check_key(&key.1).map_err(Fault::from)?;
            if after.as_ref().is_some_and(|entry| entry.kind == Kind::Stream)
                && !self.db.with(key.0).has_journals()
            {
                return Err(
                    Fault::refused("a database with placement `key` cannot hold a stream").into()
                );
            }
            if self.earlier.get(key).is_some_and(|version| *version != versions[key]) {
                return Err(contended().into());
            }
        }
        let replies = self
            .apply(&writes, versions, detach(replies, values.bytes() + results.bytes()))
            .await?;
        if replies.is_some() {
            for ((database, key), event) in events {
                let notifications = self.db.with_view(|view| database.notifications(view));
                for message in event(notifications, database.number(), &key) {
                    let args = vec!["publish".into(), message.channel, message.payload];
                    let command = Command::resolve(&args).expect("PUBLISH has two arguments");
                    // The copy stands in any case.
                    let _ = pubsub::publish(self.db.with(database), &[Resolved { command, args }])
                        .await;
                }
            }
        }
        Ok(replies)
    }

    async fn read(&self) -> Result<(Draft, Versions, Reservation), Fault> {
        let Self { db, keys, .. } = self;
        let mut draft = Draft::default();
        let mut versions = Versions::new();
        let mut memory = db.client.account.hold(0);
        let read = |index: usize| db.with(keys[index].0).read(&keys[index].1);
        let mut reads = stream::iter(0..keys.len()).map(read).buffered(CONCURRENT_KEYS).enumerate();
        while let Some((index, found)) = reads.next().await {
            let found = found?;
            memory.grow(found.memory.bytes(), FEWER_KEYS)?;
            versions.insert(keys[index].clone(), found.version);
            draft.slots.insert(keys[index].clone(), found.slot);
        }
        Ok((draft, versions, memory))
    }

    async fn apply(
        &mut self,
        writes: &[Write],
        mut versions: Versions,
        mut replies: Vec<Reply>,
    ) -> Result<Option<Vec<Reply>>, Stopped> {
        for (index, write) in writes.iter().enumerate() {
            let fault = match self.store(&write.key, write.after.as_ref(), &mut versions).await {
                Ok(true) => continue,
                result => result.err(),
            };
            let is_union = writes[0].commands == [0, 0]
                && matches!(self.tasks[0], Task::Gather { extends_set: true, .. });
            let kept = if is_union && index > 0 { 1 } else { 0 };
            let mut applied = index;
            let mut is_certain = !matches!(fault, Some(Fault::Indeterminate(..)));
            while is_certain && let Some(last) = writes[kept..applied].last() {
                match self.store(&last.key, last.before.as_ref(), &mut versions).await {
                    Ok(true) => {}
                    Err(Fault::Indeterminate(..)) => is_certain = false,
                    _ => break,
                }
                applied -= 1;
            }
            if applied == kept && is_certain {
                if let [union] = &writes[..kept] {
                    self.earlier.insert(union.key.clone(), versions[&union.key]);
                    self.union = Some(Write { before: None, after: None, ..union.clone() });
                }
                return fault.map_or(Ok(None), |fault| Err(fault.into()));
            }
            replies.truncate(writes[applied].commands[0]);
            let why = fault.as_ref().map_or(CONTENDED, Fault::why);
            let unknown = &writes[applied..][..usize::from(!is_certain)];
            return Err(Stopped { replies, fault: halfway(why, &writes[..applied], unknown) });
        }
        for (key, version) in versions {
            self.earlier.entry(key).or_insert(version);
        }
        Ok(Some(replies))
    }

    /// Writes a key if it has its version, and returns whether it had.
    async fn store(
        &mut self,
        key: &Key,
        entry: Option<&Entry>,
        versions: &mut Versions,
    ) -> Result<bool, Fault> {
        let written =
            write_back(self.db.with(key.0), &key.1, versions[key], entry.cloned()).await?;
        let Some(version) = written else { return Ok(false) };
        for known in versions.get_mut(key).into_iter().chain(self.earlier.get_mut(key)) {
            *known = version;
        }
        Ok(true)
    }
}

fn contended() -> Fault {
    Fault::Unavailable(CONTENDED.to_owned(), Some(Reason::MultiKeyInterrupted))
}

fn halfway(why: &str, written: &[Write], unknown: &[Write]) -> Fault {
    Fault::Indeterminate(
        format!(
            "the request has run only in part (keys written: {}; perhaps written: {}): {why}",
            names(written),
            names(unknown)
        ),
        Some(Reason::MultiKeyInterrupted),
    )
}

fn names(writes: &[Write]) -> String {
    let name = |write: &Write| format!("'{}'", write.key.1.escape_ascii());
    let names = Vec::from_iter(writes.iter().take(NAMED_KEYS).map(name)).join(", ");
    match writes.len() {
        0 => "none".to_owned(),
        1..=NAMED_KEYS => names,
        count => format!("{names} and {} more", count - NAMED_KEYS),
    }
}

impl From<Fault> for Stopped {
    fn from(fault: Fault) -> Self {
        Self { replies: Vec::new(), fault }
    }
}
