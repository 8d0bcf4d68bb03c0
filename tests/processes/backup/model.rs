//! Random histories of writes, deletes, expiry, garbage collection, schema changes, backups and
//! prunes. Every backup that remains must restore to exactly what a model says. To run other seeds:
//!
//! ```text
//! BACKUP_SEEDS=100..120 cargo test -p kvorum-tests -F slow backup::model -- --ignored --nocapture
//! ```

pub(crate) mod random;
mod state;
mod store;

use std::ops::Range;

use self::random::Random;
use self::state::{KEYSPACES, State};
use self::store::Store;
use super::harness::{Place, id_of};
use crate::replication::gc::wait_until_absent;

const SEEDS: Range<u64> = 0..2;
/// A partition's increments are merged once it has more than eight runs.
const CALM_ROUNDS: usize = 11;
const WILD_ROUNDS: usize = 7;

/// A cluster that is backed up, one that is restored into, and what each backup must hold.
struct History {
    random: Random,
    source: Store,
    target: Store,
    place: Place,
    /// The flags that select the encryption key, if any.
    key_flags: Vec<String>,
    /// The ids and states of the backups that have not been pruned, oldest first.
    backups: Vec<(String, State)>,
}

impl History {
    fn new(seed: u64) -> Self {
        let random = Random::new(seed);
        let [from, to] =
            [["2", "1"], ["1", "16"], ["2", "2"], ["4", "8"], ["1", "4"]][seed as usize % 5];
        let source = Store::start(&["--partitions", from, "--gc-grace", "10s"]);
        let target = Store::start(&["--partitions", to, "--engine", "memory"]);
        let mut key_flags = Vec::new();
        if seed % 2 == 1 {
            let file = source.cluster.path("backup.key");
            std::fs::write(&file, format!("{seed:064x}")).unwrap();
            key_flags = vec!["--key-file".to_owned(), file.to_str().unwrap().to_owned()];
        }
        Self { random, source, target, place: Place::directory(), key_flags, backups: Vec::new() }
    }

    fn run(&mut self) {
        // Few changes to many keys, so that the runs pile up and no base is rewritten.
        self.source.create_missing_keyspaces();
        self.source.change_keys(&mut self.random, 200);
        for _ in 0..CALM_ROUNDS {
            self.back_up(&[]);
            self.source.change_keys(&mut self.random, 6);
        }

        // Keys that are in one backup, and have left no trace by the next.
        self.source.write_doomed_keys();
        self.back_up(&[]);
        let doomed = self.source.end_doomed_keys();
        self.check_all();
        for (keyspace, key) in doomed {
            wait_until_absent(&self.source.cluster, keyspace, key);
        }
        assert!(self.source.cluster.nodes[0].metric("kvorum_gc_purged_entries_total") > 0.0);
        self.back_up(&[]);
        self.check(self.backups.len() - 1);

        for _ in 0..WILD_ROUNDS {
            self.source.change_keyspaces(&mut self.random);
            let changes = self.random.pick(&[0, 1, 10, 80]);
            self.source.change_keys(&mut self.random, changes);
            let is_full = self.random.one_in(8);
            self.back_up(if is_full { &["--full"] } else { &[] });
            if self.random.one_in(2) {
                self.prune();
            }
        }
        self.prune();
        assert_eq!(self.place.verify(&self.flags(&[]))["ok"], true);
        self.check_all();
        self.rewind_source();
    }

