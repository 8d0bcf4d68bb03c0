//! Follows one primary as its replica: resumes the stream or loads a snapshot, and keeps receiving
//! while `applier.rs` applies.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::Seek;
use std::rc::Rc;
use std::time::Duration;

use kvorum_client::Bytes;
use tokio::sync::Notify;

use super::applier::Applier;
use super::link::{Handshake, Link};
use super::mirror::Position;
use super::mirrors::Mirrors;
use super::spool::Spool;
use super::{FollowError, Session};
use crate::{RdbChoice, RdbDatabases, RdbEvent, RdbKey, RdbOptions, import_rdb};
use crate::{RedisDatabases, RedisError, SkipReason, StopSignal};

/// How often a loading session reports, and checks that it still owns its mirrors.
pub(super) const LOAD_INTERVAL: Duration = Duration::from_millis(500);

pub(super) enum Outcome {
    /// The copy has caught up after a stop request.
    Finished,
    /// The source refuses to replicate, with this error.
    Refused(String),
}

/// What the receiving side and the applier share.
pub(super) struct Stream {
    pub(super) spool: Spool,
    /// The source's replication id. A failover changes it, and keeps the offsets.
    pub(super) history: RefCell<Rc<str>>,
    /// The offset up to which all commands are stored.
    pub(super) applied: Cell<u64>,
}

pub(super) async fn follow(
    session: &Session<'_>,
    mirrors: &mut Mirrors,
) -> Result<Outcome, FollowError> {
    let source = Link::connect(session.address()).await?;
    let used: Vec<_> = source.used_databases().collect();
    let saved: Vec<_> = mirrors.iter().filter_map(|mirror| mirror.saved.clone()).collect();
    let is_resumable = saved.len() == mirrors.iter().count();
    let earliest = saved.iter().min_by_key(|saved| saved.offset).filter(|_| is_resumable);
    if earliest.is_none() {
        // An unfit keyspace is refused before the source has to write a snapshot.
        open_all(session, mirrors, &used).await?;
    }
    let from = earliest.map(|earliest| (&earliest.history, earliest.offset));
    let (mut link, snapshot) = match Link::start(source, from).await? {
        Handshake::Refused(error) => return Ok(Outcome::Refused(error)),
        Handshake::Continued(link) => (link, None),
        Handshake::Snapshot(mut link) => {
            if used.is_empty() {
                mirrors.check_emptied_source(session, Some(&link.history)).await?;
            }
            if earliest.is_some() {
                let why = "the source no longer has the commands since the stored position";
                session.run.tolerate(FollowError::CopyAgain(why.to_owned()))?;
            }
            session.report_copying();
            let snapshot = link.download().await?;
            (link, Some(snapshot))
        }
    };
    // After a failover, the source vouches for the old history only up to the offset that it was
    // asked for. A database that is further may have commands that the new primary never got.
    let is_doubtful =
        |saved: &Position| saved.history != link.history && saved.offset > link.offset;
    if snapshot.is_none() && saved.iter().any(is_doubtful) {
        return Err(copy_again(session, mirrors, "the source has failed over".to_owned()).await);
    }
    let database = earliest.map_or(0, |earliest| earliest.database);
    let mut position =
        Position { history: Rc::clone(&link.history), offset: link.offset, database };
    let stream = Stream {
        spool: Spool::default(),
        history: RefCell::new(Rc::clone(&link.history)),
        applied: Cell::new(0),
    };
    let applying = async {
        if let Some(snapshot) = snapshot {
            open_all(session, mirrors, &used).await?;
            position.database = Box::pin(load(session, mirrors, snapshot)).await?;
        }
        Applier::new(session, mirrors, &stream, position).run().await
    };
    tokio::select! {
        result = Box::pin(applying) => result.map(|()| Outcome::Finished),
        error = Box::pin(keep_receiving(session, &mut link, &stream)) => Err(error),
    }
}

/// Forgets the positions, and returns the error that starts a new session.
pub(super) async fn copy_again(
    session: &Session<'_>,
    mirrors: &mut Mirrors,
    why: String,
) -> FollowError {
    mirrors.push_position(None);
    mirrors.commit(session.run).await.err().unwrap_or(FollowError::CopyAgain(why))
}

pub(super) async fn open_all(
    session: &Session<'_>,
    mirrors: &mut Mirrors,
    databases: &[u32],
) -> Result<(), FollowError> {
    let covered = session.run.options.databases;
    if let RedisDatabases::One(database) = covered {
        mirrors.open(session, database, None).await?;
    }
    for &database in databases.iter().filter(|database| covered.covers(**database)) {
        mirrors.open(session, database, None).await?;
    }
    Ok(())
}

