//! Increments as Redis commands on one key.

use bytes::Bytes;
use kvorum_node::strong::Update;
use kvorum_redis::{Command, Program, Reply, Step};
use kvorum_redis_leader::call::decode_replies;

pub(super) fn increment(key: Bytes, amount: i64) -> Update {
    let args = vec!["incrby".into(), key, amount.to_string().into()];
    let command = Command::resolve(&args).expect("INCRBY has two arguments");
    let program = Program::new(vec![Step::Command(command, args)]);
    Update::Call { call: program.encode(), needs_space: program.needs_space() }
}

/// The value that an increment with this output has stored.
pub(super) fn sum(output: &Bytes) -> Bytes {
    match decode_replies(output).as_deref() {
        Some([Reply::Integer(sum)]) => sum.to_string().into(),
        other => panic!("INCRBY has replied {other:?}"),
    }
}
