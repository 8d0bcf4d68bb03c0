//! Tests of the encoding of peer messages.

mod batches;
mod cursors;
mod repair_costs;
mod samples;

use kvorum_cluster::{Catalog, DEFAULT_KEYSPACE, KeyspaceChange, Mode};
use kvorum_record::{Secret, dot_of};
use kvorum_ring::Placement;
use prost::Message as _;

use super::*;
use crate::{Cause, FailureKind};

const TO: PeerShard = PeerShard { node: NodeId(1), shard: ShardIndex(3) };
const ROW: RowVersion = RowVersion(4);

fn sent(body: &Body) -> Bytes {
    PeerMessage::new(body.clone()).into_frame(TO, ROW).encode_to_vec().into()
}

fn received(body: &Body) -> Body {
    let frame = v1::Frame::decode(sent(body)).unwrap();
    // A relayed write goes to the shard that owns the key, and carries the coordinator's shard.
    let to = if let Body::Relayed { coordinator, .. } = body { *coordinator } else { TO };
    assert_eq!(shard_of(&frame).unwrap(), to.shard);
    assert_eq!(frame.row, ROW.0);
    assert_eq!(is_request(&frame), body.is_request());
    PeerMessage::from_frame(frame).unwrap().into_body()
}

#[test]
fn every_message_round_trips() {
    let create = KeyspaceChange::create("locks", Mode::Strong, Placement::Key);
    let catalog = Catalog::found(Secret([7; 32])).apply(&create).unwrap().0;
    let locks = catalog.by_name("locks").unwrap().id;
    for seed in 0..64 {
        let strong = samples::typed(seed, locks).into_iter().chain(samples::journal(seed, locks));
        for body in samples::ordinary(seed).into_iter().chain(strong) {
            assert_eq!(received(&body), body, "seed {seed}");
        }
    }
}

#[test]
fn a_forwarded_bulk_request_keeps_its_mark_and_is_not_packed() {
    let keyspace = kvorum_record::KeyspaceId(7);
    let mut packable = 0;
    for seed in 0..64 {
        let strong = samples::typed(seed, keyspace).into_iter();
        let strong = strong.chain(samples::journal(seed, keyspace));
        for mut body in samples::ordinary(seed).into_iter().chain(strong) {
            let is_packable = crate::message::batch::Kind::of(&body).is_some();
            let Body::Forward { request, .. } = &mut body else { continue };
            request.is_bulk = true;
            packable += usize::from(is_packable);
            assert_eq!(received(&body), body, "seed {seed}");
            assert_eq!(crate::message::batch::Kind::of(&body), None, "seed {seed}");
        }
    }
    assert!(packable > 0, "no sample would have been packed");
}

/// Each paragraph of `released.txt` is a frame in hexadecimal, as the codec of b6c8fef3 wrote it.
#[test]
fn ordinary_frames_keep_their_released_encoding() {
    let recorded: Vec<_> = include_str!("tests/released.txt").split("\n\n").collect();
    let bodies: Vec<_> = (0..3).flat_map(samples::ordinary).collect();
    assert_eq!(bodies.len(), recorded.len());
    for (body, frame) in bodies.iter().zip(recorded) {
        assert_eq!(format!("{:x}", sent(body)), frame.replace('\n', ""), "{body:?}");
    }
}

#[test]
fn a_scan_that_skips_gaps_round_trips() {
    let mut changed = 0;
    for mut body in samples::ordinary(0) {
        match &mut body {
            Body::Scan { skips_as_of_ms, .. } => *skips_as_of_ms = Some(1_800_000_000_000),
            Body::ScanReply { has_skipped, .. } => *has_skipped = true,
            _ => continue,
        }
        changed += 1;
        assert_eq!(received(&body), body);
    }
    assert_eq!(changed, 3);
}

