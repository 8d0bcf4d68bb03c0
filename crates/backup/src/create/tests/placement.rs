//! Backups of `tag` and `single` keyspaces, and sorting them for other placements.

use std::time::Duration;

use kvorum_ring::{PartitionId, Partitions, Placement};

use super::model::Content;
use super::{content, create, filled, keep_last};
use crate::{Selector, VerifyOptions, placement};

const SINGLE: Placement = Placement::Single(PartitionId(2));

#[tokio::test(start_paused = true)]
async fn increments_follow_conversions_and_only_placements_need_format_2() {
    let (repository, model, mut random) = filled(1);
    for (placement, format) in [(Placement::Tag, 2), (SINGLE, 2), (Placement::Key, 1)] {
        model.placement.set(placement);
        let full = create(&repository, &model).await.unwrap();
        assert_eq!((full.changed, full.deleted), (full.info.keys, 0));
        model.change(&mut random, 10);
        let increment = create(&repository, &model).await.unwrap();
        assert!(increment.changed <= 10);
        repository.prune(&keep_last(1)).await.unwrap();
        let verified = repository.verify(&VerifyOptions::default(), |_| {}).await.unwrap();
        assert_eq!(verified.problems, []);
        let id = increment.info.id;
        assert!(content(&repository, id).await == model.content());
        assert_eq!(repository.manifest(id).await.unwrap().keyspaces[0].placement, placement);
        assert_eq!(repository.storage().get(&id.manifest()).await.unwrap()[5], format);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rerun_reuses_a_part_of_a_single_partition() {
    let (repository, model, mut random) = filled(0);
    model.placement.set(SINGLE);
    model.inflate_keyspace();
    let killed = tokio::time::timeout(Duration::from_millis(2200), create(&repository, &model));
    assert!(killed.await.is_err());
    model.change(&mut random, 20);
    let created = create(&repository, &model).await.unwrap();
    assert!(created.changed < created.info.keys, "{created:?}");
    let checkpoint = created.resumed.unwrap().progress();
    assert_eq!(repository.storage().get(&checkpoint).await.unwrap()[5], 2);
    repository.prune(&keep_last(1)).await.unwrap();
    assert!(content(&repository, created.info.id).await == model.content());
}

#[tokio::test(start_paused = true)]
async fn a_sort_puts_every_live_key_in_order_into_its_new_partition() {
    let (repository, model, mut random) = filled(1);
    model.inflate_keyspace();
    create(&repository, &model).await.unwrap();
    model.change(&mut random, 50);
    create(&repository, &model).await.unwrap();
    let backup = repository.open(&Selector::Latest).await.unwrap();
    for (target, count) in [(Placement::Key, 512), (Placement::Tag, 2), (SINGLE, 1)] {
        for prefix in ["", "2", "none"].map(str::as_bytes) {
            let partitions = Partitions::new(count).unwrap();
            let sorted = backup.sorted("second", prefix, target, partitions).await.unwrap();
            let mut found = Content::new();
            for number in (0..count).map(|index| placement::nth(target, index)) {
                let mut entries = sorted.entries("second", number);
                let mut previous = None;
                while let Some(entry) = entries.next().await.unwrap() {
                    assert_eq!(u32::from(target.partition_of(partitions, &entry.key).0), number);
                    assert!(previous.replace(entry.key.clone()) < Some(entry.key.clone()));
                    let expiries = entry.values.iter().map(|value| value.expires_at_ms);
                    let values =
                        entries.values().await.unwrap().into_iter().zip(expiries).collect();
                    found.insert(("second".into(), entry.key), (entry.value_type, values));
                }
            }
            let mut expected = model.content();
            expected.retain(|(name, key), _| name == "second" && key.starts_with(prefix));
            assert!(found == expected, "{target}, {prefix:?}");
        }
    }
}
