//! Conversions, libraries and error texts, against the recorded replies of a real Redis.

use kvorum_redis::resp::{Protocol, encode};

use crate::reply;

#[test]
fn replies_equal_those_of_redis() {
    let lines: Vec<_> = (include_str!("recorded.txt").lines())
        .filter(|line| !line.is_empty() && !line.starts_with("--"))
        .collect();
    assert!(lines.len() > 200);
    let mut differences = Vec::new();
    for case in lines.chunks(2) {
        let mut bytes = Vec::new();
        encode(&reply(&case[0].replace('¶', "\n")), Protocol::Resp3, &mut bytes);
        let show = |byte: &u8| match byte {
            b' '..=b'~' => char::from(*byte).to_string(),
            _ => format!("~{byte:02x}"),
        };
        let found = bytes.iter().map(show).collect::<String>().replace("~0d~0a", "|");
        if case[1].strip_prefix("  => ") != Some(&found) {
            differences.push(format!("{}\n{}\n got {found}", case[0], case[1]));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
