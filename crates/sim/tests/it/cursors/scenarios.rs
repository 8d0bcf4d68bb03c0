//! The scenarios. Each starts on an empty cluster, which must settle and rest afterwards.

use std::ops::Range;
use std::time::Duration;

use kvorum_cluster::Mode;
use kvorum_node::ClientOperation;
use kvorum_record::{KeyspaceId, Openings, Record, StoredKey};
use kvorum_ring::{PartitionId, Partitions, Token};

use super::check::{CAUSAL, LWW, STRONG, VALUE_BYTES, marks};
use super::cluster::{Cluster, NODES, PARTITIONS, RESUME_BYTES, with_keyspace};
use super::disk::Disk;

/// The preferred leader and coordinator of checkpoints, and the first source of streams.
const A: usize = 0;
const B: usize = 1;
const C: usize = 2;
const PAGE_BYTES: u64 = (256 << 10) + VALUE_BYTES;

/// Keys of one partition, in ascending order.
fn keys(keyspace: KeyspaceId, partition: u16, numbers: Range<u64>) -> Vec<StoredKey> {
    let partitions = Partitions::new(PARTITIONS.into()).expect("a valid count");
    let key = |number| {
        let mut names = (0..1000).map(|suffix| format!("{number:03}-{suffix}").into_bytes());
        let name = names.find(|name| partitions.of(Token::of(name)).0 == partition);
        StoredKey::new(keyspace, PartitionId(partition), &name.expect("one fits"))
    };
    numbers.map(key).collect()
}

fn in_all_modes(partition: u16, numbers: Range<u64>) -> Vec<StoredKey> {
    [LWW, CAUSAL, STRONG].map(|keyspace| keys(keyspace, partition, numbers.clone())).concat()
}

/// Writes the first keys of partition 0 in all modes.
fn fill(cluster: &mut Cluster, count: u64) {
    cluster.put(A, &in_all_modes(0, 0..count));
    cluster.settle();
}

/// Deletes key 0 and has it purged, which raises the floors above all other keys.
fn raise_floors(cluster: &mut Cluster) {
    cluster.delete(A, &in_all_modes(0, 0..1));
    cluster.settle();
}

/// Lets the cursors cover a change, while the leader cannot raise the strong floor above it.
fn above_the_floors(cluster: &mut Cluster, change: impl FnOnce(&mut Cluster)) {
    cluster.cut(&[(A, B)]);
    change(cluster);
    cluster.wait(17);
}

fn drop_record(cluster: &mut Cluster, node: usize, key: &StoredKey) {
    cluster.nodes[node].disk.lose(key);
    cluster.oracle.dropped.insert(key.clone());
}

fn copy(cluster: &Cluster, node: usize) -> Disk {
    cluster.nodes[node].disk.clone()
}

fn compact(cluster: &mut Cluster) {
    cluster.nodes.iter_mut().for_each(|node| node.disk.compacted = node.disk.durable);
}

pub(super) fn outages_cost_what_changed(cluster: &mut Cluster) {
    fill(cluster, 30);
    // The idle partition gets to share a table with later writes.
    cluster.put(A, &keys(LWW, 1, 0..5));
    compact(cluster);
    cluster.settle();
    for round in 0..10 {
        cluster.examining(30, |cluster| {
            cluster.isolate(C);
            cluster.put(A, &in_all_modes(0, round..round + 1));
            cluster.settle();
        });
    }
}

pub(super) fn source_compacts_and_crashes(cluster: &mut Cluster) {
    fill(cluster, 2);
    cluster.restart(A);
    cluster.isolate(A);
    cluster.put(A, &keys(LWW, 0, 1..3));
    compact(cluster);
    cluster.crash(A);
}

pub(super) fn writes_overtake_a_fetch(cluster: &mut Cluster) {
    fill(cluster, 2);
    cluster.isolate(B);
    cluster.put_only(A, &keys(LWW, 0, 0..2));
    let fetch = cluster.intercept_fetch(C, A);
    cluster.put(A, &keys(LWW, 0, 0..1));
    cluster.put_only(A, &keys(CAUSAL, 0, 0..1));
    cluster.put_only(A, &keys(LWW, 0, 1..2));
    cluster.input(A, fetch);
    cluster.wait(5);
}

pub(super) fn fetch_is_lost(cluster: &mut Cluster) {
    cluster.isolate(B);
    cluster.put_only(A, &keys(CAUSAL, 0, 0..2));
    cluster.intercept_fetch(C, A);
    cluster.wait(20);
}

