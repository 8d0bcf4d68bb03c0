//! Backups of a keyspace with a journal, while money moves between its accounts.

use std::time::Duration;

use kvorum_ring::{PartitionId, Placement};

use super::model::{Content, Model};
use super::{content, create, keep_last};
use crate::{Error, Repository, Storage, VerifyOptions};

fn bank() -> Model {
    let model = Model::new();
    model.placement.set(Placement::Single(PartitionId(2)));
    model.journal.borrow_mut().is_busy = true;
    (0..100).for_each(|_| model.transfer(None));
    model
}

#[tokio::test(start_paused = true)]
async fn every_backup_is_one_instant_despite_transfers_restarts_and_kills() {
    let repository = Repository::new(Storage::in_memory(), None);
    let model = bank();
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

#[tokio::test(start_paused = true)]
async fn a_fourth_expired_cursor_fails_the_backup_and_an_idle_partition_is_not_watched() {
    let repository = Repository::new(Storage::in_memory(), None);
    let model = bank();
    model.journal.borrow_mut().expiries = 5;
    let failed = create(&repository, &model).await;
    assert!(matches!(failed, Err(Error::FellBehind { partition: 2, .. })), "{failed:?}");
    model.journal.borrow_mut().is_busy = false;
    create(&repository, &model).await.unwrap();
    assert_eq!(model.journal.borrow().expiries, 1);
}
