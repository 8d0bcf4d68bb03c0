//! The frames of repair with cursors, which exist from protocol 14 on.

use kvorum_merkle::{Answer, Listing, Part};
use kvorum_record::{KeyRange, KeyspaceId, RowVersion, StoreSeq};
use kvorum_ring::PartitionId;

use super::received;
use crate::message::repair::{Details, Since, Summary, Targets, TreeNeed};
use crate::{Body, Op};

#[test]
fn frames_round_trip_and_keep_zero_apart_from_absent() {
    let op = Op::UNNAMED;
    let partition = PartitionId(9);
    for (target, need) in [
        (None, TreeNeed::No),
        (Some(StoreSeq::default()), TreeNeed::Soon),
        (Some(StoreSeq { opening: u64::MAX, sequence: 7 }), TreeNeed::Now),
    ] {
        let StoreSeq { opening, sequence } = target.unwrap_or_default();
        let summary = Summary {
            awaits_remote: true,
            has_backlog: true,
            partition,
            row: RowVersion(2),
            is_complete: target.is_some(),
            awaits_trees: target.is_none(),
            sum: target.map(|target| target.opening),
            since: sequence,
            changed: vec![KeyspaceId(1), KeyspaceId(u32::MAX)],
        };
        let targets = Targets { target, schema: 3, partitions: vec![summary] };
        let details = Details { opening, sums: vec![u64::MAX], is_settling: target.is_some() };
        for body in [
            Body::Targets { op, cursors: vec![(partition, target), (PartitionId(0), None)], need },
            Body::TargetsReply { op, targets },
            Body::CompareReply { op, answers: vec![Answer::Differs], details: Some(details) },
            Body::Fetch {
                op,
                range: KeyRange::of_partition(KeyspaceId(1), partition, b"", None),
                parts: [Part::WHOLE].into(),
                held: Box::new(Listing::from_wide_bytes(5, &[0xab; 24]).unwrap()),
                since: Some(Box::new(Since { sequence, target, window_bytes: sequence as u32 })),
                limit_bytes: 100,
            },
        ] {
            assert_eq!(received(&body), body);
        }
    }
}
