//! Shows, plans and changes the layout.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kvorum_cluster::Layout;
use kvorum_control::{
    ClusterChange, LayoutRequest, MemberStatus, MoveForecast, NodeWorkload, Proposal, Status,
};
use kvorum_frontend::Right;
use kvorum_record::NodeId;
use kvorum_ring::Replication;

use super::{Action, Admin, AdminError, NodeHandle, layout_of};
use crate::runtime::control_loop::ControlEvent;

/// A current or planned layout.
#[derive(Debug)]
pub(crate) struct LayoutReport {
    pub(crate) layout: Arc<Layout>,
    pub(crate) members: Vec<MemberStatus>,
    pub(crate) workloads: BTreeMap<NodeId, NodeWorkload>,
    /// Estimated number of bytes that rebalancing will copy.
    pub(crate) bytes_to_move: u64,
    pub(crate) forecast: Option<MoveForecast>,
    pub(crate) warnings: Vec<String>,
}

impl Admin {
    pub(crate) async fn layout(&self) -> Result<LayoutReport, AdminError> {
        self.authorize(Action::new("layout.show", Right::Monitor))?.current_layout().await
    }

    /// The layout that a change would produce.
    pub(crate) async fn plan_layout(
        &self,
        change: LayoutRequest,
    ) -> Result<LayoutReport, AdminError> {
        let node = self.authorize(Action::new("layout.plan", Right::Monitor))?;
        let planned = node.ask(|reply| ControlEvent::PlanNodes { change, reply }).await??;
        let mut report = node.report_layout(planned).await?;
        let catalog = &node.view().catalog;
        let keyspaces = catalog.keyspaces().iter();
        report.warnings.extend(
            keyspaces.filter_map(|keyspace| catalog.scaling_warning(keyspace.id, &report.layout)),
        );
        Ok(report)
    }

    pub(crate) async fn change_layout(
        &self,
        change: LayoutRequest,
        timeout: Duration,
    ) -> Result<LayoutReport, AdminError> {
        let target = change.to_string();
        let action = Action::new("layout.change", Right::Admin).on(&target);
        let proposal = Proposal::new(ClusterChange::Layout(change), self.requester(&[action]));
        self.administer(action, async |node| node.propose(proposal, timeout).await).await?;
        self.node.current_layout().await
    }
}

impl NodeHandle {
    async fn current_layout(&self) -> Result<LayoutReport, AdminError> {
        // Under an outdated cluster state the view has no layout, but a lost node can be removed.
        let agreed = self.snapshot.borrow().cluster.as_ref().and_then(|state| state.layout.clone());
        let layout = layout_of(&self.view()).cloned().or_else(|error| agreed.ok_or(error))?;
        let forecast = self.ask(ControlEvent::MoveForecast).await?;
        Ok(LayoutReport { forecast, ..self.report_layout(layout).await? })
    }

    async fn report_layout(&self, layout: Arc<Layout>) -> Result<LayoutReport, AdminError> {
        let status = self.ask(ControlEvent::Status).await?;
        let stalls = |reply| ControlEvent::Stalls { layout: Arc::clone(&layout), reply };
        let stalls = self.ask(stalls).await?.into_iter().map(|stall| stall.message);
        let copies = layout.moves().filter(|it| it.to.is_some()).count() as u64;
        let workloads = |reply| ControlEvent::Workloads { layout: Arc::clone(&layout), reply };
        Ok(LayoutReport {
            workloads: self.ask(workloads).await?,
            bytes_to_move: copies * partition_bytes(&status),
            forecast: None,
            members: status.members,
            warnings: stalls.chain(warnings(&layout)).collect(),
            layout,
        })
    }
}

/// The average size of one replica of a partition.
fn partition_bytes(status: &Status) -> u64 {
    let holders = status.members.iter().filter(|member| member.partitions > 0 && member.bytes > 0);
    let sum = holders.fold((0, 0), |(bytes, partitions), member| {
        (bytes + member.bytes, partitions + member.partitions as u64)
    });
    sum.0 / sum.1.max(1)
}

/// Warnings about reduced fault tolerance.
fn warnings(layout: &Layout) -> Vec<String> {
    let mut warnings = Vec::new();
    for member in layout.members().iter().filter(|member| layout.is_removed(member.id)) {
        warnings.push(format!(
            "{} is removed: writes stored only on it are lost, and its replicas are rebuilt on \
             other nodes",
            member.name
        ));
    }
    if let Some(dc) = layout.leading_centre()
        && (!layout.members().iter().any(|member| *member.dc == *dc && member.weight > 0)
            || !layout.uses_centre(dc))
    {
        warnings
            .push(format!("{dc} should lead, but gets no replicas; see `kvctl layout leaders`"));
    }
    warnings.extend(shortfalls(layout));
    warnings.extend(layout.keyspace_shortfalls());
    warnings.extend(layout.rack_warnings());
    warnings
}

/// Warnings about mismatches between the nodes and the replication factors.
fn shortfalls(layout: &Layout) -> Vec<String> {
    let mut warnings = Vec::new();
    let weighted = layout.members().iter().filter(|member| member.weight > 0);
    for member in weighted.clone().filter(|member| !layout.uses_centre(&member.dc)) {
        warnings.push(format!(
            "{} will store no data: its data centre {} has no replicas; see `kvctl layout \
             replicate`",
            member.name, member.dc
        ));
    }
    let centres: BTreeSet<&str> = weighted.clone().map(|member| &*member.dc).collect();
    if let Replication::Centres(factors) = layout.replication() {
        let empty = factors.iter().filter(|(dc, factor)| **factor > 0 && !centres.contains(&***dc));
        warnings.extend(empty.map(|(dc, _)| {
            format!(
                "data centre {dc} is configured to have replicas, but has no node to store them"
            )
        }));
    }
    let factor: usize = centres.iter().map(|dc| usize::from(layout.replication().factor(dc))).sum();
    let rows = layout.hash_space().iter().map(|partition| layout.wanted(partition).len());
    let min_replicas = rows.min().unwrap_or(0);
    if min_replicas < factor {
        warnings.push(format!(
            "some partitions will have a replica count of {min_replicas}, below the replication \
             factor {factor}: there are too few nodes"
        ));
    } else if min_replicas == 1 && weighted.count() > 1 {
        warnings.push("partitions will have only one replica: losing a disk loses data".to_owned());
    }
    warnings
}
