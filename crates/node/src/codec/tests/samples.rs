//! Messages of every kind.

use core::num::NonZeroU8;
use core::time::Duration;

use bytes::Bytes;
use kvorum_cluster::Consistency;
use kvorum_journal::history::{Link, Stamp};
use kvorum_journal::{Cursor, Range, Watch};
use kvorum_merkle::{Answer, Listing, Mine, Part, Question};
use kvorum_quorum::Level;
use kvorum_record::{
    ActorId, Digest, Entry, History, KeyRange, KeyspaceId, NodeId, Outline, PeerShard, Record,
    ShardIndex, Status, StoredKey,
};
use kvorum_register::{self as register, Ballot, Term};
use kvorum_ring::PartitionId;
use kvorum_vclock::{Context, Dot, Timestamp};

use crate::message::history::{Lack, ShortStamp, Standing, Standings, WriteStamp};
use crate::message::strong::{Access, JournalRequest, KeyRequest, Leadership, Reply, Vote};
use crate::strong::anchor::Anchor;
use crate::strong::command::Command;
use crate::strong::{
    Condition, Expiry, InterpreterId, Invocation, KeyCommand, Outcome, Staging, Step, Test,
    Transaction, Update,
};
use crate::{
    Attempt, Body, ClientOperation, ClientRequest, ClientResponse, Copied, FailureKind, KeptHint,
    Op, Replicas, RequestError,
};

