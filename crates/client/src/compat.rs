//! Support for released programs and nodes. This file has the conversions for the frozen types of
//! `kvorum_wire::v1`. The client itself uses the current types, which have the same encoding.

mod admin;
pub(crate) mod error_text;

use kvorum_wire::limits::Limited;
use kvorum_wire::{internal, v1};

fn transcode<T: Limited>(message: &impl Limited) -> T {
    T::decode(message.encode_to_vec().as_slice()).expect("released fields keep their encoding")
}

macro_rules! convert {
    ($($message:ident => $result:ident,)*) => {$(
        impl From<v1::$message> for crate::$result {
            // Compiled only into programs that call it.
            #[inline]
            fn from(message: v1::$message) -> Self {
                transcode::<internal::v1::$message>(&message).into()
            }
        }
    )*};
}

convert! {
    ClusterEvent => ClusterEvent,
    Cursor => Cursor,
    DeleteResponse => Written,
    GetResponse => Got,
    HistoryPoint => HistoryPoint,
    HotKey => HotKey,
    KeyPlace => Place,
    Keyspace => Keyspace,
    Keyspace => KeyspaceDescription,
    KeyspaceStats => KeyspaceStats,
    ListKeyspacesResponse => Keyspaces,
    Load => Load,
    Member => Member,
    MemberEvent => MemberEvent,
    MemberStats => MemberStats,
    NodeActivity => NodeActivity,
    NodeDiagnostics => NodeDiagnostics,
    NodeGauges => NodeGauges,
    PartitionAgreement => Agreement,
    PartitionInStep => InStep,
    PutResponse => Written,
    RedisStatus => RedisStatus,
    Replicas => Replicas,
    RequestTraffic => Traffic,
    Respondent => Respondent,
    RingResponse => Ring,
    ScanResponse => Page,
    ScanResponse => TypedPage,
    ShowClusterResponse => ClusterState,
    ShowHealthResponse => Health,
    ShowLayoutResponse => Layout,
    StatsResponse => Stats,
    StatusResponse => Status,
    StatusResponse => StatusWithGc,
    WhyBallot => WhyBallot,
    WhyHint => WhyHint,
    WhyReplica => WhyReplica,
    WhyResponse => Why,
    WhyResponse => WhyWithGc,
    WhyVersion => WhyVersion,
}

impl From<crate::Cursor> for v1::Cursor {
    fn from(cursor: crate::Cursor) -> Self {
        // A placement stays in the number, so that a node refuses the cursor and cannot misread it.
        Self { partition: cursor.partition, after: cursor.after }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_message_keeps_its_fields_in_both_directions() {
        let cursor = v1::Cursor { partition: 7, after: Some("key".into()) };
        assert_eq!(v1::Cursor::from(crate::Cursor::from(cursor.clone())), cursor);
    }
}
