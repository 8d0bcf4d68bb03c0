//! Spoils each single S3 response of a command in turn, in each way. The command must give the
//! right result or an error, and delete nothing that is needed.

use std::fmt::Debug;

use bytes::Bytes;
use fastrand::Rng;

use super::bucket::{Bucket, Fault, Objects};
use super::model::{Content, Model};
use super::{content, create, try_content};
use crate::create::base;
use crate::{BackupId, Error, PruneOptions, Repository, Selector, Storage, VerifyOptions};

const FAULTS: [Fault; 9] = [
    Fault::Throttled,
    Fault::Gateway404,
    Fault::NoSuchKey,
    Fault::WebPage,
    Fault::Disconnected,
    Fault::Shortened,
    Fault::Flipped,
    Fault::EndsEarly,
    Fault::WrongDetails,
];

/// A location in memory, and the cluster that it has backups of.
struct History {
    repository: Repository,
    model: Model,
    random: Rng,
}

impl History {
    fn new() -> History {
        History {
            repository: Repository::new(Storage::in_memory(), None),
            model: Model::new().without_latency(),
            random: Rng::with_seed(1),
        }
    }

    /// Adds two keys, since every block of a backup costs a request.
    fn change(&mut self) {
        let keys = self.model.content().len() + 2;
        while self.model.content().len() < keys {
            self.model.change(&mut self.random, 1);
        }
    }

    /// Changes the cluster, and backs it up.
    async fn back_up(&mut self) -> BackupId {
        self.change();
        create(&self.repository, &self.model).await.unwrap().info.id
    }

    async fn objects(&self) -> Objects {
        let storage = self.repository.storage();
        let mut objects = Objects::new();
        for folder in ["backups", "damaged", "packs"] {
            for object in storage.list(folder).await.unwrap() {
                let name = format!("{folder}/{}", object.name);
                objects.insert(name.clone(), storage.get(&name).await.unwrap());
            }
        }
        objects
    }
}

async fn in_memory(objects: &Objects) -> Repository {
    let storage = Storage::in_memory();
    for (name, object) in objects {
        storage.put(name, object.clone()).await.unwrap();
    }
    Repository::new(storage, None)
}

/// Runs `command` on `objects` without a fault, and then once for each fault and response. Each run
/// that succeeds must return `expected`. `check` gets the objects after each run, and whether that
/// has succeeded.
async fn spoil_each_response<T: Debug + PartialEq>(
    objects: &Objects,
    command: impl AsyncFn(Repository) -> Result<T, Error>,
    expected: T,
    check: impl AsyncFn(Objects, bool),
) {
    let bucket = Bucket::start(objects.clone(), None).await;
    assert_eq!(command(bucket.repository()).await.unwrap(), expected);
    for fault in FAULTS {
        for position in 0.. {
            // A failed command may leave requests in flight, so each run has a server of its own.
            let bucket = Bucket::start(objects.clone(), Some((fault, position))).await;
            let result = command(bucket.repository()).await;
            let Some(request) = bucket.state().spoiled.take() else {
                assert!(position > 0 && result.is_ok(), "{fault:?}, {position}: {result:?}");
                break;
            };
            println!("{fault:?} in response {position}, to {request}: {:?}", result.as_ref().err());
            if let Ok(result) = &result {
                assert_eq!(*result, expected);
            }
            let remaining = bucket.state().objects.clone();
            check(remaining, result.is_ok()).await;
        }
    }
}

fn assert_contains(objects: &Objects, needed: &Objects) {
    for (name, object) in needed {
        assert!(objects.get(name) == Some(object), "{name} was deleted or changed");
    }
}

#[tokio::test]
#[ignore = "cargo xtask ci runs it"]
async fn a_backup_is_whole_or_fails_and_leaves_the_earlier_ones_alone() {
    let mut history = History::new();
    let parent = history.back_up().await;
    history.change();
    let objects = history.objects().await;
    let command = async |repository| {
        let created = create(&repository, &history.model).await?;
        Ok((created.parent, created.warnings))
    };
    let check = async |remaining: Objects, has_succeeded: bool| {
        assert_contains(&remaining, &objects);
        let repository = in_memory(&remaining).await;
        let latest = repository.open(&Selector::Latest).await.unwrap().info().id;
        // A backup may also be complete although its last response was lost.
        if has_succeeded || latest != parent {
            assert!(content(&repository, latest).await == history.model.content());
        }
    };
    spoil_each_response(&objects, command, (Some(parent), vec![]), check).await;
}

