use super::*;

fn member(id: u64) -> LayoutMember {
    LayoutMember {
        id: NodeId(id),
        name: format!("n{id}").into(),
        dc: "dc1".into(),
        rack: "rack1".into(),
        weight: 1,
    }
}

#[test]
fn the_first_layout_has_three_replicas_per_partition() {
    let layout = Layout::found(
        Partitions::new(64).unwrap(),
        &Replication::PerCentre(3),
        vec![member(3), member(1), member(2)],
    )
    .unwrap();
    assert_eq!(layout.epoch(), 1);
    assert_eq!(layout.members().iter().map(|member| member.id.0).collect::<Vec<_>>(), [1, 2, 3]);
    assert!(layout.table().rows().all(|(_, row)| row.len() == 3));
    assert_eq!(layout.share(NodeId(2)), 64);
    assert_eq!(layout.share(NodeId(9)), 0);
}

#[test]
fn inconsistent_parts_are_rejected() {
    let build = |members, rows| {
        Layout::from_parts(
            1,
            Replication::PerCentre(1),
            members,
            Partitions::new(1).unwrap(),
            rows,
            vec![vec![]],
        )
    };
    assert!(build(vec![member(1)], vec![vec![0]]).is_ok());
    assert_eq!(
        build(vec![member(1)], vec![vec![1]]),
        Err(LayoutError::UnknownMember { index: 1, count: 1 })
    );
    assert_eq!(build(vec![member(2), member(1)], vec![vec![0]]), Err(LayoutError::Unsorted));
    assert_eq!(build(vec![member(1), member(1)], vec![vec![0]]), Err(LayoutError::Unsorted));
    assert!(matches!(build(vec![member(1)], vec![]), Err(LayoutError::Ring(_))));
    let rejected = LayoutError::NoReplica { partition: PartitionId(0) };
    assert_eq!(build(vec![member(1)], vec![vec![]]), Err(rejected));
}

/// Steps the replica set of one partition through a change.
struct Steps {
    layout: Layout,
    now: u64,
}

impl Steps {
    /// Bootstraps a cluster with this many nodes and this replication factor.
    fn new(nodes: u64, replicas: u8) -> Self {
        let members = (1..=nodes).map(member).collect();
        let (partitions, replication) =
            (Partitions::new(1).unwrap(), Replication::PerCentre(replicas));
        Self { layout: Layout::found(partitions, &replication, members).unwrap(), now: 1 }
    }

    fn change(&mut self, change: LayoutChange) {
        self.now += 1;
        self.layout = self.layout.changed(&change, RowVersion(self.now)).unwrap();
    }

    /// Reports that `node` has streamed from all other replicas.
    fn fills(&mut self, node: u64) {
        self.now += 1;
        let filled = self.layout.to_fill(NodeId(node)).collect();
        self.layout = self.layout.with_filled(NodeId(node), &filled, RowVersion(self.now));
    }

    /// The current replicas, the pending one and the leaving one.
    fn row(&self) -> (Vec<u64>, Option<u64>, Option<u64>) {
        let (replicas, row) =
            (self.layout.table().replicas(PartitionId(0)), self.layout.row(PartitionId(0)));
        let id = |index: &MemberIndex| self.layout.members()[usize::from(*index)].id.0;
        let at = |slots: ReplicaSet| slots.iter().next().map(|slot| id(&replicas[slot]));
        let mut holders: Vec<u64> = self.layout.holders(PartitionId(0)).iter().map(id).collect();
        holders.sort_unstable();
        (holders, at(row.joining), at(row.leaving))
    }

    /// The nodes that must stream now.
    fn fetch(&self) -> Vec<u64> {
        (1..9).filter(|node| self.layout.to_fill(NodeId(*node)).next().is_some()).collect()
    }
}

