//! The warning before a change that leaves no admin. Nodes allow one if they have a cluster key.

use kvorum_cli::Failure;
use kvorum_client::User;

use crate::KVCTL;
use crate::output::ask;
use crate::target::Target;

/// What a change takes away.
#[derive(Clone, Copy)]
pub(super) enum Loss<'a> {
    /// The user of this name, or its admin right.
    Admin(&'a str),
    /// The token with this id.
    Token(&'a str),
}

/// Warns if the change leaves no admin, and returns whether it has warned.
pub(super) async fn warn(target: &Target, loss: Loss<'_>) -> bool {
    // If this fails, the change itself reports the reason.
    let users = target.client.users().await.unwrap_or_default();
    let is_last = has_admin(&users, None) && !has_admin(&users, Some(loss));
    if is_last {
        KVCTL.complain(
            "warning: this locks out the last admin, and only the cluster key can make a new one; \
             to keep an admin, first run kvctl user create NAME --admin",
        );
    }
    is_last
}

/// Like [`warn`], and then asks for confirmation.
pub(super) async fn confirm(target: &Target, loss: Loss<'_>, yes: bool) -> Result<(), Failure> {
    if warn(target, loss).await {
        ask::require(yes, "revoke it anyway?".into(), "nothing was revoked").await?;
    }
    Ok(())
}

fn has_admin(users: &[User], loss: Option<Loss<'_>>) -> bool {
    users.iter().filter(|user| user.rights.admin).any(|user| {
        let mut tokens = user.tokens.iter().filter(|token| !token.expired);
        match loss {
            Some(Loss::Admin(name)) if name == user.name => false,
            _ if user.name == "anonymous" => true,
            Some(Loss::Token(id)) => tokens.any(|token| !token.id.eq_ignore_ascii_case(id)),
            _ => tokens.next().is_some(),
        }
    })
}