#[test]
fn a_cause_is_sent_with_its_error() {
    let op = Op::UNNAMED;
    let refused = |failure| Body::Refused { op, failure };
    let failed = |failure| Body::ForwardReply { op, response: ClientResponse::Failed(failure) };
    let plain = RequestError::new(FailureKind::Rejected, "no");
    for cause in [Cause::DiskFull, Cause::WrongMode, Cause::NotAnInteger, Cause::Overflow] {
        for wrap in [&refused as &dyn Fn(RequestError) -> Body, &failed] {
            let body = wrap(plain.clone().with_cause(cause));
            assert_eq!(received(&body), body);
        }
    }
}

#[test]
fn malformed_frames_are_rejected() {
    let write = |key: &'static [u8], record: &'static [u8]| v1::Write {
        stored_key: key.into(),
        record: record.into(),
        ..v1::Write::default()
    };
    for message in [
        None,
        Some(Wire::LeftMs(1)),
        Some(Wire::Write(Box::new(write(b"short", b"")))),
        Some(Wire::Write(Box::new(write(b"long enough", b"no record")))),
        Some(Wire::ReadHints(v1::ReadHints::default())),
        Some(Wire::Forward(Box::default())),
        Some(Wire::Compare(v1::Compare { partition: 65_536, ..Default::default() })),
        Some(Wire::Fetch(Box::new(v1::Fetch { parts: vec![0], ..Default::default() }))),
        Some(Wire::Fetch(Box::new(v1::Fetch {
            held: b"short".as_slice().into(),
            ..Default::default()
        }))),
        Some(Wire::FetchReply(Box::default())),
        Some(Wire::ForwardReply(v1::ForwardReply::default())),
    ] {
        assert!(decode(v1::Frame { message, ..Default::default() }).is_err());
    }
    let far = v1::Frame {
        shard: 65_536,
        message: Some(Wire::ReadReply(v1::ReadReply::default())),
        ..Default::default()
    };
    assert!(decode(far).is_err());
}

#[test]
fn malformed_typed_frames_are_rejected() {
    use v1::command::Action;
    use v1::update::{Change, Condition};
    use v1::{leadership, strong_key, strong_reply::Reply};

    let nothing = v1::Nothing {};
    let lww = Record::lww(dot_of(Timestamp::MIN), None, None).as_bytes().clone();
    let on_partition = |partition, request| Wire::Leadership(v1::Leadership { partition, request });
    let on_key = |keyspace, request| {
        let stored_key = StoredKey::new(keyspace, PartitionId(0), b"k").as_bytes().clone();
        Wire::StrongKey(v1::StrongKey { stored_key, request })
    };
    let reply = |reply| Wire::StrongReply(v1::StrongReply { reply });
    let command =
        |hops, action| Wire::Command(Box::new(v1::Command { hops, action, ..Default::default() }));
    let update = |change, condition, anchor| {
        command(1, Some(Action::Update(v1::Update { change, condition, expiry: None, anchor })))
    };
    let wide_tag = Change::SetTyped(v1::TaggedValue { value: Bytes::new(), tag: 256 });
    for message in [
        on_partition(0, None),
        on_partition(65_536, Some(leadership::Request::Probe(nothing))),
        on_partition(0, Some(leadership::Request::Register(Bytes::new()))),
        on_partition(0, Some(leadership::Request::Campaign(Bytes::new()))),
        on_key(DEFAULT_KEYSPACE, None),
        on_key(DEFAULT_KEYSPACE, Some(strong_key::Request::Accept(lww.clone()))),
        on_key(HINTS_KEYSPACE, Some(strong_key::Request::Vote(nothing))),
        reply(None),
        reply(Some(Reply::Record(lww))),
        reply(Some(Reply::Vote(Bytes::new()))),
        Wire::Checkpoint(v1::Checkpoint::default()),
        command(1, None),
        command(256, Some(Action::Read(nothing))),
        command(1, Some(Action::Resolve(v1::Resolve::default()))),
        update(None, None, None),
        update(Some(Change::Delete(nothing)), None, None),
        update(Some(wide_tag), Some(Condition::Always(nothing)), None),
        Wire::Outcome(Box::new(v1::Outcome { status: 99, ..Default::default() })),
    ] {
        let frame = v1::Frame { message: Some(message), ..Default::default() };
        assert!(decode(frame.clone()).is_err(), "{frame:?}");
    }
}