pub(super) fn catalog_arrives_late(cluster: &mut Cluster) {
    let catalog = with_keyspace(&cluster.nodes[A].catalog, Mode::Lww);
    cluster.nodes[A].catalog = catalog.clone();
    cluster.publish();
    cluster.put_only(A, &keys(KeyspaceId(4), 0, 0..1));
    cluster.wait(10);
    cluster.nodes.iter_mut().for_each(|node| node.catalog = catalog.clone());
}

/// The new leader's read changes only the ballot, which `A` misses.
pub(super) fn leader_changes(cluster: &mut Cluster) {
    fill(cluster, 1);
    let strong = keys(STRONG, 0, 0..1);
    above_the_floors(cluster, |cluster| cluster.put(A, &strong));
    cluster.isolate(A);
    cluster.put_only(C, &keys(LWW, 0, 0..1));
    cluster.put(B, &keys(STRONG, 0, 1..2));
    let get = ClientOperation::Get { key: strong[0].key(), level: None, consistency: None };
    assert!(cluster.ask(B, &strong[0], get));
}

/// Rolls `A` back, and lets it reuse sequence numbers that its peers' cursors cover.
fn reuse_sequences(cluster: &mut Cluster, old: Disk) {
    cluster.put(A, &keys(LWW, 0, 0..10));
    cluster.settle();
    cluster.isolate(A);
    cluster.roll_back(A, old);
    cluster.put(A, &keys(LWW, 0, 10..50));
}

pub(super) fn source_rolls_back(cluster: &mut Cluster) {
    reuse_sequences(cluster, copy(cluster, A));
    cluster.crash(A);
}

pub(super) fn source_forgets_an_opening(cluster: &mut Cluster) {
    let old = copy(cluster, A);
    cluster.restart(A);
    reuse_sequences(cluster, old);
}

pub(super) fn openings_are_corrupt(cluster: &mut Cluster) {
    reuse_sequences(cluster, copy(cluster, A));
    let mut disk = copy(cluster, A);
    disk.lose(&Openings::key());
    cluster.restore(A, disk);
}

pub(super) fn source_rolls_back_and_forth(cluster: &mut Cluster) {
    cluster.isolate(B);
    let old = copy(cluster, A);
    cluster.put_only(A, &keys(LWW, 0, 0..2));
    cluster.intercept_fetch(C, A);
    let new = copy(cluster, A);
    cluster.roll_back(A, old);
    let fetch = cluster.intercept_fetch(C, A);
    cluster.input(A, fetch);
    cluster.wait(1);
    cluster.roll_back(A, new);
}

/// `C` refuses the strong record, because it has asked a recovering replica for it.
pub(super) fn source_recovers_during_a_pull(cluster: &mut Cluster) {
    cluster.isolate(C);
    cluster.put(A, &keys(STRONG, 0, 0..1));
    cluster.delays_recovery = true;
    cluster.restore(A, copy(cluster, A));
    cluster.cut(&[(B, C)]);
    let fetch = cluster.intercept_fetch(C, A);
    cluster.delays_recovery = false;
    cluster.expect("recovery", 8, |cluster| cluster.is_complete(A));
    cluster.input(A, fetch);
    cluster.wait(1);
}

/// Twice, `C` loses a write whose only other copy is not durable yet.
pub(super) fn recovery_meets_a_slow_log(cluster: &mut Cluster) {
    fill(cluster, 1);
    for key in keys(LWW, 0, 1..3) {
        let old = copy(cluster, C);
        cluster.isolate(B);
        cluster.nodes[A].log_stalls_until = cluster.elapsed + Duration::from_secs(5);
        cluster.put(C, std::slice::from_ref(&key));
        cluster.wait(1);
        cluster.restore(C, old);
        cluster.cut(&[]);
        cluster.expect("recovery", 30, |cluster| cluster.is_complete(C));
        assert!(cluster.nodes[C].disk.newest(&key).is_some(), "recovery misses a write");
        cluster.settle();
    }
}

/// While one source is down, a recovering replica gets a cursor on the other.
pub(super) fn old_disk_gets_cursors(cluster: &mut Cluster) {
    fill(cluster, 3);
    let old = copy(cluster, C);
    raise_floors(cluster);
    cluster.restore(C, old);
    for source in [A, B] {
        cluster.cut(&[(source, C)]);
        cluster.wait(15);
    }
}

/// `C` has mirrored `A`. After a crash it reaches only `B`, which has the deleted values.
pub(super) fn mirror_meets_an_old_disk(cluster: &mut Cluster) {
    fill(cluster, 3);
    let old = copy(cluster, B);
    raise_floors(cluster);
    cluster.delays_recovery = true;
    cluster.cut(&[(A, B)]);
    cluster.restore(B, old);
    cluster.restore(C, Disk::default());
    cluster.wait(5);
    cluster.isolate(A);
    cluster.crash(C);
    cluster.wait(15);
}