#[test]
fn a_pending_replica_replaces_the_leaving_one_after_streaming() {
    let mut steps = Steps::new(3, 3);
    let first = steps.layout.row(PartitionId(0)).since;
    steps.change(LayoutChange::Replace { old: NodeId(3), is_lost: false, new: member(4) });
    assert_eq!(steps.row(), (vec![1, 2, 3], Some(4), Some(3)));
    assert_eq!(steps.fetch(), [4]);
    let second = steps.layout.row(PartitionId(0)).since;
    assert!(second > first && steps.layout.is_moving());
    let streamed_earlier = [(PartitionId(0), first)].into();
    let early = steps.layout.with_filled(NodeId(4), &streamed_earlier, RowVersion(9));
    assert_eq!(
        early, steps.layout,
        "streaming under an earlier replica set version does not count"
    );
    steps.fills(4);
    assert_eq!(steps.row(), (vec![1, 2, 4], None, None));
    assert!(steps.layout.row(PartitionId(0)).since > second && !steps.layout.is_moving());
}

#[test]
fn a_replica_set_grows_stepwise_and_shrinks_after_streaming() {
    let mut steps = Steps::new(1, 3);
    steps.change(LayoutChange::Add(vec![member(2), member(3)]));
    assert_eq!(steps.row(), (vec![1], Some(2), None));
    steps.fills(2);
    assert_eq!(steps.row(), (vec![1, 2], Some(3), None));
    steps.fills(3);
    assert_eq!(steps.row(), (vec![1, 2, 3], None, None));
    steps.change(LayoutChange::Replicate(Replication::PerCentre(2)));
    let (holders, _, leaver) = steps.row();
    assert_eq!((holders.len(), steps.fetch().len()), (3, 2));
    let stay = steps.fetch();
    steps.fills(stay[0]);
    assert_eq!(steps.row().0.len(), 3, "the other remaining replica has not streamed yet");
    steps.fills(stay[1]);
    assert_eq!(steps.row(), (stay.clone(), None, None));
    assert!(!stay.contains(&leaver.unwrap()));
}

#[test]
fn the_inverse_change_cancels_a_move() {
    let mut steps = Steps::new(3, 3);
    let before = steps.layout.clone();
    steps.change(LayoutChange::Add(vec![member(4)]));
    let moving = steps.layout.row(PartitionId(0)).since;
    steps.change(LayoutChange::Leave(vec![NodeId(4)]));
    assert_eq!(steps.row(), (vec![1, 2, 3], None, None));
    let after = steps.layout.row(PartitionId(0)).since;
    let was_moved = before.row(PartitionId(0)).since != moving;
    assert_eq!(after > moving, was_moved, "responses given during the move do not count");
}

#[test]
fn a_lost_node_keeps_its_slot_until_it_is_replaced() {
    let mut steps = Steps::new(4, 3);
    let (holders, ..) = steps.row();
    let lost = NodeId(holders[0]);
    steps.change(LayoutChange::Remove { node: lost, is_forced: false });
    let (still, pending, leaver) = steps.row();
    assert_eq!(
        (still, leaver),
        (holders.clone(), Some(lost.0)),
        "the lost replica still counts towards quorum sizes"
    );
    assert!(steps.layout.is_removed(lost));
    steps.fills(pending.unwrap());
    assert!(!steps.row().0.contains(&lost.0));
    assert_eq!(steps.layout.index_of(lost), None, "the removed member is forgotten");
}

#[test]
fn removing_the_last_replica_needs_force() {
    let mut steps = Steps::new(1, 1);
    steps.change(LayoutChange::Add(vec![member(2)]));
    let (holders, ..) = steps.row();
    let node = NodeId(holders[0]);
    let remove = |is_forced| LayoutChange::Remove { node, is_forced };
    let error = steps.layout.changed(&remove(false), RowVersion(9)).unwrap_err();
    assert!(matches!(error, LayoutError::LastReplica { partitions: 1, .. }), "{error}");
    steps.change(remove(true));
    let (_, pending, _) = steps.row();
    steps.fills(pending.unwrap());
    assert_eq!(steps.row(), (vec![pending.unwrap()], None, None));
}

