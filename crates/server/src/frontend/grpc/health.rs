//! The gRPC health service, for load balancers and orchestrators. The overall status (the empty
//! service name) equals that of `kvorum.v1.Kv`: both are `SERVING` when the node is ready, as for
//! `/readyz`.

use tokio::sync::watch;
use tonic::server::NamedService as _;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

use crate::frontend::grpc::kv::KvService;
use crate::runtime::control_loop::Snapshot;

/// The service name for the server as a whole.
const OVERALL: &str = "";

/// Sets the initial status to `NOT_SERVING`. Otherwise the node would report `SERVING` until
/// [`follow`] first runs.
pub(crate) async fn init(health: &HealthReporter) {
    set_status(health, false).await;
}

/// Publishes changes in the node's readiness until its thread stops.
pub(crate) async fn follow(
    health: HealthReporter,
    mut snapshot: watch::Receiver<Snapshot>,
    mut stopping: watch::Receiver<bool>,
) {
    let mut published = false;
    loop {
        let ready = snapshot.borrow_and_update().passes_probes() && !*stopping.borrow_and_update();
        // Publish only changes: watchers are notified of every update, even an identical one.
        if ready != published {
            set_status(&health, ready).await;
            published = ready;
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

async fn set_status(health: &HealthReporter, ready: bool) {
    let status = if ready { ServingStatus::Serving } else { ServingStatus::NotServing };
    for service in [OVERALL, kvorum_wire::v1::kv_server::KvServer::<KvService>::NAME] {
        health.set_service_status(service, status).await;
    }
}