    fn flags<'a>(&'a self, flags: &[&'a str]) -> Vec<&'a str> {
        self.key_flags.iter().map(String::as_str).chain(flags.iter().copied()).collect()
    }

    fn back_up(&mut self, flags: &[&str]) {
        let created = self.place.create(&self.source.cluster, &self.flags(flags));
        if flags.is_empty() {
            let newest = self.backups.last().map(|(id, _)| id.as_str());
            assert_eq!(created["parent"].as_str(), newest, "{created}");
        }
        self.backups.push((id_of(&created), self.source.state.clone()));
    }

    /// Removes the oldest backups, or any one but the newest.
    fn prune(&mut self) {
        if self.random.one_in(2) {
            let keep = 3 + self.random.below(6);
            self.place.prune(&self.flags(&["--keep", &keep.to_string()]));
            self.backups.drain(..self.backups.len().saturating_sub(keep));
        } else if self.backups.len() > 1 {
            let (id, _) = self.backups.remove(self.random.below(self.backups.len() - 1));
            self.place.prune(&self.flags(&["--backup", &id]));
        }
        let listing = self.place.json(None, "backup list", &self.flags(&[]));
        let listed: Vec<_> = listing["backups"].as_array().unwrap().iter().map(id_of).collect();
        assert_eq!(listed, Vec::from_iter(self.backups.iter().map(|(id, _)| id.clone())));
    }

    fn check_all(&mut self) {
        (0..self.backups.len()).for_each(|index| self.check(index));
    }

    /// Restores a backup over whatever the target holds, and then into empty keyspaces.
    fn check(&mut self, index: usize) {
        let (id, state) = self.backups[index].clone();
        self.target.create_missing_keyspaces();
        self.target.change_keys(&mut self.random, 8);

        let (keyspace, prefix) = (self.random.pick(&KEYSPACES).name, self.random.prefix());
        if self.random.one_in(3) && state.has(keyspace) {
            let flags = ["--backup", &id, "-k", keyspace, "--prefix", prefix, "--replace", "--yes"];
            self.place.restore(&self.target.cluster, &self.flags(&flags));
            self.target.state.replace_prefix(keyspace, prefix.as_bytes(), &state);
            self.target.assert_state(&format!("after replacing `{prefix}` from {id}"));
        }

        let flags = ["--backup", &id, "--replace", "--yes"];
        self.place.restore(&self.target.cluster, &self.flags(&flags));
        self.target.state.replace(&state);
        self.target.assert_state(&format!("after replacing from {id}"));

        self.target.clear();
        self.place.restore(&self.target.cluster, &self.flags(&["--backup", &id]));
        self.target.state = state;
        self.target.assert_state(&format!("after restoring {id}"));
    }

    /// Rewinds the source to its oldest backup. The next backup must see that as a change.
    fn rewind_source(&mut self) {
        let (id, state) = self.backups[0].clone();
        let flags = ["--backup", &id, "--replace", "--yes"];
        self.place.restore(&self.source.cluster, &self.flags(&flags));
        self.source.state.replace(&state);
        self.source.assert_state(&format!("after rewinding to {id}"));
        self.back_up(&[]);
        self.check(self.backups.len() - 1);
    }
}

fn seeds() -> Range<u64> {
    std::env::var("BACKUP_SEEDS").map_or(SEEDS, |range| {
        let (first, end) = range.split_once("..").expect("the seeds should be FIRST..END");
        first.parse().unwrap()..end.parse().unwrap()
    })
}

#[cfg(feature = "slow")]
mod acceptance {
    use std::thread;

    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn every_remaining_backup_restores_to_what_the_model_says() {
        // Two at a time, because each spends much of its time waiting for garbage collection.
        for pair in Vec::from_iter(seeds()).chunks(2) {
            let start = |&seed: &u64| {
                let replay = format!("BACKUP_SEEDS={seed}..{}", seed + 1);
                println!("{replay}");
                let builder = thread::Builder::new().name(replay.clone());
                (replay, builder.spawn(move || History::new(seed).run()).unwrap())
            };
            let running: Vec<_> = pair.iter().map(start).collect();
            let failed: Vec<_> = running
                .into_iter()
                .filter_map(|(replay, thread)| thread.join().is_err().then_some(replay))
                .collect();
            assert!(failed.is_empty(), "to replay the failures, set {failed:?}");
        }
    }
}
