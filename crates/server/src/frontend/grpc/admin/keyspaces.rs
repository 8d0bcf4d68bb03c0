//! Keyspace requests and responses in protobuf.

use kvorum_cluster::{
    Catalog, DEFAULT_PAIR_BYTES, Keyspace, KeyspaceChange, Layout, Mode, OwnReplication,
};
use kvorum_control::{RelocationPhase, RelocationStatus};
use kvorum_journal::Range;
use kvorum_redis::Notifications;
use kvorum_ring::{Placement, Replication};
use kvorum_split::Move;
use kvorum_wire::v1;
use tonic::{Request, Response, Status};

use super::status::conversion_to_wire;
use super::{AdminService, timeout};
use crate::api::admin::{Admin, AdminError, Goal, MoveRequest, RangeStatus};
use crate::api::ranges::MoveState;
use crate::codec::catalog::ranges::boundaries_from_wire;
use crate::codec::catalog::{
    BadCatalog, alteration_from_wire, cache_to_wire, creation_from_wire, keyspace_to_wire,
    placement_from_wire,
};

/// The most that is read of a range to find its size.
const RANGE_READ_BYTES: u64 = 256 << 20;

#[tonic::async_trait]
impl v1::keyspaces_server::Keyspaces for AdminService {
    async fn truncate_keyspaces(
        &self,
        request: Request<v1::TruncateKeyspacesRequest>,
    ) -> Result<Response<v1::TruncateKeyspacesResponse>, Status> {
        let admin = self.admin(&request);
        let v1::TruncateKeyspacesRequest { names, timeout_ms } = request.into_inner();
        let names = names.into_iter().map(Into::into).collect();
        let unconfirmed = admin.truncate_keyspaces(names, timeout(timeout_ms)).await?;
        Ok(Response::new(v1::TruncateKeyspacesResponse { unconfirmed }))
    }

    async fn convert_keyspace(
        &self,
        request: Request<v1::ConvertKeyspaceRequest>,
    ) -> Result<Response<v1::ConvertKeyspaceResponse>, Status> {
        Ok(Response::new(convert(&self.admin(&request), request.into_inner()).await?))
    }

    async fn replicate_keyspace(
        &self,
        request: Request<v1::ReplicateKeyspaceRequest>,
    ) -> Result<Response<v1::ReplicateKeyspaceResponse>, Status> {
        Ok(Response::new(replicate(&self.admin(&request), request.into_inner()).await?))
    }

    async fn list_ranges(
        &self,
        request: Request<v1::ListRangesRequest>,
    ) -> Result<Response<v1::ListRangesResponse>, Status> {
        let admin = self.admin(&request);
        let v1::ListRangesRequest { keyspace, timeout_ms } = request.into_inner();
        let listing = admin.ranges(&keyspace, RANGE_READ_BYTES, timeout(timeout_ms)).await?;
        let bounds = Bounds::of(&admin, &keyspace);
        let ranges = listing.ranges.into_iter().map(|range| range_to_wire(range, bounds)).collect();
        let moves = listing.moves.into_iter();
        let moves = moves.map(|running| move_to_wire(&admin, &keyspace, running)).collect();
        Ok(Response::new(v1::ListRangesResponse { ranges, moves }))
    }

    async fn move_range(
        &self,
        request: Request<v1::MoveRangeRequest>,
    ) -> Result<Response<v1::MoveRangeResponse>, Status> {
        let admin = self.admin(&request);
        let v1::MoveRangeRequest { keyspace, key, merge, timeout_ms, has_begun } =
            request.into_inner();
        let goal = if merge { Goal::Merge } else { Goal::Split };
        let request = MoveRequest { keyspace: &keyspace, goal, key, has_begun };
        let state = admin.move_range(request, timeout(timeout_ms)).await?;
        Ok(Response::new(match state {
            MoveState::Done => v1::MoveRangeResponse { done: true, progress: None },
            MoveState::NotRunning | MoveState::Cancelled => v1::MoveRangeResponse::default(),
            MoveState::Running(running) => {
                let progress = move_to_wire(&admin, &keyspace, running);
                v1::MoveRangeResponse { done: false, progress: Some(progress) }
            }
        }))
    }

    async fn cancel_moves(
        &self,
        request: Request<v1::CancelMovesRequest>,
    ) -> Result<Response<v1::CancelMovesResponse>, Status> {
        let admin = self.admin(&request);
        let v1::CancelMovesRequest { keyspace, key, timeout_ms } = request.into_inner();
        let moves = admin.cancel_moves(&keyspace, key, timeout(timeout_ms)).await?.into_iter();
        let cancelled = moves.map(|ended| move_to_wire(&admin, &keyspace, ended)).collect();
        Ok(Response::new(v1::CancelMovesResponse { cancelled }))
    }