/// The messages whose frames are in `released.txt`. They must not change.
pub(super) fn ordinary(seed: u64) -> Vec<Body> {
    let mut draws = Draws::new(seed);
    let op = Op::from_bits(draws.number());
    let key = StoredKey::new(KeyspaceId(1), PartitionId(9), &draws.array::<3>());
    let dot =
        Dot { time: Timestamp::from_bits(draws.number() / 2 + 1), actor: ActorId(draws.number()) };
    let record = Record::lww(dot, Some(&draws.bytes()), Some(5));
    let range = KeyRange::of_partition(KeyspaceId(1), PartitionId(9), b"k", Some(b"ka"));
    let level = Some(draws.pick(&[
        Level::One,
        Level::Two,
        Level::Three,
        Level::Quorum,
        Level::All,
        Level::LocalQuorum,
        Level::EachQuorum,
        Level::Number(NonZeroU8::MIN),
    ]));
    let request = |operation| {
        Box::new(ClientRequest::new(KeyspaceId(1), Duration::from_millis(1500), operation))
    };
    let bytes = Bytes::from_static;
    let replicas = draws.replicas();
    let consistency = Some(draws.pick(&[Consistency::Strict, Consistency::Sloppy]));
    let attempt = Some(draws.attempt());
    let context = bytes(b"c");
    let put = ClientOperation::Put {
        key: draws.bytes(),
        value: draws.bytes(),
        ttl_ms: draws.optional(),
        expires_at_ms: draws.optional(),
        level,
        consistency,
        attempt,
        context,
        copy: Some(Copied { number: 5, at_ms: 6 }),
    };
    let coordinator = PeerShard { node: NodeId(8), shard: ShardIndex(2) };
    let digest = Some(Digest(draws.array()));
    let kind = draws.pick(&[
        FailureKind::Invalid,
        FailureKind::Rejected,
        FailureKind::Overloaded,
        FailureKind::Indeterminate,
        FailureKind::TimedOut,
        FailureKind::DataLoss,
        FailureKind::Precondition,
    ]);
    let failure = RequestError::new(kind, "no");
    let value =
        |record| ClientResponse::Value { record, context: bytes(b"seen"), as_of_ms: 5, replicas };
    let value_of_5 = Outline { dot, bytes: Some(5), expires_at_ms: Some(7) };
    let tombstone = Outline { dot, bytes: None, expires_at_ms: None };
    let hint =
        |owed, version| KeptHint { target: NodeId(6), owed, versions: vec![version, version] };
    let (causal, _) =
        Record::causal(None, &Context::new(), dot, Some(b"value"), None, usize::MAX).unwrap();
    let secret = kvorum_merkle::Secret::new(&[1; 16]);
    let mut held = Listing::new(draws.number());
    for name in [b"a", b"b"] {
        held.add(secret.item(secret.key(name), b"version"), 8);
    }
    vec![
        Body::Write {
            op,
            key: key.clone(),
            record: record.clone(),
            minted: Some(dot.time),
            fallback_for: None,
            relay: vec![NodeId(4), NodeId(5)],
        },
        Body::Write {
            op,
            key: key.clone(),
            record: causal.clone(),
            minted: None,
            fallback_for: Some(NodeId(6)),
            relay: Vec::new(),
        },
        Body::Relayed {
            coordinator,
            op,
            key: key.clone(),
            record: record.clone(),
            minted: Some(dot.time),
        },
        Body::WriteReply { op, newest: dot },
        Body::ReplicaSetChanged { op },
        Body::Read { op, key: key.clone(), known: None, fallback_for: None },
        Body::Read { op, key: key.clone(), known: digest, fallback_for: Some(NodeId(6)) },
        Body::ReadSame { op },
        Body::ReadReply { op, record: Some(record.clone()) },
        Body::ReadReply { op, record: None },
        Body::ReadHints { op, key: key.clone() },
        Body::HintsReply { op, hints: vec![hint(false, value_of_5), hint(true, tombstone)] },
        Body::HintsReply { op, hints: Vec::new() },
        Body::Scan {
            op,
            range: range.clone(),
            limit_bytes: draws.number() as u32,
            is_streaming: false,
            order: None,
            skips_as_of_ms: None,
        },
        Body::Scan {
            op,
            range,
            limit_bytes: draws.number() as u32,
            is_streaming: true,
            order: None,
            skips_as_of_ms: None,
        },
        Body::ScanReply {
            op,
            rows: vec![(key.clone(), record.clone())],
            more: true,
            digest,
            has_skipped: false,
        },
        Body::Compare {
            op,
            partition: PartitionId(9),
            questions: [(0, 0), (12, (1 << 24) - 1)]
                .map(|(level, index)| Question {
                    tree: KeyspaceId(3),
                    part: Part::new(level, index).unwrap(),
                    mine: if level == 0 { Mine::Sum(0) } else { Mine::Checks(vec![1, 0]) },
                })
                .to_vec(),
        },
        Body::CompareReply {
            op,
            details: None,
            answers: vec![
                Answer::Same,
                Answer::Parts(u16::MAX),
                Answer::Checks(vec![7; 4]),
                Answer::Checks(vec![u16::MAX; 16]),
                Answer::Differs,
                Answer::Unknown,
            ],
        },
        Body::Fetch {
            op,
            since: None,
            range: KeyRange::of_partition(KeyspaceId(1), PartitionId(9), b"", None),
            parts: [Part::WHOLE, Part::new(3, 63).unwrap()].into(),
            held: Box::new(held.sorted()),
            limit_bytes: draws.number() as u32,
        },
        Body::FetchReply {
            op,
            rows: vec![(key.clone(), record.clone())],
            up_to: Some(key.clone()),
            digest: Digest(draws.array()),
            sum: Some(0),
            window: None,
        },
        Body::FetchReply {
            op,
            rows: vec![],
            up_to: None,
            digest: Digest(draws.array()),
            sum: None,
            window: None,
        },
        Body::Forward { op, request: request(put) },
        Body::Forward {
            op,
            request: request(ClientOperation::Get {
                key: bytes(b"k"),
                level: None,
                consistency: None,
            }),
        },
        Body::Forward {
            op,
            request: request(ClientOperation::Delete {
                key: bytes(b"k"),
                level,
                consistency,
                attempt: Some(Attempt { id: 3, retried_after_ms: None, first_asked: None }),
                context: bytes(b"c"),
            }),
        },
        Body::ForwardReply { op, response: value(Some(record)) },
        Body::ForwardReply { op, response: value(Some(causal)) },
        Body::ForwardReply { op, response: value(None) },
        Body::ForwardReply {
            op,
            response: ClientResponse::Written { dot, expires_at_ms: Some(7), replicas },
        },
        Body::ForwardReply { op, response: ClientResponse::Failed(failure.clone()) },
        Body::Refused { op, failure },
    ]
}