/// Kills each end of a stream, before and after its first saved position.
fn interrupt_streams(cluster: &mut Cluster, written_meanwhile: &[StoredKey]) {
    for (victim, pages) in [(C, 1), (C, 5), (A, 5), (A, 1)] {
        cluster.settle();
        let stored = cluster.nodes[A].disk.data(u64::MAX).count() as u64 * VALUE_BYTES;
        cluster.cut(&[(A, B)]);
        cluster.restore(C, Disk::default());
        cluster.nodes[C].fetched_bytes = 0;
        cluster.expect("pages", 10, |cluster| cluster.nodes[C].fetched_bytes > pages * PAGE_BYTES);
        cluster.kill(victim);
        cluster.wait(3);
        cluster.start(victim);
        cluster.put_only(A, written_meanwhile);
        cluster.expect("recovery", 30, |cluster| cluster.is_complete(C));
        let repeated = cluster.nodes[C].fetched_bytes - stored;
        assert!(repeated <= RESUME_BYTES + PAGE_BYTES, "{repeated} bytes again: {victim}, {pages}");
    }
}

pub(super) fn streams_resume(cluster: &mut Cluster) {
    cluster.put(A, &keys(LWW, 0, 1..250));
    interrupt_streams(cluster, &keys(LWW, 0, 1..2));
}

pub(super) fn mirrors_resume(cluster: &mut Cluster) {
    fill(cluster, 1);
    cluster.put(A, &keys(LWW, 0, 1..250));
    raise_floors(cluster);
    // A write would make the second source send its whole bucket, which is no repetition.
    interrupt_streams(cluster, &[]);
}

pub(super) fn clean_restart_reads_nothing(cluster: &mut Cluster) {
    fill(cluster, 10);
    cluster.delete(A, &in_all_modes(0, 0..3));
    cluster.wait(1);
    cluster.examining(0, |cluster| {
        NODES.into_iter().for_each(|node| cluster.restart(node));
        cluster.settle();
        cluster.check_rest();
    });
}

pub(super) fn garbage_overflows_the_index(cluster: &mut Cluster) {
    // Enough keys that the deletes do not make the tree grow, which would read them all.
    fill(cluster, 70);
    cluster.examining(20, |cluster| {
        cluster.delete(A, &keys(LWW, 0, 100..250));
        cluster.settle();
    });
}

/// At one value per second, reading the 120 values takes two minutes.
pub(super) fn crash_rebuilds_trees_slowly(cluster: &mut Cluster) {
    fill(cluster, 40);
    let trees = cluster.nodes[A].trees;
    let missed = in_all_modes(0, 0..1);
    cluster.nodes[A].configure = Some(|options| options.verify_rate = VALUE_BYTES);
    cluster.examining(PAGE_BYTES / VALUE_BYTES + 30, |cluster| {
        cluster.kill(A);
        cluster.put(B, &missed);
        cluster.start(A);
        cluster.expect("repair", 10, |cluster| missed.iter().all(|key| cluster.agree_on(key)));
        cluster.isolate(B);
        cluster.put(A, &keys(STRONG, 0, 1..2));
        cluster.cut(&[]);
        cluster.wait(10);
    });
    // Only a leader that has caught up writes an old key without reading it from a quorum.
    let before = cluster.nodes[A].key_prepares;
    cluster.put(A, &missed[2..]);
    assert!(before > 0 && cluster.nodes[A].key_prepares == before);
    cluster.wait(70);
    assert!(cluster.nodes[A].trees < trees, "the rebuild is not paced");
    cluster.expect("all trees", 60, |cluster| cluster.nodes[A].trees == trees);
}

pub(super) fn verification_finds_losses(cluster: &mut Cluster) {
    cluster.nodes[C].configure = Some(|options| options.verify_interval = Duration::from_secs(100));
    cluster.restart(C);
    fill(cluster, 3);
    raise_floors(cluster);
    let below = in_all_modes(0, 1..2);
    let above = in_all_modes(0, 3..4);
    above_the_floors(cluster, |cluster| cluster.put(A, &above));
    below.iter().chain(&above).for_each(|key| drop_record(cluster, C, key));
    cluster.expect("healing", 100, |cluster| above.iter().all(|key| cluster.agree_on(key)));
    cluster.wait(20);
    let node = &cluster.nodes[C];
    assert!(below.iter().all(|key| node.disk.newest(key).is_none()), "merged below the floor");
    let found = node.verification.divergences.iter().map(|found| (found.keys, &found.first));
    assert_eq!(Vec::from_iter(found), [(3, &below[0]); 2]);
    assert_eq!(node.verification.due, 1);
    cluster.put(A, &below);
}

