use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvorum_cluster::{Layout, LayoutMember, View, ViewMember};
use kvorum_gossip::State;
use kvorum_record::{ActorId, NodeId};
use kvorum_ring::{PartitionId, Partitions, Placement, Replication};

use super::directory::Health::{self, Down, Ready, Suspect};
use super::directory::{Directory, Member};
use super::{cluster, sentinel};
use crate::settings::RedisPort;

/// The directory of the last of three replicas, whose hosts are `a`, `b` and `c`.
fn after(old: &Directory, health: [Health; 3], second: u64) -> Directory {
    seen_by(2, old, health, second)
}

fn empty() -> Directory {
    Directory::empty(NodeId(0), sentinel::names(&BTreeMap::new()))
}

/// The same for any of them. Only that one has a label of the databases that it has taken over.
fn seen_by(index: usize, old: &Directory, health: [Health; 3], second: u64) -> Directory {
    let member = |id: u64| LayoutMember {
        id: NodeId(id),
        name: id.to_string().into(),
        dc: "dc".into(),
        rack: "r".into(),
        weight: 1,
    };
    let layout = Layout::found(
        Partitions::new(1).unwrap(),
        &Replication::PerCentre(3),
        [1, 2, 3].map(member).into(),
    );
    let layout = Arc::new(layout.unwrap());
    let view = |me, members| {
        View::new(me, None, Some(Arc::clone(&layout)), Arc::default(), members, "dc", None)
    };
    let ids: Vec<_> =
        view(NodeId(1), [].into()).replicas(PartitionId(0)).map(|replica| replica.id).collect();
    let nodes = ids.iter().zip(health).zip(["a", "b", "c"]).map(|((id, health), host)| {
        let state = if health == Down { State::Down } else { State::Up };
        let gossiped = ViewMember {
            name: host.into(),
            peer: host.into(),
            client: host.into(),
            actor: ActorId(0),
            dc: "dc".into(),
            state,
            catalog: 0,
        };
        let addresses = RedisPort::ALL.map(|port| (port, (host.to_owned(), 1))).into();
        let taken_over = if *id == ids[index] { old.taken_over() } else { 0 };
        ((*id, gossiped), (*id, Member { health, taken_over, addresses }))
    });
    let (gossiped, members) = nodes.unzip();
    old.next(
        &view(ids[index], gossiped),
        members,
        Placement::Single(PartitionId(0)),
        true,
        Duration::from_secs(second),
    )
}

#[test]
fn clients_are_told_to_switch_only_from_a_node_that_is_down() {
    let mut old = empty();
    for (health, master, switch) in [
        ([Ready, Ready, Ready], Some("a"), None),
        ([Suspect, Ready, Ready], Some("b"), None),
        ([Ready, Ready, Ready], Some("a"), None),
        ([Suspect, Ready, Ready], Some("b"), None),
        ([Down, Ready, Ready], Some("b"), Some("a 1 b 1")),
        ([Ready, Ready, Ready], Some("a"), None),
        ([Ready, Down, Ready], Some("a"), Some("b 1 a 1")),
        ([Ready, Ready, Ready], Some("a"), None),
        ([Ready, Down, Ready], Some("a"), None),
        // A node that is cut off must not attract clients.
        ([Down, Down, Ready], None, None),
    ] {
        let new = after(&old, health, 0);
        let reply = sentinel::run(&new, &["", "get-master-addr-by-name", "db0"].map(Bytes::from));
        let address =
            |host| kvorum_redis::Reply::Array([host, "1"].map(kvorum_redis::Reply::bulk).into());
        assert_eq!(reply.ok(), master.map(address));
        assert_eq!(new.upstream(RedisPort::Standalone).is_none(), master.is_some());
        let events = sentinel::events(&old, &new, 0)
            .into_iter()
            .filter(|(_, event)| event.channel == "+switch-master");
        let expected =
            switch.iter().flat_map(|nodes| [format!("db0 {nodes}"), format!("mymaster {nodes}")]);
        assert_eq!(
            Vec::from_iter(events.map(|(_, event)| event.payload)),
            Vec::from_iter(expected)
        );
        old = new;
    }
}

#[test]
fn a_client_is_redirected_only_to_a_stable_owner() {
    let mut directory = empty();
    for (second, health, expected) in [
        (0, [Ready, Ready, Ready], ""),
        (30, [Ready, Down, Ready], "MOVED 12182 a:1"),
        (31, [Suspect, Ready, Ready], ""),
        (60, [Down, Ready, Ready], ""),
        (61, [Down, Ready, Ready], "MOVED 12182 b:1"),
        (62, [Down, Down, Ready], "CLUSTERDOWN this node does not reach a majority; try another"),
    ] {
        directory = after(&directory, health, second);
        let error =
            cluster::redirection(&directory, ["foo".into()].iter(), Duration::from_secs(second));
        assert_eq!(error.as_ref().map_or("", |error| error.as_str()), expected);
    }
}

#[test]
fn a_node_that_has_taken_over_stays_the_master_while_it_is_healthy() {
    let mut directory = empty();
    for (health, master) in [
        ([Suspect, Ready, Ready], "b"),
        ([Ready, Ready, Ready], "a"),
        ([Down, Ready, Ready], "b"),
        ([Ready, Ready, Ready], "b"),
        ([Ready, Suspect, Ready], "a"),
        ([Ready, Ready, Ready], "a"),
    ] {
        directory = seen_by(1, &directory, health, 0);
        assert_eq!(directory.address(directory.masters[0].node, RedisPort::Standalone).0, master);
    }
}

#[test]
fn a_database_that_does_not_exist_has_events_once_a_client_has_asked_for_it() {
    let names = sentinel::names(&[("cache".to_owned(), 3), ("unused".to_owned(), 4)].into());
    let old = after(&Directory::empty(NodeId(0), names), [Ready; 3], 0);
    let new = after(&old, [Down, Ready, Ready], 0);
    let mut databases =
        Vec::from_iter(sentinel::events(&old, &new, 1 << 3).iter().map(|(database, _)| *database));
    databases.dedup();
    assert_eq!(databases, [0, 3]);
}

#[test]
fn a_node_that_is_cut_off_is_no_master_and_makes_clients_ask_another() {
    let directory = seen_by(0, &empty(), [Ready, Down, Down], 0);
    assert!(directory.upstream(RedisPort::Cluster).is_some());
    for (subcommand, hangs_up) in [("get-master-addr-by-name", true), ("CKQUORUM", false)] {
        let args = ["", subcommand, "db0"].map(Bytes::from);
        let error = sentinel::run(&directory, &args).unwrap_err();
        assert_eq!(sentinel::hangs_up(&args, &error), hangs_up);
    }
}
