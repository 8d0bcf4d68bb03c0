//! Directories of which a part cannot be read, or is removed meanwhile.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use super::{create, filled, keep_last};
use crate::{
    BackupId, Error, Location, PruneOptions, Repository, Selector, Storage, StorageOptions,
    VerifyOptions,
};

/// Three backups, oldest first.
async fn backups_in(directory: &Path) -> (Repository, Vec<BackupId>) {
    let storage = Storage::open(&Location::directory(directory), &StorageOptions::default());
    let repository = Repository::new(storage.unwrap(), None);
    let model = super::Model::new().without_latency();
    let mut random = fastrand::Rng::with_seed(0);
    let mut ids = Vec::new();
    for _ in 0..3 {
        model.change(&mut random, 5);
        ids.push(create(&repository, &model).await.unwrap().info.id);
    }
    (repository, ids)
}

#[tokio::test]
async fn a_manifest_that_is_listed_but_missing_is_reported_and_stops_a_prune() {
    let directory = tempfile::tempdir().unwrap();
    let (repository, ids) = backups_in(directory.path()).await;
    let manifest = directory.path().join(ids[2].manifest());
    fs::remove_file(&manifest).unwrap();
    symlink("unmounted", &manifest).unwrap();

    for selector in [Selector::Latest, Selector::At(u64::MAX), Selector::Id(ids[2])] {
        let opened = repository.open(&selector).await;
        assert!(matches!(opened, Err(Error::Corrupt { is_missing: true, .. })), "{opened:?}");
    }
    assert_eq!(repository.list().await.unwrap().unreadable, [ids[2]]);
    let verified = repository.verify(&VerifyOptions::default(), |_| {}).await.unwrap();
    assert_eq!(Vec::from_iter(verified.intact()), ids[..2]);
    assert!(verified.problems[0].is_missing);

    let pruned = repository.prune(&keep_last(1)).await.unwrap();
    assert_eq!((pruned.removed, pruned.unreadable, pruned.packs), (vec![], vec![ids[2]], 0));
    let named = PruneOptions { remove: vec![ids[2]], ..keep_last(1) };
    assert_eq!(repository.prune(&named).await.unwrap().kept, [ids[1]]);
}

#[tokio::test]
async fn a_prune_keeps_all_packs_while_the_folder_of_the_backups_is_away() {
    let directory = tempfile::tempdir().unwrap();
    let (repository, ids) = backups_in(directory.path()).await;
    let folder = directory.path().join("backups");
    let away = directory.path().join("away");
    fs::rename(&folder, &away).unwrap();
    let pruned = repository.prune(&keep_last(1)).await;
    assert!(matches!(pruned, Err(Error::OnlyPacks { .. })), "{pruned:?}");

    symlink("unmounted", &folder).unwrap();
    let error = repository.list().await.unwrap_err();
    assert!(error.to_string().contains("link whose target is missing"), "{error}");

    fs::rename(&away, directory.path().join("unmounted")).unwrap();
    let verified = repository.verify(&VerifyOptions::default(), |_| {}).await.unwrap();
    assert_eq!(Vec::from_iter(verified.intact()), ids);
}

#[tokio::test(start_paused = true)]
async fn a_verification_whose_backups_all_vanish_does_not_pass() {
    let (repository, model, _) = filled(0);
    let id = create(&repository, &model).await.unwrap().info.id;
    let packs = repository.packs_in("packs").await.unwrap();
    let remove_all = |_| {
        for name in packs.keys().map(|pack| pack.object()).chain([id.manifest()]) {
            let deleted = futures_util::FutureExt::now_or_never(repository.storage().delete(&name));
            deleted.expect("a storage in memory never waits").unwrap();
        }
    };
    let verified = repository.verify(&VerifyOptions::default(), remove_all).await;
    assert!(matches!(verified, Err(Error::NoBackup { .. })), "{verified:?}");
}
