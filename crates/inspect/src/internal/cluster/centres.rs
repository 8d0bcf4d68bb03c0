//! The warning that keyspaces would not survive the loss of a data centre. Such a layout may be
//! deliberate, so it is no problem for `health`.

use kvorum_client::{Keyspace, Layout, Level};

/// The most keyspaces that the warning names.
const MAX_NAMES: usize = 10;
const ADVICE: &str = "To survive it, use at least three data centres, each with fewer than half of \
                      the replicas, such as 2, 2 and 1";

/// The loss of a data centre that leaves no majority of the replicas.
struct Loss {
    /// The data centres of which any one causes it, joined by `or`.
    centres: String,
    left: u32,
    total: u32,
}

impl Loss {
    /// Judges the target placement, because a data centre with few nodes holds fewer replicas than
    /// its replication factor. Replicas in only one data centre need no warning.
    fn of(layout: &Layout, replication: &str) -> Option<Loss> {
        let mut centres = layout.replicas_by_centre(replication);
        if centres.len() < 2 {
            return None;
        }
        let total: u32 = centres.values().sum();
        centres.retain(|_, replicas| 2 * *replicas >= total);
        let left = total - centres.values().next()?;
        Some(Loss { centres: Vec::from_iter(centres.into_keys()).join(" or "), left, total })
    }
}

/// The warning for a strong keyspace with its own replication, if it needs one.
pub fn describe_keyspace(layout: &Layout, keyspace: &Keyspace) -> Option<String> {
    let Loss { centres, left, total } = Loss::of(layout, &keyspace.replication)?;
    Some(format!(
        "keyspace `{}` stops if data centre {centres} is lost: that leaves {left} of {total} \
         replicas, and it needs a majority. {ADVICE}",
        keyspace.name
    ))
}

/// The warning for the keyspaces with the cluster's replication, if they need one.
pub fn describe(layout: &Layout, keyspaces: &[Keyspace]) -> Option<String> {
    let Loss { centres, left, total } = Loss::of(layout, &layout.replication)?;
    let which = if layout.pools.is_empty() { "" } else { "with the cluster's replication, " };
    let mut warning = format!(
        "{which}strong keyspaces and the Redis port stop if data centre {centres} is lost: that \
         leaves {left} of {total} replicas, and they need a majority. {ADVICE}; see `kvctl layout \
         replicate`"
    );
    let stopping = keyspaces.iter().filter(|keyspace| {
        !keyspace.is_strong()
            && !keyspace.has_own_replication()
            && (needs_more(keyspace.read, left) || needs_more(keyspace.write, left))
    });
    let mut names: Vec<String> = stopping.map(|keyspace| format!("`{}`", keyspace.name)).collect();
    if names.len() > MAX_NAMES {
        let more = names.split_off(MAX_NAMES).len();
        names.push(format!("and {more} more"));
    }
    if !names.is_empty() {
        warning.push_str(&format!(
            ". These keyspaces stop too: {}. Instead of a third data centre, each can have local \
             levels, with which reads can miss writes from other data centres: `kvctl keyspace \
             alter NAME -r local_quorum -w local_quorum`",
            names.join(", ")
        ));
    }
    Some(warning)
}

/// Whether a keyspace's level needs more than the `left` replicas, which are no majority.
fn needs_more(level: Option<Level>, left: u32) -> bool {
    match level {
        Some(Level::LocalQuorum | Level::One) => false,
        Some(Level::Two) => left < 2,
        Some(Level::Three) => left < 3,
        Some(Level::Number(number)) => left < u32::from(number.get()),
        None | Some(Level::Quorum | Level::EachQuorum | Level::All) => true,
    }
}

#[cfg(test)]
mod tests {
    use kvorum_client::LayoutNode;

    use super::*;

    /// The warning for data centres `a`, `b` and so on, which hold these numbers of replicas.
    fn warning(replicas: &[u32]) -> Option<String> {
        describe(&layout(replicas), &[])
    }

    fn layout(replicas: &[u32]) -> Layout {
        let nodes = ('a'..).zip(replicas).flat_map(|(dc, replicas)| {
            (0..4).map(move |number| LayoutNode {
                name: format!("{dc}{number}"),
                id: String::new(),
                dc: dc.to_string(),
                rack: String::new(),
                weight: 1,
                state: "up".into(),
                partitions: 0,
                wanted: replicas * 4,
            })
        });
        let factors = ('a'..).zip(replicas).map(|(dc, replicas)| format!("{dc}={replicas}"));
        Layout {
            epoch: 1,
            partitions: 16,
            replication: Vec::from_iter(factors).join(","),
            pools: Vec::new(),
            nodes: nodes.collect(),
            moves: Vec::new(),
            bytes: 0,
            warnings: Vec::new(),
            answered_by: String::new(),
        }
    }

    #[test]
    fn keyspaces_whose_levels_need_the_lost_data_centre_are_named() {
        let keyspace = |name: &str, read, write| {
            let mut keyspace = Keyspace::default();
            keyspace.name = name.into();
            keyspace.read = read;
            keyspace.write = write;
            keyspace
        };
        let local = Some(Level::LocalQuorum);
        let keyspaces = [
            keyspace("default", None, None),
            keyspace("local", local, local),
            keyspace("each", local, Some(Level::EachQuorum)),
            keyspace("three", Some(Level::One), Some(Level::Three)),
        ];
        let warning = describe(&layout(&[3, 3]), &keyspaces).unwrap();
        assert!(warning.contains("stop too: `default`, `each`. Instead of"), "{warning}");
        let warning = describe(&layout(&[3, 3]), &keyspaces[1..2]).unwrap();
        assert!(!warning.contains("stop too"), "{warning}");
    }

    #[test]
    fn a_keyspace_with_its_own_replication_is_judged_by_that() {
        let warning = |replication: &str| {
            let mut ledger = Keyspace::default();
            ledger.replication = replication.into();
            describe_keyspace(&layout(&[1, 1, 1]), &ledger)
        };
        assert!(warning("a=3,b=2").unwrap().contains("centre a is lost: that leaves 2 of 5 "));
        assert_eq!(warning("a=3"), None);
        assert_eq!(warning("2"), None);
    }

    #[test]
    fn data_centres_with_at_least_half_of_the_replicas_are_named() {
        for (replicas, words) in [
            (&[2, 2][..], "centre a or b is lost: that leaves 2 of 4 "),
            (&[1, 2], "centre b is lost: that leaves 1 of 3 "),
            (&[3, 1, 1], "centre a is lost: that leaves 2 of 5 "),
            (&[1, 1, 2], "centre c is lost: that leaves 2 of 4 "),
        ] {
            let warning = warning(replicas).unwrap();
            assert!(warning.contains(words), "{warning}");
        }
        for replicas in [&[][..], &[3], &[3, 0], &[1, 1, 1], &[2, 2, 1], &[3, 3, 1]] {
            assert_eq!(warning(replicas), None, "{replicas:?}");
        }
    }
}
