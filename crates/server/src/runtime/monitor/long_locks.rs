//! Finds the locks that transactions across journals hold for long. The leader that has one gossips
//! it, so that every node warns of it.

use std::time::Duration;

use kvorum_cluster::View;
use kvorum_record::KeyspaceId;
use kvorum_ring::PartitionId;

use super::Sources;
use super::labels::Announcer;

/// It has a word for each lock: the id of the keyspace, the partition with the lock, and that of
/// the coordinator.
const LABEL: &str = "long-locks";
/// More would not fit into a label.
const MAX_LOCKS: usize = 10;
/// A change of the coordinator's leader takes less.
const TOO_LONG: Duration = Duration::from_secs(3);

pub(super) async fn keep_announcing(sources: &Sources) -> Option<()> {
    let mut announcer = Announcer::new(sources.control.clone(), LABEL);
    loop {
        let oldest = sources.shards.iter().filter_map(|shard| shard.journals().oldest_lock);
        let long = oldest.filter(|lock| lock.age >= TOO_LONG).take(MAX_LOCKS);
        let words: Vec<_> = long
            .map(|lock| format!("{}:{}:{}", lock.keyspace.0, lock.partition.0, lock.coordinator.0))
            .collect();
        announcer.announce(words.join(" ")).await?;
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// For `health` and `status`.
pub(crate) fn warnings(view: &View) -> Vec<String> {
    view.label_words(LABEL).filter_map(|word| warning(view, word)).collect()
}

fn warning(view: &View, word: &str) -> Option<String> {
    let mut numbers = word.split(':');
    let keyspace = &view.catalog.by_id(KeyspaceId(numbers.next()?.parse().ok()?))?.name;
    let partition = PartitionId(numbers.next()?.parse().ok()?);
    let coordinator = PartitionId(numbers.next()?.parse().ok()?);
    if !view.layout.as_ref()?.has_partition(coordinator) {
        return None;
    }
    let why = if view.has_quorum(coordinator, |replica| replica.up) {
        "it has not ended yet; `kvctl clients` shows slow scripts".to_owned()
    } else {
        let down = view.replicas(coordinator).filter(|replica| !replica.up);
        let names: Vec<_> = down.map(|replica| view.name_of(replica.id)).collect();
        format!(
            "only that partition knows whether it has committed, and has no quorum; start {}",
            names.join(" or ")
        )
    };
    Some(format!(
        "keys of {keyspace} in partition {partition} have been locked for over {} s by a \
         transaction that partition {coordinator} coordinates: {why}",
        TOO_LONG.as_secs()
    ))
}
