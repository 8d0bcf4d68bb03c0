//! Tests of the text and JSON output of `why`.

use kvorum_client::json;

use super::*;

fn why() -> Why {
    let version = |tombstone, expires_at_ms, expired| WhyVersion {
        actor: 0xab,
        timestamp: Timestamp(7 << 16),
        node: Some("n1".into()),
        tombstone,
        expires_at_ms,
        expired,
        bytes: 5,
    };
    let entry = |actor, timestamp: u64| WhyEntry {
        actor,
        timestamp: Timestamp(timestamp << 16),
        node: None,
    };
    let replica = |name: &str| WhyReplica {
        name: name.into(),
        error: None,
        found: false,
        versions: Vec::new(),
        context: Vec::new(),
        bytes: 0,
        hints: Vec::new(),
    };
    let held = WhyReplica {
        found: true,
        versions: vec![version(false, Some(3000), false), version(true, None, false)],
        context: vec![entry(0xab, 7), entry(0xcd, 3)],
        bytes: 40,
        ..replica("n1")
    };
    let hint = |holder: &str, versions, owed| WhyHint { holder: holder.into(), versions, owed };
    let hints = vec![
        hint("n1", vec![version(false, None, false), version(true, None, false)], true),
        hint("n2", vec![version(false, Some(3000), false)], false),
    ];
    let silent =
        WhyReplica { error: Some("it did not respond in time".into()), hints, ..replica("n3") };
    let agreement = |node: &str, in_step: Option<u64>, compared: Option<u64>| Agreement {
        partition: 7,
        node: node.into(),
        in_step_for: in_step.map(Duration::from_secs),
        compared_ago: compared.map(Duration::from_secs),
    };
    let mut why = Why::default();
    why.mode = "causal".into();
    why.replicas = vec![held, replica("n2"), silent];
    why.silent = vec!["n3".into(), "n4".into()];
    why.unasked = 2;
    why.agreements = vec![
        agreement("n2", Some(5), Some(1)),
        agreement("n3", None, Some(1)),
        agreement("n4", None, None),
    ];
    why
}

#[test]
fn text_shows_current_and_replaced_versions_per_replica() {
    let text = text(&why(), 1000);
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(lines[0], "mode causal, partition ?");
    let agreements = [
        "partition on n2: in sync for 5.0 s",
        "partition on n3: differed 1.0 s ago",
        "partition on n4: not compared yet",
    ];
    assert_eq!(lines[lines.len() - 3..], agreements);
    assert!(lines[2].starts_with("n1       value, expires in 2.0 s"), "{text}");
    assert!(lines[2].contains("n1 (00000000000000ab)  1970-01-01 00:00:00.007"), "{text}");
    assert!(lines[3].contains("tombstone"), "{text}");
    assert!(
        lines[4].contains("replaced")
            && lines[4].ends_with("00000000000000cd       up to 1970-01-01 00:00:00.003"),
        "{text}"
    );
    assert!(
        lines[5].contains("nothing")
            && lines[6].contains("no response: it did not respond in time"),
        "{text}"
    );
    assert_eq!(lines.len(), 13, "{text}");
}

#[test]
fn timestamps_are_formatted_as_utc_times() {
    let at = |millis: u64, counter: u64| clock(Timestamp(millis << 16 | counter));
    assert_eq!(at(1_797_556_342_594, 0), "2026-12-18 01:12:22.594");
    assert_eq!(at(1_797_556_342_594, 2), "2026-12-18 01:12:22.594 +2");
    assert_eq!(at((1 << 48) - 1, 0), "281474976710655.0", "beyond the range of the calendar");
}

#[test]
fn text_shows_pending_hints_and_unresponsive_members() {
    let report = why();
    let text = text(&report, 1000);
    let waiting: Vec<&str> =
        text.lines().filter(|line| line.starts_with("n3  ") && line.contains(" hint ")).collect();
    let [value, deletion, short_lived] = waiting[..] else { panic!("{text}") };
    assert!(
        value.contains("hint on n1: value  ") && value.contains(" 5  n1 (00000000000000ab)"),
        "{text}"
    );
    assert!(
        value.ends_with("  1970-01-01 00:00:00.007") && deletion.contains("hint on n1: tombstone"),
        "{text}"
    );
    assert!(short_lived.contains("hint on n2: value, expires in 2.0 s"), "{text}");
    let notes = missing(&report);
    assert!(
        notes[0].contains("from `n3`, `n4`:") && notes[1].contains("2 more members"),
        "{notes:?}"
    );
    let none: Vec<String> = Vec::new();
    assert_eq!(missing(&Why::default()), none);
}

#[test]
fn json_has_versions_contexts_and_hints() {
    let value = serde_json::to_value(json::why(b"k", &why())).unwrap();
    assert_eq!(value["key"], "k");
    assert_eq!(value["replicas"][0]["versions"][0]["expires_at"], 3000);
    assert_eq!(value["replicas"][0]["context"][1]["timestamp"], "3.0");
    assert_eq!(value["replicas"][2]["error"], "it did not respond in time");
    assert_eq!(value["replicas"][0]["hints"], serde_json::json!([]));
    let hints = &value["replicas"][2]["hints"];
    assert_eq!((&hints[0]["holder"], &hints[1]["holder"]), (&"n1".into(), &"n2".into()));
    assert_eq!((&hints[0]["owed"], &hints[1]["owed"]), (&true.into(), &false.into()));
    assert_eq!(
        hints[0]["versions"][1], value["replicas"][0]["versions"][1],
        "hints use the same version shape as replicas"
    );
    assert_eq!(
        (&value["silent"], &value["unasked"]),
        (&serde_json::json!(["n3", "n4"]), &2.into())
    );
}

#[test]
fn the_time_of_a_tombstone_is_only_a_bound_once_its_journal_lacks_the_delete() {
    let mut why = why();
    why.mode = "strong".into();
    why.replicas.truncate(1);
    why.replicas[0].versions.truncate(1);
    why.removals.insert(why.replicas[0].name.clone(), "unknown".into());
    let text = screen(&why, 0);
    assert_eq!(text.matches("1970").count(), 1, "{text}");
    assert!(text.contains("\ndeleted no later than 1970-01-01 00:00:00.007 UTC"), "{text}");
}
