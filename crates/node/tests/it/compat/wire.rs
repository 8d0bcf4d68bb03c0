//! The generated types keep their released shape, although the `.proto` files grow.

use kvorum_wire::v1::frame::Message::*;
use kvorum_wire::v1::{Error, Frame};

#[test]
fn struct_literals_and_exhaustive_matches_compile() {
    let error = Error { kind: 0, message: "no".into(), retry_after_ms: 0, denial: 0 };
    let frame = Frame { op: 1, row: 0, shard: 0, timeout_ms: None, message: Some(Refused(error)) };
    match frame.message.unwrap() {
        Refused(error) => assert_eq!(error.message, "no"),
        Write(_) | WriteReply(_) | Read(_) | ReadReply(_) | Scan(_) | ScanReply(_) | Forward(_)
        | ForwardReply(_) | Relayed(_) | ReadSame(_) | ReadHints(_) | HintsReply(_)
        | Compare(_) | CompareReply(_) | Fetch(_) | FetchReply(_) | RowChanged(_) | LeftMs(_) => {
            panic!("the frame is a refusal")
        }
    }
}
