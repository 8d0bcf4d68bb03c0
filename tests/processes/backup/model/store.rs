//! A real node and its model. Every change is made to both.

use std::collections::BTreeSet;

use bytes::Bytes;
use kvorum_client::{Client, NewKeyspace, PutOptions};
use kvorum_redis::collections::Collection;

use super::random::Random;
use super::state::{Expiry, Item, KEYSPACES, Keys, Keyspace, REDIS_KEYSPACE, State, alive_at};
use crate::backup::harness::{assert_same, client_of, content};
use crate::harness::{Cluster, REDIS, WAIT_TIMEOUT, block_on, now_ms};

/// The start of the year 2100. Expiry times from here on are never reached.
const FAR_MS: u64 = 4_102_444_800_000;
const DELETED: &str = "doomed-deleted";
const EXPIRED: &str = "doomed-expired";

pub(super) struct Store {
    pub(super) cluster: Cluster,
    pub(super) state: State,
    redis: ::redis::Connection,
}

impl Store {
    pub(super) fn start(flags: &[&str]) -> Self {
        let cluster = Cluster::start(1, &[&REDIS, flags].concat());
        let client = ::redis::Client::open(format!("redis://{}", cluster.nodes[0].redis)).unwrap();
        let redis = client.get_connection_with_timeout(WAIT_TIMEOUT).unwrap();
        redis.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        Self { cluster, state: State::new(), redis }
    }

    pub(super) fn create_missing_keyspaces(&mut self) {
        KEYSPACES.into_iter().for_each(|keyspace| self.create_if_missing(keyspace));
    }

    /// Drops, creates or truncates some keyspaces. One may be dropped and created again.
    pub(super) fn change_keyspaces(&mut self, random: &mut Random) {
        for keyspace in KEYSPACES {
            match random.below(8) {
                0 => self.remove(keyspace.name),
                1 if self.state.has(keyspace.name) => self.truncate(keyspace.name),
                2 => {
                    self.remove(keyspace.name);
                    self.create_if_missing(keyspace);
                }
                _ => self.create_if_missing(keyspace),
            }
        }
    }

    /// Returns to the state of a new cluster.
    pub(super) fn clear(&mut self) {
        KEYSPACES.iter().for_each(|keyspace| self.remove(keyspace.name));
    }

    /// Makes this many random changes in each keyspace that exists.
    pub(super) fn change_keys(&mut self, random: &mut Random, changes: usize) {
        for keyspace in KEYSPACES {
            if self.state.has(keyspace.name) {
                block_on(async {
                    let client = client_of(&self.cluster, keyspace.name);
                    for _ in 0..changes {
                        self.change_key(&client, keyspace, random).await;
                    }
                });
            }
        }
    }

    /// Writes the keys that [`Self::end_doomed_keys`] removes. Random changes never touch them.
    pub(super) fn write_doomed_keys(&mut self) {
        block_on(async {
            for keyspace in KEYSPACES {
                let client = client_of(&self.cluster, keyspace.name);
                for key in [DELETED, EXPIRED] {
                    self.overwrite(&client, key.into(), b"doomed".into(), None).await;
                }
            }
        });
    }

    /// Deletes one key in each keyspace, and lets another expire. Returns keyspaces and keys.
    pub(super) fn end_doomed_keys(&mut self) -> Vec<(&'static str, &'static str)> {
        block_on(async {
            for keyspace in KEYSPACES {
                let client = client_of(&self.cluster, keyspace.name);
                self.delete(&client, DELETED.into()).await;
                self.overwrite(&client, EXPIRED.into(), b"brief".into(), Some(now_ms() + 200))
                    .await;
            }
        });
        KEYSPACES.iter().flat_map(|it| [(it.name, DELETED), (it.name, EXPIRED)]).collect()
    }

    /// Asserts that the node has the keyspaces and the keys of the model.
    pub(super) fn assert_state(&self, when: &str) {
        let listed =
            block_on(async { client_of(&self.cluster, "default").admin().keyspaces().await });
        let listed = listed.unwrap().keyspaces.into_iter();
        let listed = Vec::from_iter(listed);
        let existing = || KEYSPACES.iter().filter(|keyspace| self.state.has(keyspace.name));
        assert_eq!(
            BTreeSet::from_iter(listed.iter().map(|it| (&*it.name, &*it.mode, it.ttl))),
            BTreeSet::from_iter(existing().map(|it| (it.name, it.mode, it.ttl))),
            "the keyspaces {when}"
        );
        for Keyspace { name, .. } in existing() {
            let found = content(&self.cluster, name);
            // A value that is alive after the scan was alive during the restore and the scan. The
            // node's hybrid clock may run a little ahead.
            let now_ms = now_ms() + 100;
            let expected = alive_at(self.state.content(name), now_ms);
            assert_same(&alive_at(found, now_ms), &expected, format!("{name} {when}"));
        }
    }