    async fn unpin_boundaries(
        &self,
        request: Request<v1::UnpinBoundariesRequest>,
    ) -> Result<Response<v1::UnpinBoundariesResponse>, Status> {
        let admin = self.admin(&request);
        let v1::UnpinBoundariesRequest { keyspace, keys, all, timeout_ms } = request.into_inner();
        let keys = if all { None } else { Some(keys) };
        admin.unpin_boundaries(&keyspace, keys, timeout(timeout_ms)).await?;
        Ok(Response::new(v1::UnpinBoundariesResponse {}))
    }
}

/// Whether a response has the keys at which a range begins and ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Bounds {
    Shown,
    Hidden,
}

impl Bounds {
    fn of(admin: &Admin, keyspace: &str) -> Self {
        if admin.may_see_boundaries(keyspace) { Self::Shown } else { Self::Hidden }
    }

    fn visible_part(self, range: Range) -> Range {
        match self {
            Self::Shown => range,
            Self::Hidden => Range::default(),
        }
    }
}

fn range_to_wire(status: RangeStatus, bounds: Bounds) -> v1::RangeStatus {
    let RangeStatus {
        range, partition, is_automatic, leader, keys, bytes, calls_per_second, ..
    } = status;
    let Range { start, end, .. } = bounds.visible_part(range);
    let bounds_hidden = bounds == Bounds::Hidden;
    v1::RangeStatus {
        start,
        end,
        bounds_hidden,
        partition,
        is_automatic,
        leader,
        keys,
        bytes,
        calls_per_second,
    }
}

fn move_to_wire(admin: &Admin, keyspace: &str, running: Move) -> v1::RangeMove {
    let bounds = Bounds::of(admin, keyspace);
    let obstacle = admin.obstacle_of(keyspace, &running);
    let Move { range, source, target, keys, bytes, .. } = running;
    let Range { start, end, .. } = bounds.visible_part(range);
    let bounds_hidden = bounds == Bounds::Hidden;
    v1::RangeMove { start, end, bounds_hidden, source, target, keys, bytes, obstacle }
}

pub(super) fn list(admin: &Admin) -> v1::ListKeyspacesResponse {
    let view = &*admin.view();
    let keyspaces = admin
        .keyspaces(view)
        .map(|keyspace| to_wire(admin, view.layout.as_deref(), &view.catalog, keyspace))
        .collect();
    v1::ListKeyspacesResponse { keyspaces, version: view.catalog.version() }
}

pub(super) async fn create(
    admin: &Admin,
    request: v1::CreateKeyspaceRequest,
) -> Result<v1::Keyspace, AdminError> {
    let keyspace = request.keyspace.unwrap_or_default();
    let replication = replication_from_wire(&keyspace.replication, request.force)?;
    let (mode, mut options) = creation_from_wire(&keyspace)?;
    let placement = if keyspace.placement.is_empty() && mode == Mode::Strong {
        admin.default_strong_placement(&keyspace.name)
    } else {
        new_placement(admin, &keyspace.name, &keyspace.placement)?
    };
    if mode == Mode::Strong {
        admin.add_database_limits(&keyspace.name, placement, &mut options);
    }
    let boundaries = boundaries_from_wire(keyspace.ranges.as_ref())?;
    let ranges = match placement {
        // Like the placement of a database that exists, its ranges need not be repeated.
        Placement::Range(_)
            if keyspace.placement.is_empty()
                && boundaries.is_empty()
                && let Some(existing) = admin.range_map(&keyspace.name) =>
        {
            Some(existing)
        }
        Placement::Range(_) => Some(admin.new_range_map(&keyspace.name, boundaries)),
        _ if boundaries.is_empty() => None,
        _ => return Err(BadCatalog::BoundariesWithoutRanges.into()),
    };
    let name = keyspace.name.into();
    let change = KeyspaceChange::Create { name, mode, placement, ranges, options, replication };
    apply(admin, change, request.timeout_ms).await
}

async fn convert(
    admin: &Admin,
    request: v1::ConvertKeyspaceRequest,
) -> Result<v1::ConvertKeyspaceResponse, AdminError> {
    let v1::ConvertKeyspaceRequest { name, placement, abort, dry_run, timeout_ms } = request;
    if !abort && placement.is_empty() {
        return Err(AdminError::invalid(
            "specify the new placement: `key`, `tag`, `single` or `range`",
        ));
    }
    let goal = if abort { None } else { Some(new_placement(admin, &name, &placement)?) };
    let report = if dry_run {
        admin.plan_conversion(&name, goal, timeout(timeout_ms)).await?
    } else {
        admin.convert_keyspace(&name, goal, timeout(timeout_ms)).await?
    };
    let catalog = &report.cluster.catalog;
    Ok(v1::ConvertKeyspaceResponse {
        keyspace: Some(to_wire(admin, report.cluster.layout.as_deref(), catalog, &report.keyspace)),
        failure: catalog.conversion_failure(report.keyspace.id),
        bytes: report.bytes,
        duration_ms: report.duration_ms(),
        conversion: report.status.map(conversion_to_wire),
        version: catalog.version(),
    })
}