#[tokio::test]
#[ignore = "cargo xtask ci runs it"]
async fn a_verification_finds_exactly_the_real_damage_or_fails() {
    let mut history = History::new();
    history.back_up().await;
    let damaged = format!("packs/{}-1", history.back_up().await);
    history.repository.storage().put(&damaged, "garbage".into()).await.unwrap();
    let objects = history.objects().await;
    let command = async |repository: Repository| {
        let mut verified = repository.verify(&VerifyOptions::default(), |_| {}).await?;
        // One response decides whether the note of the damage is stored.
        for problem in &mut verified.problems {
            problem.will_be_redone = true;
        }
        Ok(verified)
    };
    let expected = command(history.repository.clone()).await.unwrap();
    assert_eq!((expected.backups.len(), expected.problems.len()), (2, 1));
    let with_note = history.objects().await;
    let check = async |remaining: Objects, _| {
        assert_contains(&remaining, &objects);
        assert_contains(&with_note, &remaining);
    };
    spoil_each_response(&objects, command, expected, check).await;
}

#[tokio::test]
#[ignore = "cargo xtask ci runs it"]
async fn a_prune_removes_only_what_has_expired() {
    let mut history = History::new();
    let expired = history.back_up().await;
    // No later backup shares a pack with this one.
    history.model = Model::new().without_latency();
    let kept = history.back_up().await;
    let damaged = history.back_up().await;
    let note = format!("damaged/{damaged}-1");
    history.repository.storage().put(&note, Bytes::new()).await.unwrap();
    let running = base::start(&history.repository, &history.model.describe(), true).await.unwrap();
    let pack = format!("packs/{}-1", running.checkpoint.manifest.id);
    history.repository.storage().put(&pack, "unfinished".into()).await.unwrap();
    let objects = history.objects().await;

    let options = PruneOptions { keep_last: Some(1), ..PruneOptions::default() };
    let command = async |repository: Repository| repository.prune(&options).await;
    let expected = command(history.repository.clone()).await.unwrap();
    assert_eq!((&expected.removed[..], &expected.kept[..]), (&[expired][..], &[kept, damaged][..]));
    assert!(expected.packs > 0 && expected.unfinished.len() == 1, "{expected:?}");
    let needed = history.objects().await;
    let check = async |remaining: Objects, has_succeeded: bool| {
        assert_contains(&remaining, &needed);
        // A backup that is still listed has all its packs.
        if remaining.contains_key(&expired.manifest()) {
            assert!(!has_succeeded && remaining == objects);
        }
    };
    spoil_each_response(&objects, command, expected, check).await;
}

/// Makes the reads of a restore, which has no other use for the location.
async fn read_latest(repository: Repository) -> Result<(BackupId, Content), Error> {
    let backup = repository.open(&Selector::Latest).await?;
    backup.check_packs(|_| true).await?;
    Ok((backup.info().id, try_content(&backup).await?))
}

#[tokio::test]
#[ignore = "cargo xtask ci runs it"]
async fn a_restore_reads_all_of_the_latest_backup_or_fails() {
    let mut history = History::new();
    history.back_up().await;
    let expected = (history.back_up().await, history.model.content());
    let objects = history.objects().await;
    let check = async |remaining: Objects, _| assert!(remaining == objects);
    spoil_each_response(&objects, read_latest, expected, check).await;
}

#[tokio::test]
async fn a_backup_that_a_prune_really_removes_meanwhile_is_no_error() {
    let mut history = History::new();
    let first = history.back_up().await;
    let second = history.back_up().await;
    let objects = history.objects().await;
    let racing = async || {
        Bucket::start(objects.clone(), Some((Fault::Removed(".manifest"), 0))).await.repository()
    };
    let listing = racing().await.list().await.unwrap();
    assert_eq!((listing.backups.len(), listing.unreadable), (1, vec![]));
    let verified = racing().await.verify(&VerifyOptions::default(), |_| {}).await.unwrap();
    assert_eq!((verified.backups, verified.problems), (vec![second], vec![]));
    assert_eq!(racing().await.prune(&PruneOptions::default()).await.unwrap().unreadable, []);
    assert_eq!(racing().await.open(&Selector::Latest).await.unwrap().info().id, first);
}