/// `C` loses tombstones behind its cursors. Verification is off, so only checkpoints can notice.
pub(super) fn checkpoint_distrusts_cursors(cluster: &mut Cluster) {
    fill(cluster, 2);
    let deleted = in_all_modes(0, 0..1);
    above_the_floors(cluster, |cluster| cluster.delete(A, &deleted));
    deleted.iter().for_each(|key| drop_record(cluster, C, key));
    cluster.nodes[C].configure = Some(|options| options.verify_rate = 0);
    cluster.crash(C);
}

/// The floor of strong keys passes a tombstone long before it is purged.
pub(super) fn settled_tombstone_is_lost(cluster: &mut Cluster) {
    fill(cluster, 2);
    let deleted = keys(STRONG, 0, 0..1);
    cluster.delete(A, &deleted);
    let ballot = cluster.nodes[A].disk.newest(&deleted[0]).and_then(Record::ballot);
    let floor = |cluster: &Cluster| marks(&cluster.nodes[C].disk, PartitionId(0)).1.floor;
    cluster.expect("the strong floor", 60, |cluster| Some(floor(cluster)) >= ballot);
    drop_record(cluster, C, &deleted[0]);
    cluster.crash(C);
}

pub(super) fn peer_has_no_openings(cluster: &mut Cluster) {
    cluster.nodes[C].configure = Some(|options| options.openings = None);
    cluster.restore(C, Disk::default());
    fill(cluster, 3);
    cluster.isolate(C);
    cluster.put(A, &in_all_modes(0, 1..2));
    cluster.put(C, &keys(CAUSAL, 0, 1..5));
    cluster.settle();
    raise_floors(cluster);
    cluster.restore(A, Disk::default());
}

pub(super) fn many_keyspaces_share_cursors(cluster: &mut Cluster) {
    let first = cluster.nodes[A].catalog.clone();
    let catalog = (3..300).fold(first, |catalog, _| with_keyspace(&catalog, Mode::Lww));
    cluster.nodes.iter_mut().for_each(|node| node.catalog = catalog.clone());
    cluster.settle();
    cluster.nodes[A].internal_bytes = 0;
    for second in 0..20 {
        for id in (1..=300).skip(15 * second).take(15) {
            cluster.put(A, &keys(KeyspaceId(id.into()), id % PARTITIONS, 0..1));
        }
        cluster.wait(1);
    }
    let rate = cluster.nodes[A].internal_bytes / 20 * u64::from(256 / PARTITIONS);
    assert!((1..20_000).contains(&rate), "256 partitions would write {rate} bytes per second");
}

pub(super) fn random_faults(cluster: &mut Cluster) {
    let all = [in_all_modes(0, 0..4), in_all_modes(1, 0..4)].concat();
    let mut copies = NODES.map(|_| Disk::default());
    cluster.nodes[B].configure = Some(|options| options.verify_rate = VALUE_BYTES);
    for _ in 0..200 {
        let node = cluster.draw(3) as usize;
        let key = &all[cluster.draw(all.len() as u64) as usize];
        let number = cluster.draw(u64::MAX);
        let span = cluster.draw(8);
        let is_whole = NODES.into_iter().all(|node| cluster.is_complete(node));
        match cluster.draw(32) {
            0 => cluster.isolate(node),
            1 => cluster.cut(&[(node, (node + 1) % 3)]),
            2..5 => cluster.cut(&[]),
            5 => cluster.crash(node),
            6 => cluster.restart(node),
            7 => compact(cluster),
            8 => copies[node] = copy(cluster, node),
            9 if is_whole => cluster.restore(node, copies[node].clone()),
            10 if is_whole && key.keyspace() != STRONG => {
                // An undetected rollback is safe only outside checkpoints and elections.
                cluster.settle();
                let old = copy(cluster, node);
                cluster.put_only(node, std::slice::from_ref(key));
                cluster.wait(span);
                let both = |disk| [0, 1].map(|partition| marks(disk, PartitionId(partition)));
                if both(&old) == both(&cluster.nodes[node].disk) {
                    cluster.roll_back(node, old);
                }
            }
            11 => {
                cluster.nodes[node].log_stalls_until = cluster.elapsed + Duration::from_secs(span);
            }
            12..18 => cluster.wait(span),
            choice => {
                cluster.drops_requests = choice % 4 == 0;
                cluster.write(node, key, (span > 2).then_some(number));
                cluster.drops_requests = false;
            }
        }
    }
}
