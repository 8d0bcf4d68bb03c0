//! Why journals cannot be split. The member that has found that out gossips it, so that every node
//! warns of it.

use kvorum_cluster::{UNSPLIT_LABEL, View};
use kvorum_record::KeyspaceId;

/// More would not fit into a label.
const MAX_JOURNALS: usize = 10;

/// Why a journal cannot be split.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// One key has most of its data or calls.
    OneKey,
    /// Too many calls would cross any boundary.
    UsedTogether,
    /// The keyspace has reached the limit of journals or ranges.
    Limit,
    /// Its load can be divided, but no thread is idle. `autoscale` then adds a node.
    AllBusy,
}

impl Obstacle {
    const ALL: [Self; 4] = [Self::OneKey, Self::UsedTogether, Self::Limit, Self::AllBusy];

    fn word(self) -> &'static str {
        match self {
            Self::OneKey => "key",
            Self::UsedTogether => "together",
            Self::Limit => "limit",
            Self::AllBusy => "busy",
        }
    }
}

/// Takes the keyspace and the partition of each journal.
pub(crate) fn label(stuck: impl Iterator<Item = (KeyspaceId, u32, Obstacle)>) -> String {
    let word = |(keyspace, journal, why): (KeyspaceId, u32, Obstacle)| {
        format!("{}:{journal}:{}", keyspace.0, why.word())
    };
    stuck.take(MAX_JOURNALS).map(word).collect::<Vec<_>>().join(" ")
}

pub(crate) fn warnings(view: &View) -> Vec<String> {
    let words = view.label_words(UNSPLIT_LABEL);
    let mut warnings: Vec<_> = words.filter_map(|word| warning(view, word)).collect();
    warnings.dedup();
    warnings
}

fn warning(view: &View, word: &str) -> Option<String> {
    let mut parts = word.split(':');
    let keyspace = &view.catalog.by_id(KeyspaceId(parts.next()?.parse().ok()?))?.name;
    let partition: u32 = parts.next()?.parse().ok()?;
    let named = parts.next()?;
    let why = match Obstacle::ALL.into_iter().find(|obstacle| obstacle.word() == named)? {
        Obstacle::OneKey => {
            "one key has most of its data or calls; see `kvctl bigkeys` and `kvctl hotkeys`"
                .to_owned()
        }
        Obstacle::UsedTogether => format!(
            "its keys are used together, and would be slower apart; `kvctl keyspace split \
             {keyspace} KEY` divides them anyway"
        ),
        Obstacle::AllBusy => "all other threads are busy too; add a node".to_owned(),
        Obstacle::Limit => {
            return Some(format!(
                "{keyspace} has journals that are too large or too busy, but has reached the limit \
                 of journals or ranges; let small ranges merge with `kvctl keyspace unpin \
                 {keyspace} --all`, or raise its `--split-size`"
            ));
        }
    };
    Some(format!(
        "partition {partition} of {keyspace} is too large or too busy, and cannot be split: {why}"
    ))
}
