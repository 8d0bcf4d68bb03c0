//! Strong keyspaces: retries and failover of updates, the update loop, and locks.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use kvorum_client::{
    Bytes, Change, Client, Config, Error, Expected, LockLost, LockOptions, Route, UpdateOptions,
};
use kvorum_wire::v1;
use kvorum_wire::v1::compare_and_set_request::{self as cas, Condition};
use kvorum_wire::v1::error::Kind;
use kvorum_wire::v1::request::Operation;
use kvorum_wire::v1::response::Result as Answer;

use crate::fake::{Fake, Reply, error};

/// One key, and the number of further writes that take effect but fail as indeterminate.
#[derive(Default)]
struct Register {
    value: Option<Bytes>,
    version: u64,
    expires_at: Option<u64>,
    unconfirmed: u32,
    /// Updates whose retries stay indeterminate too.
    unknown: Vec<u64>,
}

impl Register {
    fn set(&mut self, value: Option<Bytes>) {
        (self.value, self.version) = (value, self.version + 1);
    }

    fn serve(&mut self, operation: &Operation) -> Reply {
        let version = if self.value.is_some() { self.version } else { 0 };
        let Operation::CompareAndSet(request) = operation else {
            let expires_at = self.expires_at;
            let found = |value| v1::Version {
                value,
                actor: 0,
                timestamp: version,
                expires_at,
                value_type: 0,
            };
            let versions = self.value.clone().map(found).into_iter().collect();
            return Reply::Answer(Answer::Get(v1::GetResponse { versions, ..Default::default() }));
        };
        let id = request.attempt.unwrap().id;
        if self.unknown.contains(&id) {
            // An unknown kind ends the call as indeterminate.
            return error(Kind::Unspecified);
        }
        let holds = match request.condition.as_ref().unwrap() {
            Condition::IfAbsent(_) => self.value.is_none(),
            Condition::IfValue(value) => self.value.as_ref() == Some(value),
            Condition::IfVersion(expected) => version == *expected,
            Condition::Always(_) => true,
        };
        let mut response = v1::CompareAndSetResponse { version, ..Default::default() };
        if holds {
            self.set(match &request.change {
                Some(cas::Change::Set(value)) => Some(value.clone()),
                _ => None,
            });
            self.expires_at = request.expires_at;
            if self.unconfirmed > 0 {
                self.unconfirmed -= 1;
                self.unknown.push(id);
                return error(Kind::Indeterminate);
            }
            (response.applied, response.version) = (Some(true), self.version);
        } else {
            response.current.clone_from(&self.value);
        }
        Reply::Answer(Answer::CompareAndSet(response))
    }
}

fn client(nodes: &[&Fake]) -> Client {
    let config = Config::new(nodes.iter().map(|node| &node.address)).route(Route::InOrder);
    Client::lazy(config.timeout(Duration::from_secs(600))).unwrap()
}

async fn register() -> (Arc<Mutex<Register>>, Fake, Client) {
    let register = Arc::new(Mutex::new(Register::default()));
    let served = Arc::clone(&register);
    let node = Fake::start(move |operation| served.lock().unwrap().serve(operation)).await;
    let client = client(&[&node]);
    (register, node, client)
}

