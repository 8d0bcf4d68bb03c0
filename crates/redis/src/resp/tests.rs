use bytes::{Bytes, BytesMut};
use proptest::prelude::*;

use super::*;
use crate::{Error, Reply};

const SMALL: Limits =
    Limits { arguments: 4, request_bytes: 16, inline_bytes: 32, discard_bytes: 64 };

/// Parses `input`, which arrives in pieces of `step` bytes, up to the first error.
fn parse(input: &[u8], step: usize, limits: &Limits) -> Vec<Result<Request, ParseError>> {
    let (mut parser, mut buffer, mut results) = (Parser::default(), BytesMut::new(), Vec::new());
    for piece in input.chunks(step) {
        buffer.extend_from_slice(piece);
        while let Some(result) = parser.next(&mut buffer, limits).transpose() {
            results.push(result);
            if results.last().is_some_and(Result::is_err) {
                return results;
            }
        }
        assert!(buffer.len() <= limits.inline_bytes.max(limits.request_bytes + 1));
    }
    results
}

fn command(words: &[&[u8]]) -> Result<Request, ParseError> {
    Ok(Request::Command(words.iter().map(|word| Bytes::copy_from_slice(word)).collect()))
}

fn encoded(reply: &Reply, protocol: Protocol) -> Vec<u8> {
    let mut out = Vec::new();
    encode(reply, protocol, &mut out);
    out
}

#[test]
fn inline_commands_are_split_like_in_a_shell() {
    let input = b"PING\n\r\n*0\r\n*-1\r\n set \"a\\x41\\n\\\" b\" 'c\\'\\n' \"\" d'e f'\r\n";
    let expected = [command(&[b"PING"]), command(&[b"set", b"aA\n\" b", b"c'\\n", b"", b"de f"])];
    assert_eq!(parse(input, 3, &Limits::DEFAULT), expected);
}

#[test]
fn malformed_input_is_an_error() {
    for (input, error) in [
        (&b"*x\r\n"[..], ParseError::ArrayLength),
        (b"*1\n", ParseError::ArrayLength),
        (b"*65\r\n", ParseError::ArrayLength),
        (b"*1111111111111111111111111", ParseError::ArrayLength),
        (b"*1\r\n$-1\r\n", ParseError::StringLength),
        (b"*1\r\n$65\r\n", ParseError::StringLength),
        (b"*1\r\n*1\r\n", ParseError::NotAString(b'*')),
        (b"*1\r\n$1\r\nab\r\n", ParseError::Terminator),
        (&[b'a'; 33], ParseError::InlineLength),
        (b"get \"a\n", ParseError::Quotes),
        (b"get 'a'b\n", ParseError::Quotes),
        (b"POST / HTTP/1.1\r\n", ParseError::Http),
        (b"Host: a\r\n", ParseError::Http),
    ] {
        assert_eq!(parse(input, 1, &SMALL), [Err(error)], "{}", input.escape_ascii());
    }
}

#[test]
fn a_request_beyond_the_limits_is_discarded_and_the_next_is_read() {
    let strings = |count, size| Reply::Array(vec![Reply::bulk(vec![b'x'; size]); count]);
    for request in [strings(5, 1), strings(1, 60), strings(3, 6)] {
        let input = [encoded(&request, Protocol::Resp2), b"PING\r\n".to_vec()].concat();
        let results = parse(&input, 1, &SMALL);
        assert!(matches!(results[0], Ok(Request::TooLarge(_))), "{results:?}");
        assert_eq!(results[1..], [command(&[b"PING"])]);
    }
}

#[test]
fn replies_take_the_form_of_each_version() {
    let pairs = || vec![(Reply::bulk("a"), Reply::Double(1.5))];
    let flat = "*2\r\n$1\r\na\r\n$3\r\n1.5\r\n";
    for (reply, resp2, resp3) in [
        (Error::new("ERR a\r\n+OK").into(), "-ERR a  +OK\r\n", "-ERR a  +OK\r\n"),
        (Reply::Null, "$-1\r\n", "_\r\n"),
        (Reply::NullArray, "*-1\r\n", "_\r\n"),
        (Reply::Bool(true), ":1\r\n", "#t\r\n"),
        (Reply::Text("a".into()), "$1\r\na\r\n", "=5\r\ntxt:a\r\n"),
        (Reply::Set(vec![Reply::Integer(-1)]), "*1\r\n:-1\r\n", "~1\r\n:-1\r\n"),
        (Reply::Push(vec![Reply::OK]), "*1\r\n+OK\r\n", ">1\r\n+OK\r\n"),
        (Reply::Map(pairs()), flat, "%1\r\n$1\r\na\r\n,1.5\r\n"),
        (Reply::Pairs(pairs()), flat, "*1\r\n*2\r\n$1\r\na\r\n,1.5\r\n"),
    ] {
        assert_eq!(encoded(&reply, Protocol::Resp2), resp2.as_bytes());
        assert_eq!(encoded(&reply, Protocol::Resp3), resp3.as_bytes());
    }
}

proptest! {
    #[test]
    fn commands_survive_any_splitting(
        commands: Vec<(Vec<u8>, [Vec<u8>; 2])>,
        step in 1..200_usize,
    ) {
        let (mut input, mut expected) = (Vec::new(), Vec::new());
        for (name, [key, value]) in commands.iter().take(5) {
            let words = [name, key, value].map(|word| Reply::bulk(word.clone()));
            encode(&Reply::Array(words.into()), Protocol::Resp2, &mut input);
            expected.push(command(&[name, key, value]));
        }
        prop_assert_eq!(parse(&input, step, &Limits::DEFAULT), expected);
    }

    #[test]
    fn the_result_for_any_input_is_independent_of_how_it_arrives(
        pieces in prop::collection::vec(prop::sample::select(
            &["*", "$", "1", "2", "-", "\r\n", "\n", "a", " ", "\"", "'", "\\", "*1\r\n", "$1\r\n"],
        ), 0..40),
    ) {
        let input = pieces.concat();
        prop_assert_eq!(parse(input.as_bytes(), 1, &SMALL), parse(input.as_bytes(), 999, &SMALL));
    }
}
