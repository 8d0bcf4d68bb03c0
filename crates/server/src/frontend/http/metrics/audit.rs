//! The metrics of refused requests and of the audit log.

use crate::api::{AuditLog, DropCause, Observer};
use kvorum_engine::Figure;

pub(super) fn figures(observer: &Observer) -> Vec<Figure> {
    let refusals = observer.refusals().map(|(reason, count)| (reason.to_owned(), count));
    let log = observer.audit_log();
    let dropped = DropCause::ALL
        .map(|cause| (cause.name().to_owned(), log.map_or(0, |log| log.dropped(cause))));
    vec![
        Figure::counter(
            "kvorum_refused_requests",
            "Client requests that were refused before they started, by reason",
            0,
        )
        .with_label("reason", refusals),
        Figure::counter(
            "kvorum_audit_lines",
            "Lines written to the audit log",
            log.map_or(0, AuditLog::written),
        ),
        Figure::counter("kvorum_audit_dropped_lines", "Audit lines that were lost, by cause", 0)
            .with_label("cause", dropped),
    ]
}
