//! The text and JSON of member events.

use super::*;

fn event(kind: &str, from: Option<&str>, to: Option<&str>) -> MemberEvent {
    MemberEvent {
        at_ms: (12 * 3600 + 1) * 1000 + 999,
        name: "n3".into(),
        id: "9f".into(),
        kind: kind.into(),
        from: from.map(Into::into),
        to: to.map(Into::into),
        seen_by: "n1".into(),
    }
}

#[test]
fn an_event_line_has_time_member_change_and_observer() {
    assert_eq!(
        line(&event("changed", Some("up"), Some("suspect"))),
        "12:00:01 n3 up -> suspect (seen by n1)"
    );
    assert_eq!(line(&event("present", None, Some("up"))), "12:00:01 n3 is up (seen by n1)");
    for kind in ["joined", "restarted", "forgotten"] {
        assert_eq!(line(&event(kind, None, None)), format!("12:00:01 n3 {kind} (seen by n1)"));
    }
}

#[test]
fn json_shape_is_stable() {
    let text = serde_json::to_string(&event("changed", Some("up"), Some("down"))).unwrap();
    let expected = concat!(
        r#"{"at":43201999,"event":"changed","name":"n3","id":"9f","#,
        r#""from":"up","to":"down","seen_by":"n1"}"#
    );
    assert_eq!(text, expected);
    let value = serde_json::to_value(event("joined", None, Some("up"))).unwrap();
    assert_eq!(value["from"], serde_json::Value::Null);
}
