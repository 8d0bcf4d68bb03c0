use kvorum_ring::Partitions;

use super::*;

/// Nodes 1, 2, ... at these `dc/rack` locations.
fn layout(replication: &str, locations: &str) -> Layout {
    let members = (1..).zip(locations.split(' ')).map(|(id, at)| member(id, at)).collect();
    Layout::found(Partitions::new(64).unwrap(), &replication.parse().unwrap(), members).unwrap()
}

fn member(id: u64, location: &str) -> LayoutMember {
    let (dc, rack) = location.split_once('/').unwrap_or((location, "r"));
    let name = format!("n{id}").into();
    LayoutMember { id: NodeId(id), name, dc: dc.into(), rack: rack.into(), weight: 1 }
}

fn replicate(replication: &str) -> LayoutChange {
    LayoutChange::Replicate(replication.parse().unwrap())
}

fn leave(nodes: &[u64]) -> LayoutChange {
    LayoutChange::Leave(nodes.iter().copied().map(NodeId).collect())
}

fn set(node: u64, dc: Option<&str>, rack: Option<&str>) -> LayoutChange {
    let (dc, rack) = (dc.map(Into::into), rack.map(Into::into));
    LayoutChange::Set { node: NodeId(node), weight: None, dc, rack }
}

fn replace(old: u64, location: &str) -> LayoutChange {
    LayoutChange::Replace { old: NodeId(old), is_lost: false, new: member(99, location) }
}

const TWO_CENTRES: (&str, &str) = ("paris=2,rome=2", "paris paris rome rome");
const THREE_RACKS: (&str, &str) = ("3", "dc/a dc/a dc/b dc/b dc/c dc/c");
const ODD_RACK: (&str, &str) = ("3", "dc/a dc/a dc/a dc/b dc/b dc/b dc/rack1");

#[test]
fn changes_that_reduce_the_number_or_spread_of_replicas_are_rejected() {
    for ((replication, locations), change, why) in [
        (TWO_CENTRES, replicate("paris=2,roma=2"), "rome would lose all its replicas"),
        (TWO_CENTRES, replicate("paris=2"), "rome would lose all its replicas"),
        (TWO_CENTRES, replicate("paris=2,rome=0"), "rome would lose all its replicas"),
        (TWO_CENTRES, replicate("1"), "in paris would drop from 2 to 1"),
        (TWO_CENTRES, leave(&[3]), "in rome would drop from 2 to 1"),
        (TWO_CENTRES, set(3, Some("paris"), None), "in rome would drop from 2 to 1"),
        (TWO_CENTRES, replace(3, "paris"), "in rome would drop from 2 to 1"),
        (("3", "paris paris paris rome"), leave(&[1, 2, 3]), "in paris would drop from 3 to 0"),
        (THREE_RACKS, set(1, Some("cd"), None), "no data centre cd"),
        (THREE_RACKS, replace(1, "cd/a"), "no data centre cd"),
        (THREE_RACKS, leave(&[5, 6]), "2 of 3 racks"),
        (("3", "dc/a dc/b dc/c"), set(3, None, Some("a")), "2 of 3 racks"),
        (("3", "dc/a dc/b dc/c"), replace(3, "dc/rack1"), ""),
    ] {
        let outcome = layout(replication, locations).safely_changed(&change, RowVersion(2));
        let error = outcome.err().map_or_default(|error| error.to_string());
        assert!(error.contains(why) && error.is_empty() == why.is_empty(), "{change:?}: {error}");
    }
}

#[test]
fn the_documented_procedures_need_no_force() {
    for ((replication, locations), changes) in [
        (TWO_CENTRES, vec![leave(&[3, 4]), replicate("paris=2")]),
        (
            TWO_CENTRES,
            vec![replicate("paris=2,rome=2,oslo=1"), LayoutChange::Add(vec![member(9, "oslo")])],
        ),
        (TWO_CENTRES, vec![LayoutChange::Remove { node: NodeId(3), is_forced: false }]),
        (THREE_RACKS, vec![leave(&[1]), replicate("4"), replace(3, "dc/b")]),
        (ODD_RACK, vec![set(7, None, Some("a"))]),
    ] {
        changes.iter().fold(layout(replication, locations), |layout, change| {
            layout
                .safely_changed(change, RowVersion(2))
                .unwrap_or_else(|e| panic!("{change:?}: {e}"))
        });
    }
}

#[test]
fn a_rack_that_distorts_the_shares_is_reported_with_the_fix() {
    let [warning] = &layout(ODD_RACK.0, ODD_RACK.1).rack_warnings()[..] else { panic!() };
    assert!(warning.contains("n7 gets 64 partitions where its weight calls for 27"), "{warning}");
    assert!(warning.contains("`kvctl node set n7 --rack RACK`"), "{warning}");
    for (replication, locations) in [THREE_RACKS, TWO_CENTRES, ("3", "dc/a dc/a dc/b")] {
        assert_eq!(layout(replication, locations).rack_warnings(), [""; 0]);
    }
    let heavy = LayoutChange::Set { node: NodeId(1), weight: Some(100), dc: None, rack: None };
    let weighted = layout("3", "dc dc dc dc dc").changed(&heavy, RowVersion(2)).unwrap();
    assert_eq!(weighted.rack_warnings(), [""; 0], "uneven weights alone do not trigger a warning");
}
