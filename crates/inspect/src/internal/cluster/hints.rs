//! The text of `kvctl hints`.

use kvorum_cli::internal::{Align, Cell, Table, age, quoted, size};
use kvorum_cli::{Exit, Failure};
use kvorum_client::{Hints, Unanswered};

use crate::internal::advice;

/// A row for each queue of hints.
pub fn text(hints: &Hints) -> String {
    if hints.queues.is_empty() {
        let none = match (hints.answered, hints.unanswered.len()) {
            (0, _) => "",
            (_, 0) => "no pending hints\n",
            _ => "no pending hints on the members that responded\n",
        };
        return none.to_owned();
    }
    let mut table = Table::new([
        ("NODE", Align::Left),
        ("TARGET", Align::Left),
        ("COUNT", Align::Right),
        ("BYTES", Align::Right),
        ("OLDEST", Align::Right),
    ]);
    for queue in &hints.queues {
        table.row([
            Cell::from(&queue.holder),
            Cell::from(&queue.target),
            Cell::from(queue.count),
            Cell::from(size(queue.bytes)),
            Cell::from(age(age_ms(queue.oldest_age))),
        ]);
    }
    table.render(false)
}

/// Formats the note for a member whose hints are missing from the table.
pub fn unresponsive_note(member: &Unanswered) -> String {
    let Unanswered { name, state, error } = member;
    format!(
        "note: the hints of {}, which is {state}, are not shown: {error}",
        quoted(name.as_bytes())
    )
}

/// Fails only for members that are up: those that are down are not expected to respond.
pub fn unresponsive_failure(unanswered: &[Unanswered]) -> Option<Failure> {
    let up = unanswered.iter().filter(|member| member.is_live());
    let names: Vec<String> = up.map(|member| quoted(member.name.as_bytes())).collect();
    let advice = advice::for_unanswered(unanswered);
    let message = || format!("cannot get the hints of {}; {advice}", names.join(", "));
    (!names.is_empty()).then(|| Failure::new(Exit::Unavailable, message()))
}

fn age_ms(age: std::time::Duration) -> u64 {
    u64::try_from(age.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kvorum_client::{Error, HintQueue};

    use super::*;

    fn hints(queues: Vec<HintQueue>, answered: usize, unanswered: &[(&str, &str)]) -> Hints {
        let member = |&(name, state): &(&str, &str)| Unanswered {
            name: name.into(),
            state: state.into(),
            error: Error::TimedOut {
                endpoint: "a:1".into(),
                message: "a:1 did not respond within 5.0 s".into(),
            },
        };
        Hints { queues, answered, unanswered: unanswered.iter().map(member).collect() }
    }

    fn queues() -> Vec<HintQueue> {
        let queue = |holder: &str, count: u64, oldest_age| HintQueue {
            holder: holder.into(),
            target: "n3".into(),
            count,
            bytes: count * 1000,
            owed: 1,
            oldest_age,
        };
        vec![
            queue("n1", 12, Duration::from_millis(2100)),
            queue("long-name", 3456, Duration::from_secs(300)),
        ]
    }

    #[test]
    fn text_output_is_aligned() {
        let expected = concat!(
            "NODE       TARGET  COUNT    BYTES  OLDEST\n",
            "n1         n3         12  12.0 kB   2.1 s\n",
            "long-name  n3       3456   3.5 MB   5 min\n",
        );
        assert_eq!(text(&hints(queues(), 2, &[("n3", "down")])), expected);
    }

    #[test]
    fn no_hints_is_reported_only_for_responding_members() {
        assert_eq!(text(&hints(Vec::new(), 3, &[])), "no pending hints\n");
        let some = text(&hints(Vec::new(), 2, &[("n3", "down")]));
        assert_eq!(some, "no pending hints on the members that responded\n");
        assert_eq!(text(&hints(Vec::new(), 0, &[("n3", "up")])), "", "no member responded");
    }

    #[test]
    fn json_shape_is_stable() {
        let text = serde_json::to_string(&hints(queues(), 2, &[("n3", "down")])).unwrap();
        let expected = concat!(
            r#"{"hints":[{"holder":"n1","target":"n3","count":12,"bytes":12000,"#,
            r#""oldest_age_ms":2100,"owed":1},"#,
            r#"{"holder":"long-name","target":"n3","count":3456,"bytes":3456000,"#,
            r#""oldest_age_ms":300000,"owed":1}],"silent":["n3"]}"#
        );
        assert_eq!(text, expected);
        assert_eq!(
            serde_json::to_string(&hints(Vec::new(), 3, &[])).unwrap(),
            r#"{"hints":[],"silent":[]}"#
        );
    }

    #[test]
    fn unresponsive_members_are_listed_and_fail_if_up() {
        let hints =
            hints(queues(), 2, &[("n3", "down"), ("n4", "up"), ("n5", "suspect"), ("n6", "up")]);
        let note = unresponsive_note(&hints.unanswered[0]);
        assert!(
            note.starts_with(
                "note: the hints of `n3`, which is down, are not shown: timed out: a:1"
            ),
            "{note}"
        );
        assert!(unresponsive_failure(&hints.unanswered[..1]).is_none());
        let Some(Failure::Said(exit, message)) = unresponsive_failure(&hints.unanswered) else {
            panic!("n4 is up")
        };
        assert_eq!((exit, exit as u8), (Exit::Unavailable, 3));
        assert_eq!(message, "cannot get the hints of `n4`, `n6`; see kvctl status, and try again");
    }
}
