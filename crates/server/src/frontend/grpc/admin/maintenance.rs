//! The `Maintenance` service: scrubbing, compaction, anti-entropy repair and request tracing.

use kvorum_cluster::Agreement;
use kvorum_wire::v1;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::{AdminService, history, trace};
use crate::api::admin::{Admin, VerifyProgress};
use crate::frontend::grpc::call_time::CallTime;
use crate::net::outbox::ResponseStream;
use crate::runtime::control_loop::RepairChange;
use crate::storage::compaction::Compacted;
use kvorum_engine::Checked;

#[tonic::async_trait]
impl v1::maintenance_server::Maintenance for AdminService {
    type VerifyStream = ResponseStream<v1::VerifyResponse>;
    type CompactStream = ResponseStream<v1::CompactResponse>;

    async fn verify(
        &self,
        request: Request<v1::VerifyRequest>,
    ) -> Result<Response<Self::VerifyStream>, Status> {
        let admin = self.admin(&request);
        let reports = ReceiverStream::new(admin.verify().await?);
        Ok(Response::new(Box::pin(reports.map(move |it| Ok(progress_to_wire(&admin, it?))))))
    }

    async fn compact(
        &self,
        request: Request<v1::CompactRequest>,
    ) -> Result<Response<Self::CompactStream>, Status> {
        let admin = self.admin(&request);
        let reports = ReceiverStream::new(admin.compact().await?);
        Ok(Response::new(Box::pin(reports.map(move |it| Ok(compacted_to_wire(&admin, it?))))))
    }

    async fn repair(
        &self,
        request: Request<v1::RepairRequest>,
    ) -> Result<Response<v1::RepairResponse>, Status> {
        let admin = self.admin(&request);
        let v1::RepairRequest { begin, bytes_per_second, transfer_bytes_per_second } =
            request.into_inner();
        let change = RepairChange { start: begin, bytes_per_second, transfer_bytes_per_second };
        let repair = admin.repair(change).await?;
        Ok(Response::new(v1::RepairResponse {
            name: admin.node_name(),
            counted: repair.progress.run == repair.run,
            waiting: repair.progress.waiting,
            compared: repair.progress.compared,
            keys: repair.progress.rows,
            bytes: repair.progress.bytes,
            bytes_per_second: repair.bytes_per_second,
            transfer_bytes_per_second: repair.transfer_bytes_per_second,
            tree_bytes: repair.progress.tree_bytes,
            agreements: agreements_to_wire(&admin, repair.agreements),
        }))
    }

    async fn list_copies(
        &self,
        request: Request<v1::ListCopiesRequest>,
    ) -> Result<Response<v1::ListCopiesResponse>, Status> {
        history::list(&self.admin(&request)).map(Response::new)
    }

    async fn read_copy(
        &self,
        request: Request<v1::ReadCopyRequest>,
    ) -> Result<Response<v1::ReadCopyResponse>, Status> {
        history::read(&self.admin(&request), request.into_inner()).await.map(Response::new)
    }

    async fn choose_history(
        &self,
        request: Request<v1::ChooseHistoryRequest>,
    ) -> Result<Response<v1::ChooseHistoryResponse>, Status> {
        history::choose(&self.admin(&request), request.into_inner()).await.map(Response::new)
    }

    async fn trace(
        &self,
        request: Request<v1::TraceRequest>,
    ) -> Result<Response<v1::TraceResponse>, Status> {
        let time = match request.get_ref().value {
            Some(_) => CallTime::of_write(&request).await,
            None => CallTime::of_read(&request),
        };
        Ok(Response::new(trace::trace(&self.admin(&request), request.into_inner(), time).await?))
    }
}

fn progress_to_wire(admin: &Admin, progress: VerifyProgress) -> v1::VerifyResponse {
    let done = progress.result.is_some();
    let Checked { tables, damage, note } = progress.result.unwrap_or_default();
    v1::VerifyResponse {
        name: admin.node_name(),
        bytes: progress.bytes,
        of_bytes: progress.total_bytes,
        done,
        tables,
        damage: damage.into_iter().map(|damage| damage.what).collect(),
        note: note.to_owned(),
    }
}

fn compacted_to_wire(admin: &Admin, result: Option<Compacted>) -> v1::CompactResponse {
    v1::CompactResponse {
        name: admin.node_name(),
        done: result.is_some(),
        bytes_before: result.map_or(0, |it| it.bytes_before),
        bytes_after: result.map_or(0, |it| it.bytes_after),
    }
}

pub(super) fn agreements_to_wire(
    admin: &Admin,
    agreements: Vec<Agreement>,
) -> Vec<v1::PartitionAgreement> {
    let view = admin.view();
    let now_ms = admin.unix_ms();
    let agreement = |it: Agreement| v1::PartitionAgreement {
        partition: it.partition.0.into(),
        node: view.name_of(it.node),
        for_ms: it.since_ms.map(|since| now_ms.saturating_sub(since)),
        compared_ms: (it.seen_ms > 0).then(|| now_ms.saturating_sub(it.seen_ms)),
    };
    agreements.into_iter().map(agreement).collect()
}