/// Receives the stream through broken connections, until the source cannot continue it.
async fn keep_receiving(session: &Session<'_>, link: &mut Link, stream: &Stream) -> FollowError {
    let mut error = link.receive(&stream.spool, &stream.applied).await;
    loop {
        if error.is_resharding() {
            return error;
        }
        if let Err(permanent) = session.run.pause_after(error).await {
            return permanent;
        }
        let reopening = async {
            session.locate().await?;
            let source = Link::connect(session.address()).await?;
            Link::start(source, Some((&link.history, link.offset))).await
        };
        let reopened: Result<_, RedisError> = reopening.await;
        error = match reopened {
            Ok(Handshake::Continued(continued)) => {
                *link = continued;
                stream.history.replace(Rc::clone(&link.history));
                link.receive(&stream.spool, &stream.applied).await
            }
            // The next session finds out what is to be done.
            Ok(_) => {
                let why = std::io::Error::other("it cannot continue its stream");
                return RedisError::Io(why).into();
            }
            Err(error) => error.into(),
        };
    }
}

/// Replaces the copy by the snapshot. Returns the database that is selected in the stream after it.
async fn load(
    session: &Session<'_>,
    mirrors: &mut Mirrors,
    snapshot: File,
) -> Result<u32, FollowError> {
    // All positions go before any key does, so that a crash leads to another snapshot.
    mirrors.push_position(None);
    mirrors.commit(session.run).await?;
    for mirror in mirrors.iter_mut() {
        mirror.clear(session.run, &session.scope, None).await?;
    }
    let opened: BTreeSet<_> = mirrors.iter().map(|mirror| mirror.database).collect();
    let first = Loading::run(session, mirrors, &snapshot, &opened).await?;
    // These databases got their first keys just before the snapshot.
    let others = first.passed_over.take();
    if !others.is_empty() {
        open_all(session, mirrors, &Vec::from_iter(others.iter().copied())).await?;
        Loading::run(session, mirrors, &snapshot, &others).await?;
    }
    Ok(first.selected_database.get())
}

/// One pass over a snapshot.
#[derive(Default)]
struct Loading {
    selected_database: Cell<u32>,
    /// The followed databases that have keys, but were not to be stored.
    passed_over: RefCell<BTreeSet<u32>>,
    skipped: RefCell<Vec<(u32, Bytes, SkipReason)>>,
    is_done: Cell<bool>,
    done: Notify,
}

impl Loading {
    async fn run(
        session: &Session<'_>,
        mirrors: &mut Mirrors,
        snapshot: &File,
        databases: &BTreeSet<u32>,
    ) -> Result<Loading, FollowError> {
        let loading = Loading::default();
        let storing = loading.store(session, snapshot, databases);
        tokio::try_join!(storing, loading.supervise(session, mirrors))?;
        Ok(loading)
    }

    async fn store(
        &self,
        session: &Session<'_>,
        snapshot: &File,
        databases: &BTreeSet<u32>,
    ) -> Result<(), FollowError> {
        let run = session.run;
        let mut input = snapshot.try_clone().map_err(FollowError::temporary_file)?;
        input.rewind().map_err(FollowError::temporary_file)?;
        let options = RdbOptions {
            import: run.import_options.clone(),
            databases: match run.options.databases {
                RedisDatabases::All => RdbDatabases::All,
                RedisDatabases::One(database) => RdbDatabases::One(database),
            },
        };
        let choose = |key: RdbKey<'_>| {
            if !session.scope.may_contain(key.name) || !run.options.databases.covers(key.database) {
                RdbChoice::Omit
            } else if databases.contains(&key.database) {
                RdbChoice::unchanged(key)
            } else {
                self.passed_over.borrow_mut().insert(key.database);
                RdbChoice::Omit
            }
        };
        let on_event = |event: RdbEvent<'_>| match event {
            RdbEvent::Aux { name: b"repl-stream-db", value } => {
                let number = str::from_utf8(value).ok().and_then(|text| text.parse().ok());
                self.selected_database.set(number.unwrap_or(0));
            }
            RdbEvent::Stored(_) => run.count_copied(1),
            RdbEvent::Skipped { database, key, reason } => {
                let key = Bytes::copy_from_slice(key);
                self.skipped.borrow_mut().push((database, key, reason.clone()));
            }
            _ => {}
        };
        let (_handle, stop) = StopSignal::channel();
        import_rdb(run.client, input, &options, stop, choose, on_event).await?;
        self.is_done.set(true);
        self.done.notify_one();
        Ok(())
    }

    /// Stores the skipped keys. The writes of a snapshot are not conditional on the owner, so this
    /// also ends a session whose mirrors another import has taken over.
    async fn supervise(
        &self,
        session: &Session<'_>,
        mirrors: &mut Mirrors,
    ) -> Result<(), FollowError> {
        loop {
            let is_last = self.is_done.get();
            for (database, key, reason) in self.skipped.take() {
                if let Some(mirror) = mirrors.get_mut(database) {
                    mirror.push(vec![mirror.skip(session.run, &key, &reason)], None);
                }
            }
            mirrors.push_position(None);
            mirrors.commit(session.run).await?;
            session.report_copying();
            if is_last {
                return Ok(());
            }
            let _ = tokio::time::timeout(LOAD_INTERVAL, self.done.notified()).await;
        }
    }
}
