//! The encodings within records, procedures and files, for the layers that name no protocol.

use bytes::Bytes;
use kvorum_journal::Row;
use kvorum_redis_leader::call::{GroupCall, Output};
use prost::Message;

#[derive(Message)]
struct KeyList {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    keys: Vec<Bytes>,
}

pub(crate) fn encode_keys(keys: &[Bytes]) -> Vec<u8> {
    KeyList { keys: keys.to_vec() }.encode_to_vec()
}

pub(crate) fn decode_keys(encoded: &[u8]) -> Option<Vec<Bytes>> {
    KeyList::decode(encoded).ok().map(|list| list.keys)
}

pub(crate) fn decode_row(value: Bytes) -> Option<Row> {
    Row::decode(value).ok()
}

pub(crate) fn encode_call(call: &GroupCall) -> Bytes {
    call.encode_to_vec().into()
}

pub(crate) fn decode_output(output: Bytes) -> Option<Output> {
    Output::decode(output).ok()
}