/// The messages that have their own frames from protocol 14 on. `keyspace` is a strong one.
pub(super) fn typed(seed: u64, keyspace: KeyspaceId) -> Vec<Body> {
    let mut draws = Draws::new(seed);
    let op = Op::from_bits(draws.number());
    let partition = PartitionId(draws.number() as u16);
    let key = StoredKey::new(keyspace, partition, &draws.array::<3>());
    let term = Term::new(draws.number(), draws.number(), draws.byte());
    let ballot = Ballot::new(term, draws.number());
    let version = Timestamp::from_bits(draws.number());
    let entry = Entry::new(draws.bytes(), draws.byte(), None);
    let entry = draws.pick(&[None, Some(&entry)]);
    let record = Record::strong(ballot, &History::default(), version, entry);

    let message = kvorum_checkpoint::Message::Close { round: draws.number(), time: draws.number() };
    let mut all = vec![Body::Checkpoint { partition, message }];
    for request in [
        Leadership::Register(register::Message::Spread { mark: ballot, schema: draws.number() }),
        Leadership::Campaign(term),
        Leadership::LeaderIsAlive(term),
        Leadership::Collect,
        Leadership::Probe,
    ] {
        all.push(Body::Leadership { op, partition, request });
    }
    for request in [KeyRequest::Prepare(term), KeyRequest::Vote, KeyRequest::Accept(record.clone())]
    {
        all.push(Body::StrongKey { op, key: key.clone(), request });
    }
    for reply in [
        Reply::Standing { is_working_leader: draws.pick(&[false, true]) },
        Reply::Record(None),
        Reply::Record(Some(record.clone())),
        Reply::Vote(Vote::For(ballot)),
        Reply::Vote(Vote::Abstain),
        Reply::Refused(term),
    ] {
        all.push(Body::StrongReply { op, reply });
    }
    for command in commands(&mut draws, ballot) {
        let attempts = [None, Some(draws.attempt())];
        let operation = ClientOperation::Command(KeyCommand {
            key: draws.bytes(),
            command,
            attempt: draws.pick(&attempts),
            hops: draws.byte(),
            journal: None,
        });
        let timeout = Duration::from_millis(draws.number() >> 32);
        let request = Box::new(ClientRequest::new(keyspace, timeout, operation));
        all.push(Body::Forward { op, request });
    }
    for status in (0..=u8::MAX).map_while(Status::from_number) {
        let outcome = Outcome {
            status,
            version,
            // The old encoding uses 0 for no expiry.
            expires_at_ms: draws.optional().filter(|at_ms| *at_ms > 0),
            output: draws.bytes(),
            found: draws.pick(&[None, Some(record.clone())]),
            replicas: draws.replicas(),
        };
        all.push(Body::ForwardReply { op, response: ClientResponse::Outcome(outcome) });
    }
    all
}

/// The messages of journals, which protocol 13 lacks.
pub(super) fn journal(seed: u64, keyspace: KeyspaceId) -> Vec<Body> {
    let mut draws = Draws::new(seed);
    let op = Op::from_bits(draws.number());
    let key = StoredKey::new(keyspace, PartitionId(9), &draws.array::<3>());
    let term = Term::new(draws.number(), draws.number(), draws.byte());
    let version = Timestamp::from_bits(draws.number());
    let record = Record::strong(Ballot::new(term, 1), &History::default(), version, None);
    let mut stamp = Stamp::default();
    assert!(stamp.add_link(Link::new([1, 2, 3, draws.number()].into(), draws.number(), 7)));
    let short = ShortStamp { link_id: draws.number(), progress: stamp.progress() };
    let stamps =
        [None, Some(WriteStamp::Short(short)), Some(WriteStamp::Whole(Box::new(stamp.clone())))];
    let standing = Standing {
        storage_id: keyspace.0,
        stamp: draws.pick(&[None, Some(stamp)]),
        lacks: vec![Lack { peer: draws.number(), register: draws.bytes() }],
    };
    let rows = vec![(key.clone(), record)];
    let page =
        Body::ScanReply { op, rows: rows.clone(), more: false, digest: None, has_skipped: false };
    let mut all = vec![
        Body::Stamped { op, standing: Box::new(standing.clone()), page: Box::new(page) },
        Body::StrongReply { op, reply: Reply::Busy { for_ms: 900 } },
        Body::StrongReply { op, reply: Reply::Standings(Standings { journals: vec![standing] }) },
    ];
    let is_alarm = draws.pick(&[false, true]);
    for request in [Leadership::Standings { is_alarm }, Leadership::TakeOver] {
        all.push(Body::Leadership { op, partition: key.partition(), request });
    }
    for access in [
        Access::Get(vec![draws.bytes()]),
        Access::Scan(Range::of_prefix(draws.bytes())),
        Access::Accept {
            rows,
            stamp: draws.pick(&stamps),
            uses_reserve: draws.pick(&[false, true]),
        },
    ] {
        let request = KeyRequest::Journal(Box::new(JournalRequest { term, access }));
        let request = Body::StrongKey { op, key: key.clone(), request };
        let leader = PeerShard { node: NodeId(draws.number()), shard: ShardIndex(3) };
        let to = draws.pick(&[Vec::new(), vec![NodeId(1), NodeId(u64::MAX)]]);
        all.push(Body::StrongRelay { leader, to, request: Box::new(request.clone()) });
        all.push(request);
    }
    all.push(Body::Broadcast { packed: key.as_bytes().clone() });
    all.push(Body::BroadcastReply { op, packed: key.as_bytes().clone() });
    let mut read = Transaction::default();
    read.require(draws.bytes(), Test::Version(draws.number()));
    let mut write = read.clone();
    write.then.push(Step::put(draws.bytes(), draws.bytes(), draws.optional()));
    write.otherwise.push(Step::delete(draws.bytes()));
    let invocation = Invocation::new(InterpreterId::new(draws.pick(&[0, 7])), draws.bytes());
    let mut watch = Watch::default();
    watch.from = Some(Cursor::new(draws.number(), 1));
    for operation in [
        ClientOperation::transaction(read, None),
        ClientOperation::transaction(write, Some(draws.attempt())),
        ClientOperation::call(draws.bytes(), invocation.clone(), None),
        ClientOperation::procedure(draws.bytes(), invocation.clone(), None),
        ClientOperation::procedure(draws.bytes(), invocation, Some(draws.attempt())),
        ClientOperation::stage(draws.bytes(), Staging::default(), None),
        ClientOperation::watch(keyspace, key.partition(), watch),
        ClientOperation::flush(keyspace, key.partition()),
        ClientOperation::Command(KeyCommand {
            key: draws.bytes(),
            command: Command::Read,
            attempt: None,
            hops: 0,
            journal: Some(key.partition()),
        }),
    ] {
        let request = Box::new(ClientRequest::new(keyspace, Duration::from_secs(1), operation));
        all.push(Body::Forward { op, request });
    }
    all
}

