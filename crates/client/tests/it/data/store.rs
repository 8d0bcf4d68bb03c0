//! A script that makes a fake node store data. Values do not expire.

use std::collections::BTreeMap;

use kvorum_client::{Bytes, Client, Config, Retry, Route};
use kvorum_wire::v1;
use kvorum_wire::v1::compare_and_set_request::{Change, Condition};
use kvorum_wire::v1::request::Operation;
use kvorum_wire::v1::response::Result as Answer;

use crate::fake::{Fake, Reply, done};

const PARTITIONS: u32 = 8;
const PAGE_ROWS: u64 = 3;
/// The only keyspace that keeps siblings.
const CAUSAL: &str = "carts";

#[derive(Default)]
pub(super) struct Store {
    keyspaces: BTreeMap<String, BTreeMap<Bytes, Vec<v1::Version>>>,
    clock: u64,
}

pub(super) async fn node() -> Fake {
    let mut store = Store::default();
    Fake::start(move |operation| store.apply(operation)).await
}

pub(super) fn config(fake: &Fake) -> Config {
    let patient = std::time::Duration::from_secs(60);
    Config::new([&fake.address]).route(Route::Endpoints).retry(Retry::OnceAround).timeout(patient)
}

pub(super) fn client(fake: &Fake) -> Client {
    Client::lazy(config(fake)).unwrap()
}

/// Leaves the even partitions empty.
pub(super) fn partition(key: &[u8]) -> u32 {
    (key.iter().copied().map(u32::from).sum::<u32>() % PARTITIONS) | 1
}

impl Store {
    pub(super) fn apply(&mut self, operation: &Operation) -> Reply {
        self.clock += 1;
        let now = self.clock;
        let new = |value| v1::Version { value, actor: 1, timestamp: now, ..Default::default() };
        Reply::Answer(match operation {
            Operation::Range(_) | Operation::Transact(_) => {
                unreachable!("no test sends {operation:?}")
            }
            Operation::Get(get) => Answer::Get(v1::GetResponse {
                versions: self.versions(&get.keyspace, &get.key).clone(),
                context: now.to_be_bytes().to_vec().into(),
                replicas: None,
            }),
            Operation::Put(put) => {
                let seen = put.context[..].try_into().map_or(0, u64::from_be_bytes);
                let versions = self.versions(&put.keyspace, &put.key);
                versions.retain(|it| put.keyspace == CAUSAL && it.timestamp > seen);
                versions.insert(0, new(put.value.clone()));
                done(operation)
            }
            Operation::Delete(delete) => {
                self.versions(&delete.keyspace, &delete.key).clear();
                done(operation)
            }
            Operation::Increment(add) => {
                let versions = self.versions(&add.keyspace, &add.key);
                let number = |it: &v1::Version| str::from_utf8(&it.value).unwrap().parse().unwrap();
                let sum: i64 = versions.first().map_or(0, number) + add.amount();
                *versions = vec![new(sum.to_string().into())];
                Answer::Increment(v1::IncrementResponse { value: Some(sum), ..Default::default() })
            }
            Operation::CompareAndSet(cas) => {
                let versions = self.versions(&cas.keyspace, &cas.key);
                let current = versions.first();
                let applied = match cas.condition.as_ref().unwrap() {
                    Condition::IfAbsent(_) => current.is_none(),
                    Condition::IfValue(value) => current.is_some_and(|it| it.value == value),
                    Condition::IfVersion(wanted) => current.map_or(0, |it| it.timestamp) == *wanted,
                    Condition::Always(_) => true,
                };
                if applied {
                    versions.clear();
                    if let Some(Change::Set(value)) = &cas.change {
                        versions.push(new(value.clone()));
                    }
                }
                let (applied, version) = (Some(applied), now);
                Answer::CompareAndSet(v1::CompareAndSetResponse {
                    applied,
                    version,
                    ..Default::default()
                })
            }
            Operation::Scan(scan) => Answer::Scan(self.page(scan)),
        })
    }

    fn versions(&mut self, keyspace: &str, key: &Bytes) -> &mut Vec<v1::Version> {
        self.keyspaces.entry(keyspace.into()).or_default().entry(key.clone()).or_default()
    }

    fn page(&mut self, scan: &v1::ScanRequest) -> v1::ScanResponse {
        let from = scan.cursor.clone().unwrap_or_default();
        let most = if scan.limit == 0 { PAGE_ROWS } else { scan.limit.min(PAGE_ROWS) } as usize;
        let keys = self.keyspaces.entry(scan.keyspace.clone()).or_default().iter();
        let rows: Vec<_> = keys
            .filter(|(key, versions)| !versions.is_empty() && key.starts_with(&scan.prefix))
            .filter(|(key, _)| partition(key) == from.partition && Some(*key) > from.after.as_ref())
            .take(most)
            .map(|(key, versions)| v1::Row { key: key.clone(), versions: versions.clone() })
            .collect();
        let next = match rows.get(most - 1) {
            Some(last) => v1::Cursor {
                partition: from.partition,
                after: Some(last.key.clone()),
                placement: 0,
            },
            None => v1::Cursor { partition: from.partition + 1, after: None, placement: 0 },
        };
        v1::ScanResponse {
            placement: Default::default(),
            snapshot: Default::default(),
            rows,
            next: (next.partition < PARTITIONS).then_some(next),
            replicas: None,
        }
    }
}