#[test]
fn readmitting_a_node_restarts_streaming() {
    let (partitions, members) = (Partitions::new(64).unwrap(), (1..=3).map(member).collect());
    let layout = Layout::found(partitions, &Replication::PerCentre(3), members).unwrap();
    let remove = LayoutChange::Remove { node: NodeId(1), is_forced: false };
    let without = layout.changed(&remove, RowVersion(2)).unwrap();
    let again = without.changed(&LayoutChange::Add(vec![member(1)]), RowVersion(3)).unwrap();
    // Including partitions whose move had not started.
    let renewed = |partition| again.row(partition).since > without.row(partition).since;
    assert!(partitions.iter().all(renewed), "streaming that skipped the node does not count");
}

#[test]
fn a_recovering_replica_does_not_make_a_removal_safe() {
    let mut steps = Steps::new(2, 2);
    steps.layout = steps.layout.with_lost(NodeId(1), RowVersion(7));
    let remove = |node| LayoutChange::Remove { node: NodeId(node), is_forced: false };
    let error = steps.layout.changed(&remove(2), RowVersion(9)).unwrap_err();
    assert!(matches!(error, LayoutError::LastReplica { .. }), "{error}");
    assert!(steps.layout.changed(&remove(1), RowVersion(9)).is_ok());
}

#[test]
fn only_a_forced_removal_accepts_the_loss_of_the_last_copy() {
    let layout = Steps::new(2, 2).layout.with_blank(NodeId(1), RowVersion(7));
    let remove = |is_forced| LayoutChange::Remove { node: NodeId(2), is_forced };
    assert!(layout.changed(&remove(false), RowVersion(8)).is_err());
    assert!(!layout.changed(&remove(true), RowVersion(8)).unwrap().is_lost(PartitionId(0)));

    // The removal came first, while node 1 still had its copy.
    let removed = Steps::new(2, 2).layout.changed(&remove(false), RowVersion(7)).unwrap();
    assert!(removed.with_blank(NodeId(1), RowVersion(8)).is_lost(PartitionId(0)));
}

#[test]
fn nodes_that_are_removed_together_are_checked_together() {
    let layout = Steps::new(3, 2).layout;
    let id = |index: &MemberIndex| layout.members()[usize::from(*index)].id;
    let nodes: Vec<NodeId> = layout.holders(PartitionId(0)).iter().map(id).collect();
    let remove = |is_forced| LayoutChange::RemoveMany { nodes: nodes.clone(), is_forced };
    let error = layout.changed(&remove(false), RowVersion(7)).unwrap_err();
    let LayoutError::LastReplicas { names, partitions } = error else { panic!("{error}") };
    assert_eq!((names.len(), partitions), (2, 1));
    let removed = layout.changed(&remove(true), RowVersion(7)).unwrap();
    assert!(nodes.iter().all(|node| removed.is_removed(*node)));
}

#[test]
fn a_lost_partition_does_not_move_to_a_new_node() {
    let mut steps = Steps::new(1, 1);
    steps.change(LayoutChange::Replace { old: NodeId(1), is_lost: false, new: member(2) });
    let layout = steps.layout.with_blank(NodeId(1), RowVersion(7));
    assert_eq!(layout.to_fill(NodeId(2)).count(), 1, "it copies the keys that are left");
    let filled = BTreeSet::from([(PartitionId(0), RowVersion(7))]);
    assert_eq!(layout.with_filled(NodeId(2), &filled, RowVersion(8)), layout);
}

