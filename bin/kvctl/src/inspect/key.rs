//! `kvctl ring`, `trace` and `why`.

use std::ffi::OsString;

use kvorum_cli::{Exit, Failure};
use kvorum_client::json;
use kvorum_inspect::internal::key::{ring, trace, why};

use crate::output::{print, print_json, quoted, unix_ms};
use crate::target::{Target, key_action};
use crate::{KVCTL, args};

pub(crate) async fn ring(target: &Target, key: Option<OsString>) -> Result<(), Failure> {
    match key.map(args::bytes) {
        Some(key) => one_key(target, &key).await,
        None => balance(target).await,
    }
}

async fn one_key(target: &Target, key: &[u8]) -> Result<(), Failure> {
    let ring = target.client.ring(Some(key)).await;
    let ring = ring.map_err(|error| Failure::of(&key_action("locate", key), &error))?;
    let Some(place) = ring.place else {
        let message = format!(
            "cannot locate {}: the cluster has no layout yet; see kvctl status",
            quoted(key)
        );
        return Err(Failure::new(Exit::Unavailable, message));
    };
    if target.wants_json() {
        return print_json(&place);
    }
    if target.keyspace == "default" {
        // The replicas depend on the keyspace's placement.
        KVCTL.complain("note: this is the key in keyspace `default`; -k selects another");
    }
    print(ring::place_text(&place))
}

async fn balance(target: &Target) -> Result<(), Failure> {
    let ring = target.client.ring(None).await;
    let ring = ring.map_err(|error| Failure::of("get the layout", &error))?;
    if target.wants_json() { print_json(&ring) } else { print(ring::balance_text(&ring)) }
}

pub(crate) async fn trace(
    target: &Target,
    key: OsString,
    value: Option<OsString>,
) -> Result<(), Failure> {
    let (key, value) = (args::bytes(key), value.map(args::bytes));
    let result = target.client.trace(key.clone(), value).await;
    let trace = result.map_err(|error| Failure::of(&key_action("trace", &key), &error))?;
    if target.wants_json() {
        print_json(&json::trace(&key, &trace))?;
    } else {
        print(trace::text(&trace))?;
        if let Some(node) = trace::forwarded_to(&trace) {
            KVCTL.complain(&format!(
                "note: {node} coordinated the request; to see its steps, pass its address with -e \
                 (see `kvctl status`)"
            ));
        }
    }
    let Some(error) = trace.error else { return Ok(()) };
    Err(Failure::of(&key_action("trace", &key), &error))
}

pub(crate) async fn why(target: &Target, key: OsString) -> Result<(), Failure> {
    let key = args::bytes(key);
    let why = target.client.admin().why(key.clone()).await;
    let why = why.map_err(|error| Failure::of(&key_action("explain", &key), &error))?;
    if target.wants_json() {
        return print_json(&json::why(&key, &why));
    }
    for note in why::missing(&why) {
        KVCTL.complain(&note);
    }
    if why.replicas.iter().all(|replica| !replica.found && replica.error.is_none()) {
        target.note_nothing_found();
    }
    print(why::screen(&why, unix_ms()))
}
