//! Backups of a keyspace with a journal, while money moves between its accounts.

use std::time::Duration;

use kvorum_ring::{PartitionId, Placement};

use super::model::{Content, Model};
use super::{content, create, keep_last};
use crate::{Error, Repository, Selector, Storage, VerifyOptions};

fn bank(is_paged: bool) -> Model {
    let model = Model::new();
    model.placement.set(Placement::Single(PartitionId(2)));
    model.journal.borrow_mut().is_busy = true;
    model.journal.borrow_mut().is_paged = is_paged;
    (0..100).for_each(|_| model.transfer(None));
    model
}

#[tokio::test(start_paused = true)]
async fn every_backup_is_one_instant_despite_transfers_restarts_and_kills() {
    let repository = Repository::new(Storage::in_memory(), None);
    let model = bank(false);
    let mut previous = Content::new();
    for round in 0..40 {
        if round % 10 == 9 {
            let killed = tokio::time::timeout(Duration::from_secs(2), create(&repository, &model));
            assert!(killed.await.is_err());
        }
        model.journal.borrow_mut().expiries = if round % 10 == 5 { 3 } else { 0 };
        let created = create(&repository, &model).await.unwrap();
        assert_eq!(created.warnings, []);
        repository.prune(&keep_last(1)).await.unwrap();
        let found = content(&repository, created.info.id).await;
        // Transfers end with the backup's last read, so only the last instant covers all reads.
        assert!(found == model.content(), "round {round} is torn");
        let version = model.journal.borrow().commits.len() as u64;
        assert_eq!(created.info.keyspaces[0].highest_version, version);
        let changed = found.iter().filter(|(key, value)| previous.get(*key) != Some(*value));
        assert_eq!(created.changed, changed.count() as u64, "round {round}");
        previous = found;
    }
    assert_eq!(repository.verify(&VerifyOptions::default(), |_| {}).await.unwrap().problems, []);
}

/// Makes a backup, and checks that it has the model's roots with their pages.
async fn back_up_pages(repository: &Repository, model: &Model, round: u32) {
    let created = create(repository, model).await.unwrap();
    assert_eq!(created.warnings, []);
    repository.prune(&keep_last(1)).await.unwrap();
    let mut expected = model.content();
    assert_eq!(created.info.keys, expected.len() as u64);
    let backup = repository.open(&Selector::Latest).await.unwrap();
    let mut values =
        backup.paged_values(backup.paged_partitions("first")[0], |_| true).await.unwrap();
    while let Some(mut value) = values.next().await.unwrap() {
        let versions = expected.remove(&("first".into(), value.entry.key)).unwrap().1;
        assert_eq!(value.stored, versions[0].0, "round {round}");
        for _ in 0..value.pages.root.count {
            assert_eq!(value.pages.next().await.unwrap().unwrap(), value.stored, "round {round}");
        }
        assert_eq!(value.pages.next().await.unwrap(), None);
    }
    assert!(expected.is_empty());
}

#[tokio::test(start_paused = true)]
async fn with_ranges_a_value_that_is_renamed_during_the_backup_keeps_its_pages() {
    let repository = Repository::new(Storage::in_memory(), None);
    let model = bank(true);
    model.placement.set(Placement::Range(PartitionId(2)));
    for round in 0..4 {
        model.journal.borrow_mut().is_busy = round % 2 == 1;
        // The first reads of all values miss them, and so do some of the second.
        model.journal.borrow_mut().renames = 70;
        back_up_pages(&repository, &model, round).await;
    }
}

#[tokio::test(start_paused = true)]
async fn roots_and_pages_are_of_one_instant_and_pages_are_no_keys() {
    let repository = Repository::new(Storage::in_memory(), None);
    let model = bank(true);
    for round in 0..10 {
        back_up_pages(&repository, &model, round).await;
    }
    model.journal.borrow_mut().is_busy = false;
    // This one drops the pages that were freed during the last.
    create(&repository, &model).await.unwrap();
    assert_eq!(create(&repository, &model).await.unwrap().info.written_bytes, 0);
}

#[tokio::test(start_paused = true)]
async fn a_fourth_expired_cursor_fails_the_backup_and_an_idle_partition_is_not_watched() {
    let repository = Repository::new(Storage::in_memory(), None);
    let model = bank(false);
    model.journal.borrow_mut().expiries = 5;
    let failed = create(&repository, &model).await;
    assert!(matches!(failed, Err(Error::FellBehind { partition: 2, .. })), "{failed:?}");
    model.journal.borrow_mut().is_busy = false;
    create(&repository, &model).await.unwrap();
    assert_eq!(model.journal.borrow().expiries, 1);
}