#[test]
fn a_pending_replica_that_loses_its_disk_restarts_streaming() {
    let mut steps = Steps::new(3, 3);
    steps.change(LayoutChange::Replace { old: NodeId(3), is_lost: false, new: member(4) });
    let before = steps.layout.row(PartitionId(0)).since;
    steps.layout = steps.layout.with_lost(NodeId(4), RowVersion(7));
    let row = steps.layout.row(PartitionId(0));
    assert!(row.since > before && row.silent.is_empty());
    assert_eq!(steps.fetch(), [4]);
}

#[test]
fn moves_in_progress_are_listed_first() {
    let mut steps = Steps::new(1, 3);
    steps.change(LayoutChange::Add(vec![member(2), member(3)]));
    let moves: Vec<_> =
        steps.layout.moves().map(|it| (it.from, it.to.map(|to| to.0), it.has_begun)).collect();
    assert_eq!(moves, [(None, Some(2), true), (None, Some(3), false)]);
}

#[test]
fn invalid_changes_are_rejected() {
    let layout = Steps::new(2, 2).layout;
    let error = |change: &LayoutChange| layout.changed(change, RowVersion(9)).unwrap_err();
    let duplicate = LayoutMember { id: NodeId(7), ..member(2) };
    assert!(matches!(error(&LayoutChange::Add(vec![duplicate])), LayoutError::NameTaken { .. }));
    let heavy = LayoutMember { weight: 1001, ..member(3) };
    assert!(matches!(error(&LayoutChange::Add(vec![heavy])), LayoutError::Weight { .. }));
    let rejected = LayoutChange::Leave(vec![NodeId(9)]);
    assert!(matches!(error(&rejected), LayoutError::NoMember { .. }));
    let all = LayoutChange::Leave(vec![NodeId(1), NodeId(2)]);
    assert_eq!(error(&all), LayoutError::Ring(kvorum_ring::Error::NoHolder));
}

#[test]
fn concurrent_moves_per_node_are_limited() {
    let (partitions, replication) = (Partitions::new(64).unwrap(), Replication::PerCentre(1));
    let mut layout = Layout::found(partitions, &replication, vec![member(1)]).unwrap();
    layout = layout.changed(&LayoutChange::Add(vec![member(2)]), RowVersion(2)).unwrap();
    let mut now = 2;
    while layout.is_moving() {
        now += 1;
        let filled: BTreeSet<_> = layout.to_fill(NodeId(2)).collect();
        assert!((1..=16).contains(&filled.len()), "{}", filled.len());
        layout = layout.with_filled(NodeId(2), &filled, RowVersion(now));
    }
    assert_eq!((now, layout.share(NodeId(2))), (4, 32));
}

#[test]
fn a_change_that_leaves_a_partition_without_replicas_is_rejected() {
    let members = (1..=3).map(member).collect();
    let replication = "dc1=3".parse().unwrap();
    let before = Layout::found(Partitions::new(8).unwrap(), &replication, members).unwrap();
    let rejected = Err(LayoutError::NoReplica { partition: PartitionId(0) });
    let elsewhere = LayoutChange::Replicate("dc2=3".parse().unwrap());
    assert_eq!(before.changed(&elsewhere, RowVersion(2)), rejected);
    let both = LayoutChange::Replicate("dc1=3,dc2=3".parse().unwrap());
    assert!(before.changed(&both, RowVersion(2)).is_ok(), "the nodes of dc2 may join later");
}

#[test]
fn each_data_centre_keeps_its_replicas_during_rebalancing() {
    let member = |id| LayoutMember { dc: format!("dc{}", id % 2).into(), ..member(id) };
    for (replicas, is_one_lost) in [(1, false), (2, false), (1, true), (2, true)] {
        let (partitions, replication) =
            (Partitions::new(64).unwrap(), Replication::PerCentre(replicas));
        let layout = Layout::found(partitions, &replication, (1..=4).map(member).collect());
        let mut steps = Steps { layout: layout.unwrap(), now: 1 };
        steps.change(LayoutChange::Add((5..=8).map(member).collect()));
        if is_one_lost {
            steps.change(LayoutChange::Remove { node: NodeId(1), is_forced: false });
        }
        for node in (1..=8).cycle().take(80) {
            steps.fills(node);
            let layout = &steps.layout;
            for partition in partitions.iter() {
                let is_here = |it: &&MemberIndex| &*layout.members()[usize::from(**it)].dc == "dc1";
                let here = layout.holders(partition).iter().filter(is_here).count();
                assert_eq!(here, usize::from(replicas), "{partition:?}, lost: {is_one_lost}");
            }
        }
        assert!(!steps.layout.is_moving());
    }
}

