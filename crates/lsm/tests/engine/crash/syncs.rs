//! Checks that every sync in the engine is necessary. Each is skipped in turn, wherever it occurs,
//! and the crash test must detect data loss. The labels give the source locations. The sync of
//! `PROFILES` is exempt, because that file is disposable.

use kvorum_lsm::disk::sim::Operation;

use super::trial::{Observer, trial};
use super::watch::{Activity, SkipSync, SyncAt};
use super::workload::DIR;

/// A skipped sync must be detected within this many trials.
const TRIALS: u64 = 40;

fn assert_skipping_is_detected(syncs: &[(&str, SkipSync)]) {
    let no_observer: Observer = std::sync::Arc::new(|_| {});
    for (what, skip) in syncs {
        let noticed = (1..=TRIALS).find_map(|seed| trial(seed, Some(*skip), &no_observer).err());
        let noticed =
            noticed.unwrap_or_else(|| panic!("skipping the sync of {what} went undetected"));
        println!("{what}: {noticed}");
    }
}

fn is_log(at: &SyncAt<'_>) -> bool {
    at.path.ends_with(".log")
}

fn is_table(at: &SyncAt<'_>) -> bool {
    at.path.ends_with(".table")
}

fn is_manifest(at: &SyncAt<'_>) -> bool {
    at.path.contains("/MANIFEST-")
}

fn in_db(at: &SyncAt<'_>) -> bool {
    at.path.starts_with(DIR)
}

/// Whether a segment is synced right after frames were written to it, rather than on request or
/// ahead of a later segment.
fn right_after_writing(at: &SyncAt<'_>) -> bool {
    at.before == Some((Operation::Write, at.path))
}

/// Whether an earlier, unsynced segment is synced right after a write to the active one.
fn right_after_writing_another(at: &SyncAt<'_>) -> bool {
    at.before.is_some_and(|(operation, path)| {
        operation == Operation::Write && path.ends_with(".log") && path != at.path
    })
}

/// Whether a segment is synced right after an earlier one.
fn after_another(at: &SyncAt<'_>) -> bool {
    at.before.is_some_and(|(operation, path)| {
        operation == Operation::Sync && path.ends_with(".log") && path != at.path
    })
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn syncs_of_tables_are_needed() {
    assert_skipping_is_detected(&[
        ("a flushed table (table/builder, finish)", |at| {
            is_table(at) && !at.merging && at.activity == Activity::Flush
        }),
        ("a compacted table", |at| is_table(at) && at.merging && at.activity != Activity::Ingest),
        ("an ingested table", |at| is_table(at) && at.activity == Activity::Ingest),
        ("a recovered table", |at| is_table(at) && at.activity == Activity::Open),
        ("the names of new tables (db/install)", |at| {
            at.dir && in_db(at) && at.synced_before.ends_with(".table")
        }),
    ]);
}

#[test]
fn syncs_of_manifests_are_needed() {
    assert_skipping_is_detected(&[
        ("an edit (version/manifest, append)", |at| is_manifest(at) && !at.first),
        ("the manifest written on open (version/manifest, create)", |at| {
            is_manifest(at) && at.first && at.activity == Activity::Open
        }),
        ("a rewritten manifest", |at| {
            is_manifest(at) && at.first && in_db(at) && at.activity != Activity::Open
        }),
        ("the name of a manifest, before it becomes current", |at| {
            at.dir && in_db(at) && at.synced_before.contains("/MANIFEST-")
        }),
        ("CURRENT (version/manifest, set_current)", |at| {
            in_db(at) && at.path.ends_with("/CURRENT.new")
        }),
        ("the new name of CURRENT", |at| {
            at.dir && in_db(at) && at.synced_before.ends_with("/CURRENT.new")
        }),
    ]);
}

/// Slow tests: skipped by `cargo test`, run by `cargo xtask ci`.
mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn syncs_of_logs_are_needed() {
        assert_skipping_is_detected(&[
            ("the header of a new WAL segment (log/writer, create)", |at| {
                is_log(at) && at.first && at.activity != Activity::Open
            }),
            ("the header of the WAL segment created on open", |at| {
                is_log(at) && right_after_writing(at) && at.activity == Activity::Open
            }),
            ("the name of a new WAL segment", |at| {
                at.dir && at.synced_before.ends_with(".log") && at.activity != Activity::Open
            }),
            ("a group that requests it (db/commit, commit_group)", |at| {
                is_log(at) && !at.first && at.activity == Activity::Write && right_after_writing(at)
            }),
            ("an earlier unsynced WAL segment (log/older, sync)", |at| {
                is_log(at)
                    && !at.first
                    && at.activity == Activity::Write
                    && right_after_writing_another(at)
            }),
            ("the WAL segment after an earlier one", |at| {
                is_log(at) && !at.first && after_another(at)
            }),
            ("the WAL on request (db/commit, sync_log)", |at| {
                is_log(at) && at.activity == Activity::Sync
            }),
            ("the WAL after the sync interval", |at| {
                is_log(at) && !at.first && at.activity == Activity::Work && !right_after_writing(at)
            }),
            ("the WAL on close (log/writer, seal)", |at| {
                is_log(at) && at.activity == Activity::Close
            }),
        ]);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn syncs_of_directories_and_copies_are_needed() {
        assert_skipping_is_detected(&[
            ("the name of the directory (db/open, lock_dir)", |at| {
                at.dir && at.path.is_empty() && at.activity == Activity::Open
            }),
            ("the name of a checkpoint's directory (db/checkpoint)", |at| {
                at.dir && at.path.is_empty() && at.activity == Activity::Checkpoint
            }),
            ("the names of a checkpoint's tables", |at| {
                at.dir && at.path.starts_with("copy") && at.synced_before.contains("/MANIFEST-")
            }),
            ("a checkpoint's manifest", |at| is_manifest(at) && at.path.starts_with("copy")),
            ("a checkpoint's CURRENT", |at| {
                at.path.starts_with("copy") && at.path.ends_with("/CURRENT.new")
            }),
            ("the name of a checkpoint's CURRENT", |at| {
                at.dir && at.path.starts_with("copy") && at.synced_before.ends_with("/CURRENT.new")
            }),
        ]);
    }
}
