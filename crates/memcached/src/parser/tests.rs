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
    for line in [format!("get {long_key}\r\n"), format!("set {long_key} 0 0 0\r\n\r\n")] {
        assert_eq!(parse_all(line.as_bytes(), 7), [Request::Reply(super::LONG_KEY)]);
    }
    assert_eq!(parse_all(b"POST / HTTP/1.1\r\n\r\nflush_all\r\n", 7), [Request::Close(Vec::new())]);
}

fn packet(opcode: u8, extras: &[u8], key: &[u8], value: &[u8]) -> Vec<u8> {
    let mut header = [0; HEADER_BYTES];
    header[0] = REQUEST_MAGIC;
    header[1] = opcode;
    header[2..4].copy_from_slice(&(key.len() as u16).to_be_bytes());
    header[4] = extras.len() as u8;
    header[8..12].copy_from_slice(&((extras.len() + key.len() + value.len()) as u32).to_be_bytes());
    [&header, extras, key, value].concat()
}

#[test]
fn a_long_key_in_a_packet_is_told_the_limit() {
    let requests = parse_all(&packet(0x00, &[], &[b'k'; 251], &[]), 7);
    let Some(Request::Close(response)) = requests.first() else { panic!("{requests:?}") };
    assert_eq!(response[6..8], [0, 4], "the status is that of memcached");
    assert_eq!(&response[HEADER_BYTES..], b"Invalid arguments: a key has at most 250 bytes");
}

/// Mostly well-formed, so that the connection lasts beyond its first packet.
fn any_packet() -> impl Strategy<Value = Vec<u8>> {
    let sizes = (prop::sample::select(&[0, 1, 250][..]), prop::sample::select(&[0, 3, 401][..]));
    (0..0x26_u8, sizes, any::<u8>(), 0..200_usize).prop_map(|(opcode, sizes, byte, damaged)| {
        let (key_bytes, value_bytes) = sizes;
        let (extras_bytes, key_bytes, value_bytes) = match opcode {
            0x01..=0x03 | 0x11..=0x13 => (8, key_bytes.max(1), value_bytes),
            0x05 | 0x06 | 0x15 | 0x16 => (20, key_bytes.max(1), 0),
            0x1c..=0x1e | 0x23 | 0x24 => (4, key_bytes.max(1), 0),
            0x00 | 0x04 | 0x09 | 0x0c | 0x0d | 0x10 | 0x14 => (0, key_bytes.max(1), 0),
            0x07 | 0x08 | 0x0a | 0x0b | 0x17 | 0x18 | 0x20 => (0, 0, 0),
            _ => (0, key_bytes, value_bytes),
        };
        let part = |bytes| vec![byte; bytes];
        let mut packet = packet(opcode, &part(extras_bytes), &part(key_bytes), &part(value_bytes));
        if damaged < HEADER_BYTES {
            packet[damaged] = byte;
        }
        packet
    })
}

proptest! {
    #[test]
    fn packets_do_not_depend_on_how_the_input_arrives(
        packets in prop::collection::vec(any_packet(), 1..8),
        piece_bytes in 1..40_usize,
    ) {
        Parser::check_pieces(&packets.concat(), piece_bytes);
    }
}

#[test]
fn the_body_of_a_refused_packet_does_not_run() {
    let flushes = packet(0x08, b"", b"", b"").repeat(20);
    let noop = packet(0x0a, b"", b"", b"");
    for opcode in [0x0e, 0x21, 0x55] {
        let requests = parse_all(&[packet(opcode, b"", b"k", &flushes), noop.clone()].concat(), 7);
        assert!(matches!(requests[..], [Request::Encoded(_), Request::Encoded(_)]), "{requests:?}");
    }
    let [Request::Item(command, _)] = &parse_all(&packet(0x01, &[0; 8], b"k", &flushes), 7)[..]
    else {
        panic!("a `set` that is too large leaves one request");
    };
    assert_eq!(command.verb(), Verb::Delete);
}

#[test]
fn a_connection_keeps_its_protocol() {
    let noop = packet(0x0a, b"", b"", b"");
    let requests = parse_all(&[&noop[..], b"flush_all\r\n"].concat(), 5);
    assert!(matches!(requests[..], [Request::Encoded(_), Request::Close(_)]), "{requests:?}");
    let requests = parse_all(&[b"version\r\n", &noop[..], b"\r\n"].concat(), 5);
    assert!(matches!(requests[..], [Request::Version, Request::Reply(_), ..]), "{requests:?}");
}

#[test]
fn only_plain_logs_in_and_only_as_its_own_user() {
    let user_of = |mechanism: &[u8], message: &[u8]| match parse_all(
        &packet(0x21, b"", mechanism, message),
        5,
    )
    .pop()
    {
        Some(Request::LogIn(credentials, _)) => credentials.map(|given| given.user),
        other => panic!("{other:?}"),
    };
    assert_eq!(user_of(b"PLAIN", b"\0ada\0secret").as_deref(), Some("ada"));
    assert_eq!(user_of(b"PLAIN", b"ada\0ada\0secret").as_deref(), Some("ada"));
    assert_eq!(user_of(b"PLAIN", b"root\0ada\0secret"), None);
    assert_eq!(user_of(b"PLAIN", b"ada\0secret"), None);
    assert_eq!(user_of(b"CRAM-MD5", b"\0ada\0secret"), None);
}
