//! What the members say about each other, and the problems that follow from it. Gossip alone needs
//! time to notice a stop, and misses a node that sends heartbeats but cannot be reached.

use kvorum_control::{Problem, ProblemKind};
use kvorum_monitor::answer;
use kvorum_record::NodeId;

use super::Gathered;

/// Whether a node serves, and what it knows of the other members.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ContactsReport {
    pub(crate) node: NodeId,
    /// Why it serves no data.
    pub(crate) not_ready: Option<String>,
    /// The members whose planned stop it knows of, which may include itself.
    pub(crate) stopping: Vec<NodeId>,
    /// The members that it has no connection to, or considers down.
    pub(crate) unreachable: Vec<NodeId>,
}

impl Gathered<Vec<ContactsReport>> {
    /// Whether a member has failed to answer.
    pub(crate) fn is_silent(&self, id: NodeId) -> bool {
        let id = id.to_string();
        self.members.iter().any(|member| member.id == id && member.answer == answer::NO_ANSWER)
    }

    /// Whether a member says that it serves no data, or is about to stop.
    pub(crate) fn has_withdrawn(&self, id: NodeId) -> bool {
        let own = self.content.iter().find(|report| report.node == id);
        own.is_some_and(|report| report.not_ready.is_some() || report.stopping.contains(&id))
    }

    /// Why requests cannot count on a member. One of an older version only has to answer.
    pub(crate) fn problem_of(&self, id: NodeId) -> Option<Problem> {
        let respondent = |id: NodeId| self.members.iter().find(|it| it.id == id.to_string());
        let member = respondent(id)?;
        let own = self.content.iter().find(|report| report.node == id);
        let deaf_to = self.content.iter().find(|report| report.unreachable.contains(&id));
        let (kind, condition) = if member.answer == answer::NO_ANSWER {
            let why = member.error.as_deref().unwrap_or_default();
            (ProblemKind::NodeDown, format!("does not answer {}: {why}", self.answered_by))
        } else if own.is_some_and(|report| report.stopping.contains(&id)) {
            (ProblemKind::NodeDown, "is stopping".to_owned())
        } else if let Some(why) = own.and_then(|report| report.not_ready.as_ref()) {
            (ProblemKind::NotReady, format!("serves no data: {why}"))
        } else {
            let peer = &respondent(deaf_to?.node)?.name;
            let advice = "if that lasts, check the network and the firewall of its peer port";
            (ProblemKind::NodeDown, format!("cannot be reached by {peer}; {advice}"))
        };
        let message = format!("{} {condition}", member.name);
        Some(Problem { kind, node: Some(member.name.clone()), message })
    }
}

#[cfg(test)]
mod tests {
    use kvorum_monitor::Respondent;

    use super::*;

    fn gathered(answers: [&str; 3]) -> Gathered<Vec<ContactsReport>> {
        let member = |(number, answer): (u64, &str)| {
            let mut member = Respondent::default();
            member.name = format!("n{number}");
            member.id = NodeId(number).to_string();
            member.state = "up".to_owned();
            member.answer = answer.to_owned();
            member.error = Some("it did not answer in time".to_owned());
            member
        };
        let report = |(number, _): (u64, &str)| ContactsReport {
            node: NodeId(number),
            not_ready: None,
            stopping: Vec::new(),
            unreachable: Vec::new(),
        };
        let answered = (1..).zip(answers).filter(|(_, answer)| *answer == answer::ANSWERED);
        Gathered {
            answered_by: "n1".to_owned(),
            members: (1..).zip(answers).map(member).collect(),
            content: answered.map(report).collect(),
        }
    }

    fn messages(gathered: &Gathered<Vec<ContactsReport>>) -> Vec<String> {
        let problems = (1..=3).filter_map(|number| gathered.problem_of(NodeId(number)));
        problems.map(|problem| problem.message).collect()
    }

    #[test]
    fn a_member_must_answer_even_if_gossip_says_that_it_is_up() {
        let gathered = gathered([answer::ANSWERED, answer::OLDER_VERSION, answer::NO_ANSWER]);
        assert_eq!(messages(&gathered), ["n3 does not answer n1: it did not answer in time"]);
    }

    #[test]
    fn a_member_that_answers_must_serve_and_be_reachable_for_all() {
        let mut gathered = gathered([answer::ANSWERED; 3]);
        assert!(messages(&gathered).is_empty());
        gathered.content[0].stopping.push(NodeId(1));
        gathered.content[1].not_ready = Some("it is starting".to_owned());
        gathered.content[1].unreachable.push(NodeId(3));
        let messages = messages(&gathered);
        assert_eq!(messages[..2], ["n1 is stopping", "n2 serves no data: it is starting"]);
        assert!(messages[2].starts_with("n3 cannot be reached by n2; "), "{messages:?}");
    }
}
