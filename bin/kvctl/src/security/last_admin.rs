//! Warns, and asks for confirmation, before a change that leaves no admin.

use kvorum_cli::Failure;
use kvorum_inspect::internal::security::last_admin::{Loss, warning};

use crate::KVCTL;
use crate::output::ask;
use crate::target::Target;

/// Warns if the change leaves no admin, and returns whether it has warned.
pub(super) async fn warn(target: &Target, loss: Loss<'_>) -> bool {
    // If this fails, the change itself reports the reason.
    let users = target.client.users().await.unwrap_or_default();
    let Some(warning) = warning(&users, loss) else { return false };
    KVCTL.complain(warning);
    true
}

/// Like [`warn`], and then asks for confirmation.
pub(super) async fn confirm(target: &Target, loss: Loss<'_>, yes: bool) -> Result<(), Failure> {
    if warn(target, loss).await {
        ask::require(target, yes, "revoke it anyway?".into(), "nothing was revoked").await?;
    }
    Ok(())
}