async fn replicate(
    admin: &Admin,
    request: v1::ReplicateKeyspaceRequest,
) -> Result<v1::ReplicateKeyspaceResponse, AdminError> {
    let name = &request.name;
    let timeout = timeout(request.timeout_ms);
    let report = match replication_from_wire(&request.replication, request.force)? {
        Some(replication) if !request.dry_run => {
            admin.replicate_keyspace(name, replication, request.may_reject_writes, timeout).await?
        }
        replication => admin.plan_replication(name, replication, timeout).await?,
    };
    let cluster = &report.state.cluster;
    let keyspace = to_wire(admin, cluster.layout.as_deref(), &cluster.catalog, &report.keyspace);
    Ok(v1::ReplicateKeyspaceResponse {
        keyspace: Some(keyspace),
        rejects_writes: report.copied_bytes.is_some(),
        bytes: report.copied_bytes.unwrap_or(0),
        duration_ms: report.duration_ms(),
        progress: report.state.status.map(relocation_to_wire),
        warnings: report.state.lasting_copies,
    })
}

fn relocation_to_wire(status: RelocationStatus) -> v1::ReplicationProgress {
    let mut progress = v1::ReplicationProgress {
        replication: status.replication.to_string(),
        phase: status.phase.name().to_owned(),
        obstacle: status.obstacle,
        ..v1::ReplicationProgress::default()
    };
    match status.phase {
        RelocationPhase::Copying(copy) => progress.conversion = Some(conversion_to_wire(copy)),
        RelocationPhase::Moving { moves_left } => {
            progress.moves_left = u32::try_from(moves_left).unwrap_or(u32::MAX);
        }
        RelocationPhase::Deleting { waiting_for } => progress.waiting_for = waiting_for,
    }
    progress
}

/// `None` if the text is empty.
fn replication_from_wire(
    text: &str,
    is_forced: bool,
) -> Result<Option<OwnReplication>, AdminError> {
    if text.is_empty() {
        return Ok(None);
    }
    match text.parse::<Replication>() {
        Ok(factors) => Ok(Some(OwnReplication { factors, is_forced })),
        Err(error) => Err(AdminError::invalid(error.to_string())),
    }
}

fn new_placement(admin: &Admin, keyspace: &str, name: &str) -> Result<Placement, BadCatalog> {
    placement_from_wire(name, admin.view().least_used_partition(keyspace))
}

pub(super) async fn alter(
    admin: &Admin,
    request: v1::AlterKeyspaceRequest,
) -> Result<v1::Keyspace, AdminError> {
    if request.fields.is_empty() {
        let message = "there is nothing to alter: specify at least one field";
        return Err(AdminError::invalid(message));
    }
    let change = alteration_from_wire(request.keyspace.unwrap_or_default(), &request.fields)?;
    apply(admin, change, request.timeout_ms).await
}

pub(super) async fn apply(
    admin: &Admin,
    change: KeyspaceChange,
    timeout_ms: u32,
) -> Result<v1::Keyspace, AdminError> {
    let keyspace = admin.change_keyspace(change, timeout(timeout_ms)).await?;
    let view = admin.view();
    Ok(to_wire(admin, view.layout.as_deref(), &view.catalog, &keyspace))
}

fn to_wire(
    admin: &Admin,
    layout: Option<&Layout>,
    catalog: &Catalog,
    keyspace: &Keyspace,
) -> v1::Keyspace {
    let pool = catalog.pool(keyspace.id);
    let replication = layout.map_or_default(|layout| layout.pools().replication(pool).to_string());
    let max_pair_bytes = catalog.pair_bytes(keyspace.id);
    let cluster = layout.map_or(DEFAULT_PAIR_BYTES, Layout::pair_bytes);
    let effective_max_pair_bytes = max_pair_bytes.unwrap_or(cluster);
    let notify_keyspace_events = if catalog.has_journals(keyspace.id) {
        Some(Notifications::from_bits(catalog.notifications(keyspace.id)).letters())
    } else {
        None
    };
    let mut stored = keyspace_to_wire(catalog, keyspace);
    if !admin.may_see_boundaries(&keyspace.name) {
        stored.ranges = None;
        stored.pins = None;
    }
    v1::Keyspace {
        notify_keyspace_events,
        replication,
        max_pair_bytes,
        effective_max_pair_bytes,
        placement: catalog.placement(keyspace.id).to_string(),
        ..cache_to_wire(catalog.cache(keyspace.id), stored)
    }
}

impl From<BadCatalog> for AdminError {
    fn from(bad: BadCatalog) -> Self {
        Self::invalid(bad.to_string())
    }
}
