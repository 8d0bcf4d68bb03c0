//! The text of `kvctl verify`.

use kvorum_cli::internal::{Align, Cell, Table, quoted, size};
use kvorum_cli::{Exit, Failure, one_line};
use kvorum_client::{Unanswered, Verification, VerifiedNode};

use crate::internal::advice;

/// A row for each node, and then the corruption that was found.
pub fn text(report: &Verification) -> String {
    if report.nodes.is_empty() {
        return String::new();
    }
    let mut table = Table::new([
        ("NODE", Align::Left),
        ("TABLES", Align::Right),
        ("BYTES", Align::Right),
        ("RESULT", Align::Left),
    ]);
    let mut lines = String::new();
    for VerifiedNode { name, tables, bytes, damage, note } in &report.nodes {
        let result = match damage.len() {
            0 => "ok".to_owned(),
            count => format!("{count} corrupt"),
        };
        table.row([Cell::from(name), (*tables).into(), size(*bytes).into(), result.into()]);
        for line in damage.iter().chain(Some(note).filter(|note| !note.is_empty())) {
            lines += &format!("{name}: {}\n", one_line(line));
        }
    }
    table.render(false) + &lines
}

/// Formats the note for a member that was not checked.
pub fn unresponsive_note(member: &Unanswered) -> String {
    let Unanswered { name, state, error } = member;
    format!("note: {}, which is {state}, was not checked: {error}", quoted(name.as_bytes()))
}

/// Corruption takes precedence over unresponsive members, because retrying does not fix it.
pub fn failure(report: &Verification) -> Option<Failure> {
    let names = |names: Vec<&String>| {
        let quoted: Vec<String> = names.iter().map(|name| quoted(name.as_bytes())).collect();
        quoted.join(", ")
    };
    let corrupt = report.nodes.iter().filter(|node| !node.damage.is_empty());
    let corrupt: Vec<&String> = corrupt.map(|node| &node.name).collect();
    if !corrupt.is_empty() {
        let message = format!(
            "corruption found on {}; a node repairs itself automatically if other replicas exist: \
             see its log, and kvctl status",
            names(corrupt)
        );
        return Some(Failure::new(Exit::Other, message));
    }
    let unresponsive: Vec<&String> = report.unanswered.iter().map(|member| &member.name).collect();
    let advice = advice::for_unanswered(&report.unanswered);
    let message = || format!("cannot check {}; {advice}", names(unresponsive));
    (!report.unanswered.is_empty()).then(|| Failure::new(Exit::Unavailable, message()))
}

#[cfg(test)]
mod tests {
    use kvorum_client::Error;

    use super::*;

    fn report(damage: &[&str], unresponsive: &[&str]) -> Verification {
        let node = |name: &str, damage: &[&str], note: &str| VerifiedNode {
            name: name.into(),
            tables: 12,
            bytes: 34_000_000,
            damage: damage.iter().map(|&what| what.to_owned()).collect(),
            note: note.into(),
        };
        let member = |&name: &&str| Unanswered {
            name: name.into(),
            state: "down".into(),
            error: Error::TimedOut { endpoint: "a:1".into(), message: "no response".into() },
        };
        Verification {
            nodes: vec![node("n1", &[], "a note"), node("n2", damage, "")],
            unanswered: unresponsive.iter().map(member).collect(),
        }
    }

    fn exit(report: &Verification) -> u8 {
        failure(report).map_or(0, |failure| match failure {
            Failure::Said(exit, _) => exit as u8,
            other => panic!("{other:?}"),
        })
    }

    #[test]
    fn text_shows_totals_per_node_then_corruption() {
        let expected = concat!(
            "NODE  TABLES    BYTES  RESULT\n",
            "n1        12  34.0 MB  ok\n",
            "n2        12  34.0 MB  1 corrupt\n",
            "n1: a note\n",
            "n2: 000007.table is corrupt at byte 9\n",
        );
        assert_eq!(text(&report(&["000007.table is corrupt at byte 9"], &[])), expected);
    }

    #[test]
    fn corruption_outranks_unresponsive_members_in_the_exit_code() {
        assert_eq!(exit(&report(&[], &[])), 0);
        assert_eq!(exit(&report(&[], &["n3"])), 3);
        assert_eq!(exit(&report(&["bad"], &["n3"])), 5);
    }

    #[test]
    fn json_shape_is_stable() {
        let report = report(&["bad"], &["n3"]);
        let expected = concat!(
            r#"{"sound":false,"nodes":[{"name":"n1","tables":12,"bytes":34000000,"damage":[],"#,
            r#""note":"a note"},{"name":"n2","tables":12,"bytes":34000000,"damage":["bad"],"#,
            r#""note":""}],"silent":["n3"]}"#
        );
        assert_eq!(serde_json::to_string(&report).unwrap(), expected);
    }
}
