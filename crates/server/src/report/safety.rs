//! Whether the data is safe: which requests work, how many copies remain, and what the next failure
//! would stop. Quorums are judged by [`View::lost_quorums`], as in health and before a stop.

use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_cluster::{Layout, LostQuorums, View};
use kvorum_control::{Problem, ProblemKind, compare_names};
use kvorum_gossip::State;
use kvorum_record::NodeId;
use serde::Serialize;

#[cfg(test)]
mod tests;

/// The most names in one list of a sentence.
const NAMES_SHOWN: usize = 5;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Safety {
    pub(crate) requests: Finding,
    pub(crate) copies: Finding,
    pub(crate) next_failure: Finding,
}

/// The answer to one question: a few words, and the sentences that explain them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Finding {
    pub(crate) severity: Severity,
    pub(crate) summary: String,
    pub(crate) detail: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Severity {
    Safe,
    AtRisk,
    Failing,
}

/// The requests that would fail in addition to those that fail now.
#[derive(Default)]
struct Damage {
    /// The nodes or data centres whose failure would each cause some of it.
    causes: Vec<String>,
    keyspaces: BTreeSet<String>,
    stops_reads: bool,
    stops_writes: bool,
}

impl Safety {
    /// `absent` are the members that serve no data, whatever gossip says of them, and `problems`
    /// those of the health check. `None` without a layout. The cost grows with the product of
    /// members and partitions.
    pub(crate) fn judge(
        view: &View,
        absent: &BTreeSet<NodeId>,
        problems: &[Problem],
    ) -> Option<Self> {
        let layout = view.layout.as_ref()?;
        let lost = view.lost_quorums(absent);
        Some(Self {
            requests: requests(view, layout, &lost, problems),
            copies: copies(view, layout, absent),
            next_failure: next_failure(view, layout, absent, &lost),
        })
    }
}

/// Such as "reads and writes in keyspace `carts`".
pub(crate) fn failing_requests(lost: &LostQuorums<'_>) -> String {
    let kinds = kinds_of_requests(!lost.reads.is_empty(), !lost.writes.is_empty());
    format!("{kinds} in {}", keyspace_list(lost.keyspaces.keys().copied()))
}

fn requests(view: &View, layout: &Layout, lost: &LostQuorums<'_>, problems: &[Problem]) -> Finding {
    let has = |kind| problems.iter().any(|problem| problem.kind == kind);
    let is_starting = problems
        .iter()
        .any(|problem| problem.kind == ProblemKind::NotReady && problem.node.is_none());
    let is_blocked = is_starting
        || has(ProblemKind::DataLost)
        || has(ProblemKind::JournalBlocked)
        || has(ProblemKind::Corrupt);
    let mut finding = if lost.partitions() > 0 {
        let kinds = kinds_of_requests(!lost.reads.is_empty(), !lost.writes.is_empty());
        let mut detail = format!(
            "{} of {} partitions have no quorum for {}.",
            lost.partitions(),
            layout.partition_count(),
            failing_requests(lost)
        );
        if !is_blocked && lost.reads.is_empty() {
            detail += " Reads work, except of a key whose last write too few replicas have.";
        }
        if !is_blocked && lost.keyspaces.len() < view.catalog.keyspaces().len() {
            detail += " The other keyspaces work.";
        }
        Finding { severity: Severity::Failing, summary: format!("{kinds} fail"), detail }
    } else if is_blocked {
        Finding {
            severity: Severity::Failing,
            summary: "some requests fail".to_owned(),
            detail: "The quorums are up, but a problem below blocks requests.".to_owned(),
        }
    } else {
        Finding {
            severity: Severity::Safe,
            summary: "reads and writes work".to_owned(),
            detail: "Every keyspace has a quorum at its own consistency levels.".to_owned(),
        }
    };
    if has(ProblemKind::NoMetadataQuorum) {
        finding.detail += " Keyspaces, users and the layout cannot be changed.";
        if finding.severity == Severity::Safe {
            finding.severity = Severity::AtRisk;
        }
    }
    finding
}

/// Gossip says that a member is behind, but not in which partitions. So none of its copies counts.
fn copies(view: &View, layout: &Layout, absent: &BTreeSet<NodeId>) -> Finding {
    let mut fewest = usize::MAX;
    let mut expected = 0;
    let mut short_partitions = 0;
    let mut missing = BTreeSet::new();
    // A free pool has no data to lose.
    for partition in layout.pools().in_use().flat_map(|pool| layout.partitions_of(pool)) {
        let mut current = 0;
        let mut placed = 0;
        for replica in view.replicas(partition).filter(|replica| !replica.joins) {
            placed += 1;
            let serves = replica.up && !absent.contains(&replica.id);
            if serves && replica.is_complete() && !view.conditions.behind.contains(&replica.id) {
                current += 1;
            } else {
                missing.insert(replica.id);
            }
        }
        if current < placed {
            short_partitions += 1;
        }
        if (current, expected) < (fewest, placed) {
            fewest = current;
            expected = placed;
        }
    }
    let partitions = layout.pools().in_use().count() * layout.hash_space().count() as usize;
    let detail = if short_partitions == 0 {
        format!("All {partitions} partitions have every replica up and current.")
    } else {
        let names = missing.into_iter().map(|id| view.name_of(id));
        format!(
            "{short_partitions} of {partitions} partitions cannot count on their replica on {}.",
            name_list(names.collect(), "or")
        )
    };
    let severity = match fewest {
        0 => Severity::Failing,
        1 => Severity::AtRisk,
        _ if short_partitions > 0 => Severity::AtRisk,
        _ => Severity::Safe,
    };
    let noun = if expected == 1 { "copy" } else { "copies" };
    Finding { severity, summary: format!("{fewest} of {expected} {noun}"), detail }
}

