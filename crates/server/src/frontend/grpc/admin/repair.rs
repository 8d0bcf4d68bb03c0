//! `Maintenance.Repair`: what this node has compared with other replicas, and how fast it does.

use kvorum_node::{Agreement, RepairProgress};
use kvorum_wire::v1;
use tonic::Status;

use crate::frontend::grpc::admin::AdminService;
use crate::runtime::control_loop::ControlEvent;

/// What the control part tells of it.
#[derive(Debug)]
pub(crate) struct Repairs {
    pub(crate) progress: RepairProgress,
    pub(crate) agreements: Vec<Agreement>,
    /// The last run that was begun.
    pub(crate) run: u64,
    /// 0 if it stands back behind requests.
    pub(crate) bytes_per_second: u64,
    /// The same for partitions that come here.
    pub(crate) transfer: u64,
}

impl AdminService {
    pub(crate) async fn repaired(
        &self,
        request: v1::RepairRequest,
    ) -> Result<v1::RepairResponse, Status> {
        let v1::RepairRequest { begin, bytes_per_second, transfer_bytes_per_second } = request;
        let transfer = transfer_bytes_per_second;
        let ask = |reply| ControlEvent::Repair { begin, bytes_per_second, transfer, reply };
        let told = self.ask(ask).await?;
        let Repairs { progress, agreements, run, bytes_per_second, transfer } = told;
        Ok(v1::RepairResponse {
            name: self.name.clone(),
            counted: progress.run == run,
            waiting: progress.waiting,
            compared: progress.compared,
            keys: progress.rows,
            bytes: progress.bytes,
            bytes_per_second,
            transfer_bytes_per_second: transfer,
            tree_bytes: progress.tree_bytes,
            agreements: self.agreements(agreements),
        })
    }

    /// How a partition of this node agrees with those of the other replicas.
    pub(crate) async fn agreements_of(
        &self,
        partition: u32,
    ) -> Result<Vec<v1::PartitionAgreement>, Status> {
        let ask = |reply| ControlEvent::Repair {
            begin: false,
            bytes_per_second: None,
            transfer: None,
            reply,
        };
        let mut agreements = self.ask(ask).await?.agreements;
        agreements.retain(|agreement| u32::from(agreement.partition.0) == partition);
        Ok(self.agreements(agreements))
    }

    fn agreements(&self, agreements: Vec<Agreement>) -> Vec<v1::PartitionAgreement> {
        let view = self.snapshot.borrow().view.clone();
        let now_ms = self.clock.now().unix_ms;
        let agreement = |it: Agreement| v1::PartitionAgreement {
            partition: it.partition.0.into(),
            node: view.name_of(it.node),
            for_ms: it.since_ms.map(|since| now_ms.saturating_sub(since)),
            compared_ms: (it.seen_ms > 0).then(|| now_ms.saturating_sub(it.seen_ms)),
        };
        agreements.into_iter().map(agreement).collect()
    }
}
