//! The request parser: it never panics, buffers no more than its limits, and gives the same results
//! however the input is split.

#![no_main]

use bytes::BytesMut;
use kvorum_redis::Reply;
use kvorum_redis::resp::{Limits, ParseError, Parser, Protocol, Request, encode};

fn parse(input: &[u8], step: usize) -> Vec<Result<Request, ParseError>> {
    let mut limits = Limits::DEFAULT;
    (limits.arguments, limits.request_bytes) = (8, 64);
    (limits.inline_bytes, limits.discard_bytes) = (64, 512);
    let (mut parser, mut buffer, mut results) = (Parser::default(), BytesMut::new(), Vec::new());
    for piece in input.chunks(step) {
        buffer.extend_from_slice(piece);
        while let Some(result) = parser.next(&mut buffer, &limits).transpose() {
            let is_error = result.is_err();
            results.push(result);
            if is_error {
                return results;
            }
        }
        assert!(buffer.len() <= limits.request_bytes + 1);
    }
    results
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let Some((step, input)) = input.split_first() else { return };
    let results = parse(input, usize::MAX);
    assert_eq!(parse(input, usize::from(*step) + 1), results);
    for result in results {
        if let Ok(Request::Command(words)) = &result {
            let mut encoded = Vec::new();
            let array = Reply::Array(words.iter().cloned().map(Reply::Bulk).collect());
            encode(&array, Protocol::Resp2, &mut encoded);
            assert_eq!(parse(&encoded, usize::MAX), [result]);
        }
    }
});
