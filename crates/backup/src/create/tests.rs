//! Backups of a model of a cluster, in memory. Blocks and packs are tiny in these tests.

mod bucket;
mod incomplete;
mod journal;
mod keys;
mod model;
mod placement;
mod responses;

use std::time::Duration;

use fastrand::Rng;
use kvorum_bulk::StopSignal;
use tokio::time::sleep;

use super::compaction::MAX_RUNS;
use super::{CreateOptions, Created, Warning, job};
use crate::{
    Backup, BackupId, Error, Key, PruneOptions, Repository, Selector, Storage, VerifyOptions,
};
use model::{Content, Model};

async fn create(repository: &Repository, model: &Model) -> Result<Created, Error> {
    let options = CreateOptions { rate: None, ..CreateOptions::default() };
    job::run(repository, model, &model.describe(), &options, StopSignal::channel().1, |_| {}).await
}

async fn content(repository: &Repository, id: BackupId) -> Content {
    let backup = repository.open(&Selector::Id(id)).await.unwrap();
    try_content(&backup).await.unwrap()
}

async fn try_content(backup: &Backup) -> Result<Content, Error> {
    let mut content = Content::new();
    let mut bytes = 0;
    for keyspace in &backup.info().keyspaces {
        for partition in 0..backup.info().partitions {
            let mut entries = backup.entries(&keyspace.name, partition);
            while let Some(entry) = entries.next().await? {
                let values = entries.values().await?;
                bytes += entry.key.len() + values.iter().map(bytes::Bytes::len).sum::<usize>();
                let values = values.into_iter().zip(entry.values.iter().map(|it| it.expires_at_ms));
                let key = (keyspace.name.clone(), entry.key);
                assert!(content.insert(key, (entry.value_type, values.collect())).is_none());
            }
        }
    }
    assert_eq!((backup.info().keys, backup.info().bytes), (content.len() as u64, bytes as u64));
    let partitions = backup.manifest().keyspaces.iter().flat_map(|it| it.partitions.values());
    assert!(partitions.into_iter().all(|partition| partition.runs.len() <= MAX_RUNS));
    Ok(content)
}

fn filled(seed: u64) -> (Repository, Model, Rng) {
    let key = (seed % 2 == 1).then(|| Key::from_secret(&[7; 32]).unwrap());
    let (model, mut random) = (Model::new(), Rng::with_seed(seed));
    model.change(&mut random, 300);
    (Repository::new(Storage::in_memory(), key), model, random)
}

fn keep_last(count: usize) -> PruneOptions {
    PruneOptions { keep_last: Some(count), abandon_after: Duration::ZERO, ..Default::default() }
}

