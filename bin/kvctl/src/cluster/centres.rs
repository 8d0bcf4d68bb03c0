//! The requests behind the warning that keyspaces would not survive the loss of a data centre.

use kvorum_client::{Keyspace, Layout};
use kvorum_inspect::internal::cluster::centres::{describe, describe_keyspace};

use crate::KVCTL;
use crate::target::Target;

/// The warning for a layout, with the keyspaces that the user may list.
pub(crate) async fn majority_warning(target: &Target, layout: &Layout) -> Option<String> {
    // Most layouts need no warning, and so no further request.
    describe(layout, &[])?;
    let listed = target.client.admin().keyspaces().await;
    let keyspaces = listed.map_or_default(|listed| listed.keyspaces);
    describe(layout, &keyspaces)
}

/// The warning for the cluster's layout; `None` also if the layout cannot be read.
pub(crate) async fn fetch_majority_warning(target: &Target) -> Option<String> {
    majority_warning(target, &target.client.layout().await.ok()?).await
}

/// Prints the warning for the replicas of a keyspace, if it is strong and needs one.
pub(crate) async fn warn_of_majority(target: &Target, keyspace: &Keyspace) {
    if !keyspace.is_strong() {
        return;
    }
    let warning = if keyspace.has_own_replication() {
        let layout = target.client.layout().await.ok();
        layout.and_then(|layout| describe_keyspace(&layout, keyspace))
    } else {
        fetch_majority_warning(target).await
    };
    if let Some(warning) = warning {
        KVCTL.complain(&format!("warning: {warning}"));
    }
}
