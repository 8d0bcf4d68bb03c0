//! Why moves make no progress. The member that surveys the journals gossips that, so that every
//! node warns of it.

use std::collections::BTreeMap;

use kvorum_cluster::{Replica, View};
use kvorum_journal::{MoveWait, Range};
use kvorum_record::KeyspaceId;
use kvorum_ring::PartitionId;

use crate::survey::{Move, Survey};

/// The gossip label that names the moves which wait. Each word is `KEYSPACE_ID:SOURCE:TARGET:WAIT`,
/// with the number of a [`MoveWait`].
pub const WAITING_MOVES_LABEL: &str = "waiting-moves";
/// More would not fit into a label.
const MAX_MOVES: usize = 10;

/// The running moves of all keyspaces, as of their last surveys.
#[derive(Debug, Default)]
pub struct Waits {
    /// By the storage id of their keyspace.
    moves: BTreeMap<KeyspaceId, Vec<Move>>,
}

impl Waits {
    /// Forgets the keyspaces that this node no longer surveys.
    pub fn start_pass(&mut self, view: &View) {
        let is_responsible = view.is_first_member();
        self.moves.retain(|id, _| {
            is_responsible
                && view.catalog.by_storage_id(*id).is_some()
                && view.catalog.ranges(*id).is_some()
        });
    }

    /// Notes the moves of one keyspace.
    pub fn on_survey(&mut self, survey: &Survey) {
        let known = self.moves.entry(survey.storage_id).or_default();
        // Only its target knows of a move, so the move of a silent target is kept from before.
        known.retain(|running| {
            !survey.reports.contains_key(&running.target)
                && survey.ranges.owner(&running.range.start) == running.source
        });
        for silent in known.iter_mut() {
            silent.wait = MoveWait::Target;
        }
        known.extend(survey.moves());
    }

    /// The value of [`WAITING_MOVES_LABEL`]. A rate limit is no reason for a warning.
    #[must_use]
    pub fn label(&self, view: &View) -> String {
        let mut words = Vec::new();
        for (storage_id, moves) in &self.moves {
            let Some(keyspace) = view.catalog.by_storage_id(*storage_id) else { continue };
            for Move { source, target, wait, .. } in moves {
                if !matches!(wait, MoveWait::Nothing | MoveWait::Rate) {
                    words.push(format!("{}:{source}:{target}:{}", keyspace.id.0, i32::from(*wait)));
                }
            }
        }
        words.truncate(MAX_MOVES);
        words.join(" ")
    }
}

impl Move {
    /// Why this move of a keyspace waits, with the remedy; `None` if it makes progress.
    #[must_use]
    pub fn obstacle(&self, view: &View, keyspace: KeyspaceId) -> Option<String> {
        let Self { source, target, .. } = *self;
        Some(match self.wait {
            MoveWait::Nothing => return None,
            MoveWait::Source => unavailable(view, source),
            MoveWait::Target => unavailable(view, target),
            MoveWait::Space if view.catalog.conversion_of(keyspace).is_some() => {
                "the keyspace is being converted".to_owned()
            }
            MoveWait::Space => match names(view, target, |replica| view.is_disk_full(replica.id)) {
                Some(full) => format!("the disk of {full} is full; free some space"),
                None => format!("partition {target} has too few replicas with free disk space"),
            },
            MoveWait::Rate => {
                "it yields to requests, or to the limit of `kvctl layout rate`".to_owned()
            }
            MoveWait::Leftovers => {
                format!("partition {target} is still deleting an older copy of its keys")
            }
            MoveWait::Locks => "transactions or uploads hold its keys all the time".to_owned(),
            MoveWait::Notices => {
                format!("partition {source} has yet to deliver messages to a slow subscriber")
            }
            MoveWait::Changes => {
                "its keys change faster than they are copied; slow their writers down".to_owned()
            }
        })
    }
}

pub(crate) fn warnings(view: &View) -> Vec<String> {
    let words = view.label_words(WAITING_MOVES_LABEL);
    let mut warnings: Vec<_> = words.filter_map(|word| warning(view, word)).collect();
    warnings.dedup();
    warnings
}

fn warning(view: &View, word: &str) -> Option<String> {
    let mut numbers = word.split(':').map(|part| part.parse::<u32>().ok());
    let keyspace = view.catalog.by_id(KeyspaceId(numbers.next()??))?;
    let source = numbers.next()??;
    let target = numbers.next()??;
    let wait = MoveWait::try_from(i32::try_from(numbers.next()??).ok()?).ok()?;
    let waiting = Move { wait, ..Move::new(Range::default(), source, target) };
    let why = waiting.obstacle(view, keyspace.id)?;
    let name = &keyspace.name;
    let mut text = format!("a move of {name} from partition {source} to {target} waits: {why}");
    // Only its target can cancel a move.
    if wait != MoveWait::Target {
        text += &format!(". `kvctl keyspace cancel {name}` ends it");
    }
    Some(text)
}

fn unavailable(view: &View, partition: u32) -> String {
    match names(view, partition, |replica| !replica.up) {
        Some(down) => format!("partition {partition} does not respond; start {down}"),
        None => format!("partition {partition} does not respond"),
    }
}

/// The names of those replicas of a partition that match; `None` if none does.
fn names(view: &View, partition: u32, matches: impl Fn(&Replica) -> bool) -> Option<String> {
    let replicas = view.replicas(PartitionId(u16::try_from(partition).ok()?));
    let names: Vec<_> = replicas.filter(matches).map(|replica| view.name_of(replica.id)).collect();
    if names.is_empty() { None } else { Some(names.join(" and ")) }
}