    fn create_if_missing(&mut self, Keyspace { name, mode, ttl }: Keyspace) {
        if !self.state.has(name) {
            let new = NewKeyspace::new(name).mode(mode).ttl(ttl);
            block_on(async {
                client_of(&self.cluster, "default").admin().create_keyspace(&new).await
            })
            .unwrap();
            self.state.0.insert(name, Keys::new());
        }
    }

    /// Drops a keyspace if it exists. `default` cannot be dropped, and is truncated.
    fn remove(&mut self, name: &str) {
        if name == "default" {
            self.truncate(name);
        } else if self.state.0.remove(name).is_some() {
            block_on(async { client_of(&self.cluster, "default").drop_keyspace(name).await })
                .unwrap();
        }
    }

    fn truncate(&mut self, name: &str) {
        block_on(async { client_of(&self.cluster, "default").truncate_keyspaces([name]).await })
            .unwrap();
        self.state.keys(name).clear();
    }

    async fn change_key(&mut self, client: &Client, keyspace: Keyspace, random: &mut Random) {
        let (key, value, expiry) = (random.key(), random.value(), expiry(random));
        match (random.below(10), keyspace.mode) {
            (0 | 1, _) => self.delete(client, key).await,
            (2..=6, "causal") => self.add_sibling(client, key, value, expiry).await,
            (2..=6, "strong") => self.add_element(key, random, expiry),
            _ => self.overwrite(client, key, value, expiry).await,
        }
    }

    async fn delete(&mut self, client: &Client, key: Vec<u8>) {
        client.delete(key.clone()).await.unwrap();
        self.state.keys(client.keyspace_name()).remove(&key);
    }

    async fn overwrite(&mut self, client: &Client, key: Vec<u8>, value: Vec<u8>, expiry: Expiry) {
        let mut options = expiring(expiry);
        if KEYSPACES.iter().any(|it| it.name == client.keyspace_name() && it.mode == "causal") {
            options = options.context(client.get(key.clone()).await.unwrap().context);
        }
        client.put_with(key.clone(), value.clone(), &options).await.unwrap();
        self.state.keys(client.keyspace_name()).insert(key, Item::Strings(vec![(value, expiry)]));
    }

    async fn add_sibling(&mut self, client: &Client, key: Vec<u8>, value: Vec<u8>, expiry: Expiry) {
        client.put_with(key.clone(), value.clone(), &expiring(expiry)).await.unwrap();
        let keys = self.state.keys(client.keyspace_name());
        match keys.entry(key).or_insert(Item::Strings(Vec::new())) {
            Item::Strings(siblings) => siblings.push((value, expiry)),
            Item::Collection(..) => unreachable!("only strong keyspaces have collections"),
        }
    }

    /// Adds an element to a collection through the Redis port. Anything else under the key is
    /// replaced, and so is a collection that might expire meanwhile.
    fn add_element(&mut self, key: Vec<u8>, random: &mut Random, expiry: Expiry) {
        let empty = match random.below(4) {
            0 => Collection::Hash(Vec::new()),
            1 => Collection::List(Vec::new()),
            2 => Collection::Set(Vec::new()),
            _ => Collection::SortedSet(Vec::new()),
        };
        let mut commands = ::redis::pipe();
        let keys = self.state.keys(REDIS_KEYSPACE);
        let mut collection = match keys.remove(&key) {
            Some(Item::Collection(collection, None | Some(FAR_MS..))) => collection,
            _ => {
                commands.cmd("DEL").arg(&key);
                empty
            }
        };
        let name = Bytes::from(format!("e{}", random.number()));
        let number = random.below(1000) as f64 / 8.0;
        match &mut collection {
            Collection::Hash(fields) => {
                commands.cmd("HSET").arg(&key).arg(&*name).arg(number.to_string());
                fields.push((name, number.to_string().into()));
            }
            Collection::List(elements) => {
                commands.cmd("RPUSH").arg(&key).arg(&*name);
                elements.push(name);
            }
            Collection::Set(members) => {
                commands.cmd("SADD").arg(&key).arg(&*name);
                members.push(name);
            }
            Collection::SortedSet(members) => {
                commands.cmd("ZADD").arg(&key).arg(number).arg(&*name);
                members.push((name, number));
            }
            other => unreachable!("{other:?} is never written"),
        }
        match expiry {
            Some(at_ms) => commands.cmd("PEXPIREAT").arg(&key).arg(at_ms),
            None => commands.cmd("PERSIST").arg(&key),
        };
        commands.exec(&mut self.redis).unwrap();
        keys.insert(key, Item::Collection(collection, expiry));
    }
}

/// Never, in the far future, or at some point of this history.
fn expiry(random: &mut Random) -> Expiry {
    match random.below(8) {
        0 => Some(now_ms() + random.pick(&[100, 1000, 5000, 20_000])),
        1 | 2 => Some(FAR_MS + random.below(3) as u64),
        _ => None,
    }
}

fn expiring(expiry: Expiry) -> PutOptions {
    expiry.map_or(PutOptions::new().forever(), |at_ms| PutOptions::new().expires_at_ms(at_ms))
}
