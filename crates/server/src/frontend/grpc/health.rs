//! The gRPC health service: what balancers and orchestrators ask before they send anybody here.
//! The node's overall status, of the service without a name, is that of `kvorum.v1.Kv`: it serves
//! when the node is ready, as `/readyz` says.

use tokio::sync::watch;
use tonic::server::NamedService as _;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

use crate::frontend::grpc::kv::KvService;
use crate::runtime::control_loop::Snapshot;

/// The name of the service as a whole.
const OVERALL: &str = "";

/// Tells that nothing is served yet. Without it a node would say that it serves until [`follow`]
/// has looked.
pub(crate) async fn begin(health: &HealthReporter) {
    tell(health, false).await;
}

/// Tells what becomes of the node's readiness, until its thread stops.
pub(crate) async fn follow(
    health: HealthReporter,
    mut snapshot: watch::Receiver<Snapshot>,
    mut stopping: watch::Receiver<bool>,
) {
    let mut told = false;
    loop {
        let ready = snapshot.borrow_and_update().ready && !*stopping.borrow_and_update();
        // Who watches hears of every word, though it be the same.
        if ready != told {
            tell(&health, ready).await;
            told = ready;
        }
        let changed = tokio::select! {
            changed = snapshot.changed() => changed,
            changed = stopping.changed() => changed,
        };
        if changed.is_err() {
            return;
        }
    }
}

async fn tell(health: &HealthReporter, ready: bool) {
    let status = if ready { ServingStatus::Serving } else { ServingStatus::NotServing };
    for service in [OVERALL, kvorum_wire::v1::kv_server::KvServer::<KvService>::NAME] {
        health.set_service_status(service, status).await;
    }
}