fn next_failure(
    view: &View,
    layout: &Layout,
    absent: &BTreeSet<NodeId>,
    lost: &LostQuorums<'_>,
) -> Finding {
    let mut serving = Vec::new();
    for member in layout.members() {
        let is_up = view.is_up(member.id) && !absent.contains(&member.id);
        if is_up && !layout.is_removed(member.id) && layout.share(member.id) > 0 {
            serving.push(member);
        }
    }
    let mut by_nodes = Damage::default();
    for member in &serving {
        let mut without = absent.clone();
        without.insert(member.id);
        by_nodes.add(&member.name, lost, &view.lost_quorums(&without));
    }
    let mut by_centres = Damage::default();
    let centres: BTreeSet<&str> = serving.iter().map(|member| &*member.dc).collect();
    for centre in &centres {
        let Some(survivor) = serving.iter().find(|member| *member.dc != **centre) else { continue };
        let local = layout.members().iter().filter(|member| *member.dc == **centre);
        let without = local.map(|member| member.id).chain(absent.iter().copied()).collect();
        let after = view_after_outage(view, centre, survivor.id);
        by_centres.add(centre, lost, &after.lost_quorums(&without));
    }

    let mut finding = if !by_nodes.causes.is_empty() {
        Finding {
            severity: Severity::AtRisk,
            summary: format!("stops {}", by_nodes.kinds()),
            detail: by_nodes.describe("The failure of"),
        }
    } else if lost.partitions() > 0 {
        Finding {
            severity: Severity::AtRisk,
            summary: "stops nothing more".to_owned(),
            detail: "No further node is needed for a request that still works.".to_owned(),
        }
    } else {
        Finding {
            severity: Severity::Safe,
            summary: "stops nothing".to_owned(),
            detail: "Any one node may fail.".to_owned(),
        }
    };
    if !by_centres.causes.is_empty() {
        finding.detail += &by_centres.describe(" An outage of data centre");
    } else if centres.len() > 1 && finding.severity == Severity::Safe {
        finding.detail += " So may a whole data centre.";
    }
    finding
}

/// What a member elsewhere would see once a data centre is down. Unlike stopping its nodes, an
/// outage leaves no clients there that need a local quorum.
fn view_after_outage(view: &View, centre: &str, survivor: NodeId) -> View {
    let mut members = view.members.clone();
    for member in view.layout.iter().flat_map(|layout| layout.members()) {
        if *member.dc == *centre
            && let Some(known) = members.get_mut(&member.id)
        {
            known.state = State::Down;
        }
    }
    let catalog = Arc::clone(&view.catalog);
    let mut after =
        View::new(survivor, view.cluster, view.layout.clone(), catalog, members, "", None)
            .with_protocol(view.protocol());
    after.conditions = view.conditions.clone();
    after
}

impl Damage {
    fn add(&mut self, cause: &str, now: &LostQuorums<'_>, then: &LostQuorums<'_>) {
        let stops_reads = then.reads.len() > now.reads.len();
        let stops_writes = then.writes.len() > now.writes.len();
        let mut worse = Vec::new();
        for (name, partitions) in &then.keyspaces {
            if now.keyspaces.get(name).is_none_or(|before| before < partitions) {
                worse.push(*name);
            }
        }
        if worse.is_empty() && !stops_reads && !stops_writes {
            return;
        }
        // Reads can stop in the partitions whose writes already fail, and the other way round.
        if worse.is_empty() {
            worse.extend(then.keyspaces.keys());
        }
        // Another keyspace can stop in the partitions where one already fails.
        let is_same_partitions = !stops_reads && !stops_writes;
        self.stops_reads |= stops_reads || is_same_partitions && !then.reads.is_empty();
        self.stops_writes |= stops_writes || is_same_partitions && !then.writes.is_empty();
        self.keyspaces.extend(worse.into_iter().map(str::to_owned));
        self.causes.push(cause.to_owned());
    }

    fn kinds(&self) -> &'static str {
        kinds_of_requests(self.stops_reads, self.stops_writes)
    }

    fn describe(&self, subject: &str) -> String {
        format!(
            "{subject} {} would stop {} in {}.",
            name_list(self.causes.clone(), "or"),
            self.kinds(),
            keyspace_list(self.keyspaces.iter().map(String::as_str))
        )
    }
}

fn kinds_of_requests(reads: bool, writes: bool) -> &'static str {
    match (reads, writes) {
        (true, false) => "reads",
        (false, true) => "writes",
        _ => "reads and writes",
    }
}

fn keyspace_list<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names: Vec<String> = names.map(|name| format!("`{name}`")).collect();
    let noun = if names.len() == 1 { "keyspace" } else { "keyspaces" };
    format!("{noun} {}", name_list(names, "and"))
}

/// Such as "n1, n2 or n3".
fn name_list(mut names: Vec<String>, conjunction: &str) -> String {
    names.sort_by(|one, other| compare_names(one, other));
    if names.len() > NAMES_SHOWN {
        let others = names.len() - (NAMES_SHOWN - 1);
        names.truncate(NAMES_SHOWN - 1);
        names.push(format!("{others} others"));
    }
    match names.split_last() {
        Some((last, [])) => last.clone(),
        Some((last, rest)) => format!("{} {conjunction} {last}", rest.join(", ")),
        None => String::new(),
    }
}