fn commands(draws: &mut Draws, proposal: Ballot) -> Vec<Command> {
    let conditions = [
        Condition::Always,
        Condition::Absent,
        Condition::Value(draws.bytes()),
        Condition::Version(draws.number()),
        Condition::VersionIn([].into()),
        Condition::VersionNotIn([0, u64::MAX].into()),
    ];
    let expiries = [Expiry::Ttl(draws.optional()), Expiry::At(draws.number())];
    let expiry = draws.pick(&expiries);
    let storage_id = KeyspaceId(draws.number() as u32);
    let version = Timestamp::from_bits(draws.number());
    let anchor = Anchor { storage_id, version };
    let call = Update::Call { call: draws.bytes(), needs_space: draws.pick(&[false, true]) };
    let mut all =
        vec![Command::Read, Command::ReadAtLeader, Command::Resolve { storage_id, proposal }];
    for update in [
        Update::Set { condition: draws.pick(&conditions), value: draws.bytes(), expiry },
        Update::SetTyped {
            condition: draws.pick(&conditions),
            value: draws.bytes(),
            tag: draws.byte(),
            expiry,
        },
        Update::Delete { condition: draws.pick(&conditions) },
        Update::Increment { amount: draws.number() as i64, expiry },
        call,
    ] {
        all.extend([Command::Update(update.clone()), Command::Anchored(update, anchor)]);
    }
    all
}

/// The fields of sample messages, from a seed. `released.txt` depends on this sequence.
struct Draws(blake3::OutputReader);

impl Draws {
    fn new(seed: u64) -> Self {
        Self(blake3::Hasher::new().update(&seed.to_be_bytes()).finalize_xof())
    }

    fn array<const N: usize>(&mut self) -> [u8; N] {
        let mut bytes = [0; N];
        self.0.fill(&mut bytes);
        bytes
    }

    fn byte(&mut self) -> u8 {
        u8::from_be_bytes(self.array())
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[usize::from(self.byte()) % choices.len()].clone()
    }

    fn number(&mut self) -> u64 {
        let any = u64::from_be_bytes(self.array());
        self.pick(&[0, u64::MAX, any, any >> 20, any >> 40, any >> 56])
    }

    fn optional(&mut self) -> Option<u64> {
        let number = self.number();
        self.pick(&[None, Some(number)])
    }

    fn bytes(&mut self) -> Bytes {
        (0..self.byte() % 8).map(|_| self.byte()).collect()
    }

    fn attempt(&mut self) -> Attempt {
        Attempt {
            id: self.number(),
            retried_after_ms: self.optional(),
            first_asked: self.optional().map(ActorId),
        }
    }

    fn replicas(&mut self) -> Replicas {
        let [wanted, answered, agreed] = self.array();
        Replicas { wanted, answered, agreed, sloppy: self.pick(&[false, true]) }
    }
}