#[test]
fn replicas_stay_in_three_racks_while_nodes_join() {
    let member = |id| LayoutMember { rack: format!("rack{}", id % 3).into(), ..member(id) };
    let (partitions, replication) = (Partitions::new(64).unwrap(), Replication::PerCentre(3));
    let layout = Layout::found(partitions, &replication, (1..=3).map(member).collect());
    let mut steps = Steps { layout: layout.unwrap(), now: 1 };
    steps.change(LayoutChange::Add((4..=6).map(member).collect()));
    for node in (4..=6).cycle().take(30) {
        steps.fills(node);
        let rack = |it: &MemberIndex| &steps.layout.members()[usize::from(*it)].rack;
        for partition in partitions.iter() {
            let racks: BTreeSet<_> = steps.layout.holders(partition).iter().map(rack).collect();
            assert_eq!(racks.len(), 3, "{partition:?}");
        }
    }
    assert!(!steps.layout.is_moving());
}

#[test]
fn planned_moves_match_executed_moves() {
    let member = |id| LayoutMember { dc: format!("dc{}", id % 2).into(), ..member(id) };
    let (partitions, replication) = (Partitions::new(64).unwrap(), Replication::PerCentre(2));
    let layout = Layout::found(partitions, &replication, (1..=4).map(member).collect());
    let mut steps = Steps { layout: layout.unwrap(), now: 1 };
    steps.change(LayoutChange::Add((5..=8).map(member).collect()));
    let way = |it: Move| (it.partition, it.from, it.to);
    let planned: BTreeSet<_> = steps.layout.moves().map(way).collect();
    assert!(planned.iter().all(|(_, from, to)| from.unwrap().0 % 2 == to.unwrap().0 % 2));
    let mut started = BTreeSet::new();
    for node in (5..=8).cycle().take(40) {
        started.extend(steps.layout.moves().filter(|it| it.has_begun).map(way));
        steps.fills(node);
    }
    assert_eq!((started.len(), started), (128, planned));
}

#[test]
fn moves_that_wait_for_a_node_that_is_down_do_not_hold_up_the_others() {
    let (new, down) = (NodeId(10), NodeId(9));
    let members = (1..=9).map(member).collect();
    let partitions = Partitions::new(256).unwrap();
    let first = Layout::found(partitions, &Replication::PerCentre(3), members).unwrap();
    let mut layout = first.changed(&LayoutChange::Add(vec![member(10)]), RowVersion(2)).unwrap();
    assert_eq!(layout.with_moves_around(new, &BTreeSet::new(), RowVersion(3)), None);

    let down_index = first.index_of(down).unwrap();
    let waits = |partition: PartitionId| first.holders(partition).contains(&down_index);
    for version in (3..100).step_by(2) {
        let started = layout.with_moves_around(new, &[down].into(), RowVersion(version));
        layout = started.unwrap_or(layout);
        let filled: BTreeSet<_> = layout.to_fill(new).filter(|(id, _)| !waits(*id)).collect();
        assert!(filled.len() <= 16);
        layout = layout.with_filled(new, &filled, RowVersion(version + 1));
    }
    assert!(layout.moves().count() > 16, "the waiting moves could have taken all places");
    assert!(layout.moves().all(|step| waits(step.partition)));
}
