use proptest::prelude::*;

use super::*;

proptest! {
    #[test]
    fn requests_do_not_depend_on_how_the_input_arrives(
        input in "((set|cas|gets?|gat|delete|incr|m[gsdaen]|x)\
            ( ([0-3]|-1|999|noreply|[bvqTNMO][1E]?)){0,6}\r?\n){1,12}",
        piece_bytes in 1..9_usize,
    ) {
        Parser::check_pieces(input.as_bytes(), piece_bytes);
    }
}

#[test]
fn the_value_of_a_refused_command_does_not_run() {
    let long_key = "k".repeat(251);
    for line in [&format!("set {long_key} 0 0 9"), "set k flags 0 9", "ms k 9 !"] {
        let requests = parse_all(format!("{line}\r\nflush_all\r\nversion\r\n").as_bytes(), 7);
        assert!(matches!(requests[..], [Request::Reply(_), Request::Version]), "{requests:?}");
    }
    assert_eq!(parse_all(b"POST / HTTP/1.1\r\n\r\nflush_all\r\n", 7), [Request::Close(b"")]);
}

#[test]
fn a_binary_client_gets_a_binary_error() {
    let [Request::Close(response)] = parse_all(b"\x80\x0b\0\0", 1)[..] else { panic!() };
    assert_eq!(response.len(), 24 + usize::from(response[11]));
}
