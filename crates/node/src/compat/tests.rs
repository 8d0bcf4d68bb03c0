//! Tests of the old encoding of commands and outcomes.

use kvorum_register::{Ballot, Term};
use kvorum_vclock::Timestamp;

use super::command::{decode, decode_outcome, encode, encode_outcome};
use super::{Request, Response, is_update};
use crate::strong::anchor::Anchor;
use crate::strong::command::{Command, dot_of};
use crate::strong::tests::{add, conditions, set};
use crate::strong::update::{Status, Unapplied};
use crate::strong::{Expiry, KeyCommand, Outcome, Update, Updated};
use crate::{
    Attempt, ClientOperation, ClientRequest, ClientResponse, FailureKind, KeyspaceId, Record,
};

fn commands() -> Vec<Command> {
    let proposal = Ballot::new(Term::new(300, 2, 1), u64::MAX);
    let resolve = Command::Resolve { storage_id: KeyspaceId(9), proposal };
    let mut updates = vec![add(i64::MIN), Update::Increment { amount: 1, expiry: Expiry::At(5) }];
    for condition in conditions() {
        let expiries = [Expiry::Ttl(None), Expiry::Ttl(Some(0)), Expiry::At(5)];
        updates.extend(expiries.map(|expiry| set(condition.clone(), expiry)));
        let value = "new".into();
        let expiry = Expiry::At(5);
        updates.push(Update::SetTyped { condition: condition.clone(), value, tag: 4, expiry });
        updates.push(Update::Delete { condition });
    }
    let call = |needs_space| Update::Call { call: "call".into(), needs_space };
    updates.extend([call(true), call(false)]);
    let anchor =
        Anchor { storage_id: KeyspaceId(9), version: Timestamp::from_bits(7), is_legacy: true };
    let others =
        [Command::Read, Command::ReadAtLeader, resolve, Command::Anchored(call(true), anchor)];
    let anchor = Anchor { is_legacy: false, ..anchor };
    let both =
        |update: Update| [Command::Anchored(update.clone(), anchor), Command::Update(update)];
    updates.into_iter().flat_map(both).chain(others).collect()
}

#[test]
fn a_command_survives_as_an_operation() {
    let attempt = Some(Attempt { id: 4, retried_after_ms: Some(5), first_asked: None });
    for command in commands() {
        let typed = ClientOperation::Command(KeyCommand {
            hops: 2,
            ..KeyCommand::new("k".into(), command, attempt)
        });
        let request = ClientRequest::new(KeyspaceId(9), Default::default(), typed.clone());
        let request = Request::from_typed(request);
        assert!(is_update(&request.operation));
        let mut operation = request.into_typed().operation;
        assert_eq!((operation.key(), operation.attempt()), (Some(&"k".into()), attempt));
        decode(&mut operation);
        assert_eq!(operation, typed);
    }
}

#[test]
fn a_malformed_command_is_refused() {
    let contexts: [&[u8]; 8] = [
        &[1, 0, 0],
        &[0xf5, 0],
        &[0xf5, 0, 99],
        &[0xf5, 0, 2, 0, 0, 0, 9, 1],
        &[0xf5, 0, 3],
        &[0xf5, 0, 3, 99],
        &[0xf5, 0, 4, 3, 1],
        &[0xf5, 0, 5, 1],
    ];
    for malformed in contexts {
        let mut operation = encode(&KeyCommand::new("k".into(), Command::Update(add(1)), None));
        let ClientOperation::Put { context, .. } = &mut operation else { panic!("{operation:?}") };
        *context = malformed.into();
        decode(&mut operation);
        let request = ClientRequest::new(KeyspaceId(9), Default::default(), operation);
        assert_eq!(KeyCommand::of(request), None, "{malformed:?}");
    }
}

#[test]
fn an_outcome_survives_as_a_response() {
    let version = Timestamp::from_bits(7);
    let applied = Outcome::unchanged(Status::Applied, None);
    let applied = Outcome { version, expires_at_ms: Some(9), output: "1".into(), ..applied };
    assert_eq!(decode_outcome(encode_outcome(applied.clone())).into_outcome(), Ok(applied.clone()));
    let updated = Updated::from_response(Response::from_typed(encode_outcome(applied))).unwrap();
    assert_eq!((updated.is_applied, updated.version, updated.output), (true, 7, "1".into()));

    let found = Record::lww(dot_of(version), Some(b"v"), Some(9));
    for (found, expected) in
        [(Some(found), (7, Some(9), Some("v".into()))), (None, (0, None, None))]
    {
        let response =
            encode_outcome(Outcome::unchanged(Status::Unapplied(Unapplied::ConditionUnmet), found));
        let updated = Updated::from_response(Response::from_typed(response)).unwrap();
        assert!(!updated.is_applied);
        assert_eq!((updated.version, updated.expires_at_ms, updated.current), expected);
    }
}

#[test]
fn a_malformed_outcome_is_indeterminate() {
    let outcome = || Outcome::unchanged(Status::Applied, None);
    let mut unknown_status = encode_outcome(outcome());
    if let ClientResponse::Value { context, .. } = &mut unknown_status {
        *context = vec![99; 17].into();
    }
    for response in [outcome().into_value(), outcome().into_written(), unknown_status] {
        let response = Response::from_typed(response);
        assert_eq!(Updated::from_response(response).unwrap_err().kind, FailureKind::Indeterminate);
    }
}