#[tokio::test(start_paused = true)]
#[ignore = "cargo xtask ci runs it"]
async fn every_remaining_backup_equals_the_model_after_random_changes_crashes_and_prunes() {
    for seed in 0..12 {
        let (repository, model, mut random) = filled(seed);
        let mut expected = Vec::new();
        for step in 0..30 {
            let count = [0, 3, 10, 10, 10, 200][random.u64(..6) as usize];
            model.change(&mut random, count);
            match random.u64(..20) {
                0 => model.recreate_keyspace(),
                1..4 => tokio::select! {
                    created = create(&repository, &model) => {
                        expected.push((created.unwrap().info.id, model.content()));
                    }
                    () = sleep(Duration::from_millis(random.u64(..4000))) => {}
                },
                4..6 => {
                    let keep = random.u64(..3) as usize + 1;
                    let pruned = repository.prune(&keep_last(keep)).await.unwrap();
                    expected.drain(..expected.len().saturating_sub(keep));
                    let kept: Vec<_> = expected.iter().map(|(id, _)| *id).collect();
                    assert_eq!(pruned.kept, kept, "seed {seed}, step {step}");
                }
                _ => {
                    let created = create(&repository, &model).await.unwrap();
                    assert_eq!(created.warnings, [], "seed {seed}, step {step}");
                    expected.push((created.info.id, model.content()));
                }
            }
        }
        for (id, expected) in expected {
            assert!(content(&repository, id).await == expected, "seed {seed}, backup {id}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_rerun_reuses_the_partitions_of_a_killed_backup_but_sees_their_later_changes() {
    let (repository, model, mut random) = filled(0);
    let killed = tokio::time::timeout(Duration::from_millis(2200), create(&repository, &model));
    assert!(killed.await.is_err());
    let listing = repository.list().await.unwrap();
    assert_eq!((listing.backups.len(), listing.unfinished.len()), (0, 1));
    model.change(&mut random, 20);
    let created = create(&repository, &model).await.unwrap();
    assert_eq!(created.resumed, Some(listing.unfinished[0].id));
    assert!(created.changed < created.info.keys, "{created:?}");
    repository.prune(&keep_last(1)).await.unwrap();
    assert!(content(&repository, created.info.id).await == model.content());
}

#[tokio::test(start_paused = true)]
async fn a_prune_spares_the_base_of_a_running_backup_after_its_manifest_is_gone() {
    let (repository, model, mut random) = filled(0);
    create(&repository, &model).await.unwrap();
    model.change(&mut random, 20);
    let meanwhile = async {
        sleep(Duration::from_millis(10)).await;
        // A full backup that is quicker, and shares no pack with the first.
        let quick = model.without_latency();
        let options = CreateOptions { full: true, rate: None, ..CreateOptions::default() };
        let stop = StopSignal::channel().1;
        job::run(&repository, &quick, &quick.describe(), &options, stop, |_| {}).await.unwrap();
        let options = PruneOptions { keep_last: Some(1), ..PruneOptions::default() };
        repository.prune(&options).await.unwrap()
    };
    let (slow, pruned) = tokio::join!(create(&repository, &model), meanwhile);
    assert_eq!((pruned.removed.len(), pruned.unfinished.len(), pruned.packs), (1, 1, 0));
    assert!(content(&repository, slow.unwrap().info.id).await == model.content());
}

#[tokio::test(start_paused = true)]
async fn a_backup_that_a_prune_takes_for_abandoned_fails_at_whatever_moment() {
    for delay_ms in (100..2000).step_by(300) {
        let (repository, model, _) = filled(0);
        let prune = async {
            sleep(Duration::from_millis(delay_ms)).await;
            repository.prune(&keep_last(1)).await.unwrap()
        };
        let (created, pruned) = tokio::join!(create(&repository, &model), prune);
        assert!(matches!(created, Err(Error::Cancelled(id)) if pruned.abandoned == [id]));
        assert_eq!(repository.list().await.unwrap().backups, []);
    }
}

#[tokio::test(start_paused = true)]
async fn any_damaged_pack_is_found_and_redone() {
    for number in [1, 2, 3, 4] {
        for damage in ["remove", "shorten", "flip"] {
            let (repository, model, _) = filled(number);
            let first = create(&repository, &model).await.unwrap().info.id;
            let (storage, name) = (repository.storage(), format!("packs/{first}-{number}"));
            let mut pack = storage.get(&name).await.unwrap().to_vec();
            let middle = pack.len() / 2;
            match damage {
                "shorten" => pack.truncate(middle),
                _ => pack[middle] ^= 1,
            }
            match damage {
                "remove" => storage.delete(&name).await.unwrap(),
                _ => storage.put(&name, pack.into()).await.unwrap(),
            }
            let verified = repository.verify(&VerifyOptions::default(), |_| {}).await.unwrap();
            let objects: Vec<_> = verified.problems.iter().map(|it| &it.object).collect();
            assert_eq!(objects, [&name]);
            let second = create(&repository, &model).await.unwrap();
            assert!(matches!(second.warnings[..], [Warning::Redone(_)]));
            assert!(content(&repository, second.info.id).await == model.content());
            repository.prune(&keep_last(1)).await.unwrap();
            let verified = repository.verify(&VerifyOptions::default(), |_| {}).await.unwrap();
            assert_eq!(verified.problems, []);
            assert_eq!(storage.list("damaged").await.unwrap().len(), 0);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_manifest_is_never_skipped_silently_and_keeps_all_packs() {
    let (repository, model, mut random) = filled(0);
    let first = create(&repository, &model).await.unwrap().info.id;
    model.change(&mut random, 50);
    let second = create(&repository, &model).await.unwrap().info.id;
    repository.storage().put(&second.manifest(), "garbage".into()).await.unwrap();
    assert!(matches!(repository.open(&Selector::Latest).await, Err(Error::Corrupt { .. })));
    let pruned = repository.prune(&keep_last(1)).await.unwrap();
    assert_eq!((pruned.removed, pruned.unreadable, pruned.packs), (vec![], vec![second], 0));
    let remove = |id| PruneOptions { remove: vec![id], ..PruneOptions::default() };
    assert!(matches!(repository.prune(&remove(first)).await, Err(Error::Newest(_))));
    let third = create(&repository, &model).await.unwrap();
    assert_eq!(third.warnings, [Warning::UnreadableBackup(second)]);
    assert!(repository.prune(&remove(second)).await.unwrap().packs > 0);
    assert!(content(&repository, third.info.id).await == model.content());
}

#[tokio::test(start_paused = true)]
async fn a_keyspace_that_is_recreated_during_a_backup_is_left_out() {
    let (repository, model, _) = filled(0);
    let recreate = async {
        sleep(Duration::from_millis(500)).await;
        model.recreate_keyspace();
    };
    let created = tokio::join!(create(&repository, &model), recreate).0.unwrap();
    assert_eq!(
        created.warnings,
        [Warning::KeyspaceDropped, Warning::KeyspaceCreated].map(|it| it("second".into()))
    );
    assert!(content(&repository, created.info.id).await == model.content());
}

#[tokio::test(start_paused = true)]
async fn a_few_unchanged_keys_do_not_keep_old_packs() {
    // With some seeds, the last pack holds little but unchanged keys, and rightly stays.
    let (repository, model, _) = filled(8);
    model.shrink_keyspace();
    let first = create(&repository, &model).await.unwrap().info.id;
    assert_eq!(create(&repository, &model).await.unwrap().info.written_bytes, 0);
    model.rewrite_keyspace();
    let last = create(&repository, &model).await.unwrap().info.id;
    repository.prune(&keep_last(1)).await.unwrap();
    let packs = repository.packs_in("packs").await.unwrap();
    assert_eq!(packs.keys().find(|pack| pack.backup == first), None);
    assert!(content(&repository, last).await == model.content());
}

#[tokio::test(start_paused = true)]
async fn a_damaged_backup_does_not_displace_an_intact_one() {
    let (repository, model, mut random) = filled(0);
    let first = create(&repository, &model).await.unwrap().info.id;
    model.change(&mut random, 50);
    let second = create(&repository, &model).await.unwrap().info.id;
    repository.storage().delete(&format!("packs/{second}-1")).await.unwrap();
    let daily = PruneOptions { keep_daily: Some(1), ..PruneOptions::default() };
    for options in [keep_last(1), daily] {
        let pruned = repository.prune(&options).await.unwrap();
        assert_eq!((pruned.kept, pruned.damaged), (vec![first, second], vec![second]));
    }
    let remove = |id| PruneOptions { remove: vec![id], ..PruneOptions::default() };
    assert!(matches!(repository.prune(&remove(first)).await, Err(Error::Newest(_))));
    assert_eq!(repository.prune(&remove(second)).await.unwrap().kept, [first]);
}
