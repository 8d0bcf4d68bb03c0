//! Tests of the output formatting.

use kvorum_cli::internal::age;

use super::*;

#[test]
fn durations_are_human_readable() {
    let cases = [(3, "3 ms"), (2100, "2.1 s"), (300_000, "5 min"), (86_400_000, "24 h")];
    for (milliseconds, text) in cases {
        assert_eq!(age(milliseconds), text);
    }
}

#[test]
fn only_a_sloppy_quorum_gets_a_note() {
    let replicas = Replicas { wanted: 2, answered: 2, agreed: 2, sloppy: false };
    assert_eq!(fallback_note(&replicas), None);
    let note = fallback_note(&Replicas { sloppy: true, ..replicas });
    assert_eq!(note, Some("note: a fallback node responded for an unavailable replica"));
}
