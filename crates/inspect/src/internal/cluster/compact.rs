//! The text of `kvctl compact`.

use kvorum_cli::internal::{Align, Cell, Table, quoted, size};
use kvorum_cli::{Exit, Failure};
use kvorum_client::{Compaction, Error, Unanswered};

use crate::internal::advice;

/// Each node's size before and after.
pub fn text(report: &Compaction) -> String {
    if report.nodes.is_empty() {
        return String::new();
    }
    let mut table = Table::new([
        ("NODE", Align::Left),
        ("BEFORE", Align::Right),
        ("AFTER", Align::Right),
        ("RECLAIMED", Align::Right),
    ]);
    for node in &report.nodes {
        let (before, after) = (node.bytes_before, node.bytes_after);
        let reclaimed = size(before.saturating_sub(after)).into();
        table.row([Cell::from(&node.name), size(before).into(), size(after).into(), reclaimed]);
    }
    table.render(false)
}

/// Formats the note for a member that was not compacted.
pub fn note(Unanswered { name, state, error }: &Unanswered) -> String {
    let name = quoted(name.as_bytes());
    match error {
        Error::Protocol { message, .. } => format!("note: {name} was not compacted: {message}"),
        _ => format!("note: {name}, which is {state}, was not compacted: {error}"),
    }
}

/// Failures that a retry does not fix take precedence over unresponsive members.
pub fn failure(members: &[Unanswered]) -> Option<Failure> {
    let any = |is_kind: fn(&Error) -> bool| members.iter().any(|member| is_kind(&member.error));
    let (exit, advice) = if any(|error| matches!(error, Error::Invalid { .. })) {
        (Exit::Other, "see the log of each node that failed")
    } else if any(|error| matches!(error, Error::Protocol { .. })) {
        (Exit::Other, "upgrade the nodes that are too old for this command")
    } else {
        (Exit::Unavailable, advice::for_unanswered(members))
    };
    let names: Vec<String> = members.iter().map(|it| quoted(it.name.as_bytes())).collect();
    let message = format!("cannot compact {}; {advice}", names.join(", "));
    (!members.is_empty()).then(|| Failure::new(exit, message))
}

#[cfg(test)]
mod tests {
    use kvorum_client::CompactedNode;

    use super::*;

    fn member(name: &str, error: fn(String, String) -> Error) -> Unanswered {
        Unanswered { name: name.into(), state: "up".into(), error: error("a:1".into(), "".into()) }
    }

    fn slow() -> Unanswered {
        member("n2", |endpoint, message| Error::TimedOut { endpoint, message })
    }

    #[test]
    fn text_and_json_show_the_sizes_of_each_node() {
        let mut node = CompactedNode::default();
        (node.name, node.bytes_before, node.bytes_after) = ("n1".into(), 34_000_000, 12_000_000);
        let mut report = Compaction::default();
        (report.nodes, report.unanswered) = (vec![node], vec![slow()]);
        let expected = "NODE   BEFORE    AFTER  RECLAIMED\nn1    34.0 MB  12.0 MB    22.0 MB\n";
        assert_eq!(text(&report), expected);
        let expected = concat!(
            r#"{"nodes":[{"name":"n1","bytes_before":34000000,"bytes_after":12000000}],"#,
            r#""failed":["n2"]}"#
        );
        assert_eq!(serde_json::to_string(&report).unwrap(), expected);
    }

    #[test]
    fn an_old_node_outranks_an_unresponsive_one_in_the_exit_code() {
        let old = member("n3", |endpoint, message| Error::Protocol { endpoint, message });
        assert!(failure(&[]).is_none());
        assert!(matches!(failure(&[slow()]), Some(Failure::Said(Exit::Unavailable, _))));
        let Some(Failure::Said(Exit::Other, message)) = failure(&[slow(), old]) else { panic!() };
        assert!(message.contains("n3") && message.contains("upgrade"), "{message}");
    }
}