fn last_increment(node: &Fake) -> v1::Attempt {
    match node.log().operations().last() {
        Some(Operation::Increment(increment)) => increment.attempt.unwrap(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn an_update_leaves_a_paused_node_and_keeps_its_id() {
    let (first, second) = (Fake::healthy().await, Fake::healthy().await);
    let client = client(&[&first, &second]);
    while first.log().count() == 0 {
        client.increment("n", 1).await.unwrap();
    }
    first.pause();
    let before = first.log().count();
    while first.log().count() == before {
        // Far less than the half of the timeout that an attempt may otherwise take.
        let call = tokio::time::timeout(Duration::from_secs(60), client.increment("n", 1));
        call.await.unwrap().unwrap();
    }
    let (sent, retried) = (last_increment(&first), last_increment(&second));
    assert_eq!(sent.id, retried.id);
    assert!(sent.retried_after_ms.is_none() && retried.retried_after_ms.is_some());
}

#[tokio::test]
async fn a_waiting_update_keeps_probing_a_node_that_responds() {
    let (slow, other) =
        (Fake::start(|_| Reply::Silence).await, Fake::start(|_| Reply::Silence).await);
    let client = client(&[&slow, &other]);
    tokio::select! {
        result = client.increment("n", 1) => panic!("{result:?}"),
        () = slow.until("repeated probes", |log| log.probes >= 8) => (),
    }
}

#[tokio::test]
async fn update_starts_again_after_a_conflict_up_to_its_bound() {
    let (register, _node, client) = register().await;
    let mut seen = Vec::new();
    let append = |current: Option<&Bytes>| {
        seen.push(current.cloned());
        if seen.len() == 1 {
            let mut register = register.lock().unwrap();
            register.set(Some("a".into()));
            register.expires_at = Some(77);
        }
        Change::Set([current.map_or(&b""[..], |it| it), b"b"].concat().into())
    };
    let updated = client.update("k", append).await.unwrap();
    assert_eq!(seen, [None, Some("a".into())]);
    assert_eq!((updated.is_changed, updated.value, updated.version), (true, Some("ab".into()), 2));
    assert_eq!(register.lock().unwrap().expires_at, Some(77));

    let kept = client.update("k", |_| Change::Keep).await.unwrap();
    assert_eq!((kept.is_changed, kept.version), (false, 2));

    let always_late = |_: Option<&Bytes>| {
        register.lock().unwrap().set(Some("other".into()));
        Change::Delete
    };
    let result = client.update_with("k", always_late, &UpdateOptions::new().max_conflicts(2)).await;
    assert!(matches!(result, Err(Error::Contended { conflicts: 3, .. })), "{result:?}");
}

#[tokio::test]
async fn a_lock_is_taken_over_from_an_indeterminate_attempt() {
    let (register, _node, client) = register().await;
    register.lock().unwrap().unconfirmed = 2;
    let once = LockOptions::new().wait(Duration::ZERO);
    let mut lock = client.lock("l", &once).await.unwrap().unwrap();
    assert_eq!(lock.token(), 3);
    assert!(client.lock("l", &once).await.unwrap().is_none());

    register.lock().unwrap().unconfirmed = 1;
    let valid_until = lock.valid_until();
    assert!(lock.renew().await.is_err() && lock.valid_until() == valid_until);
    assert!(lock.renew().await.unwrap() && lock.valid_until() > valid_until);
    assert_eq!(lock.token(), 3);
    assert!(lock.release().await.unwrap());
    assert!(client.compare_and_delete("l", Expected::Absent).await.unwrap().is_applied);
}

#[tokio::test]
async fn a_lost_lock_is_neither_renewed_nor_released() {
    let (register, node, client) = register().await;
    let mut lost = client.lock("l", &LockOptions::new()).await.unwrap().unwrap();
    register.lock().unwrap().set(None);
    let short = LockOptions::new().ttl(Duration::from_millis(500)).wait(Duration::ZERO);
    let mut held = client.lock("l", &short).await.unwrap().unwrap();
    assert!(held.token() > lost.token());
    assert!(!lost.renew().await.unwrap() && !lost.release().await.unwrap());
    assert!(register.lock().unwrap().value.is_some());

    node.pause();
    assert!(matches!(held.keep_alive().await, LockLost::NotRenewed(_)));
}

#[tokio::test]
async fn a_lock_is_renewed_until_it_is_dropped_unless_that_is_turned_off() {
    let (register, node, client) = register().await;
    let options = LockOptions::new().ttl(Duration::from_millis(100)).wait(Duration::ZERO);
    // The lock has a clone of the client, and so has the task that renews it.
    let lock = client.lock("l", &options).await.unwrap().unwrap();
    let acquired = lock.valid_until();
    while lock.valid_until() < acquired + 2 * lock.ttl() {
        let count = node.log().count();
        node.until("the lock is renewed", |log| log.count() > count).await;
    }
    drop((lock, client));
    node.until("nothing uses the client any more", |log| log.ended == log.sessions).await;

    register.lock().unwrap().set(None);
    let client = self::client(&[&node]);
    let lock = client.lock("l", &options.auto_renew(false)).await.unwrap().unwrap();
    tokio::time::sleep_until(lock.valid_until()).await;
    assert!(!lock.is_held());
}

#[tokio::test]
async fn a_holder_learns_from_a_renewal_that_its_lock_is_gone() {
    for is_automatic in [true, false] {
        let (register, _node, client) = register().await;
        let options = LockOptions::new().ttl(Duration::from_secs(3600)).auto_renew(is_automatic);
        let mut lock = client.lock("l", &options).await.unwrap().unwrap();
        assert!(lock.is_held());
        register.lock().unwrap().set(None);
        // The fake has paused the clock. Skip to the first renewal.
        tokio::time::advance(lock.ttl() / 3).await;
        assert!(matches!(lock.keep_alive().await, LockLost::Taken));
        assert!(!lock.is_held() && !lock.release().await.unwrap());
    }
}

#[tokio::test]
async fn updates_avoid_a_node_that_rejects_them() {
    let (starting, second) = (Fake::start(|_| error(Kind::Rejected)).await, Fake::healthy().await);
    let client = client(&[&starting, &second]);
    for _ in 0..200 {
        client.increment("n", 1).await.unwrap();
    }
    assert!(starting.log().count() < 100, "{} rejections", starting.log().count());
}

#[tokio::test]
async fn an_update_that_the_leader_cannot_resolve_ends_before_its_timeout() {
    let node = Fake::start(|_| error(Kind::Indeterminate)).await;
    let error = client(&[&node]).increment("n", 1).await.unwrap_err();
    assert!(matches!(error, Error::Indeterminate { .. }), "{error}");
    assert_eq!(node.log().count(), 4);
}
