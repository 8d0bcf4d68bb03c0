//! The warning before a change that leaves no admin. Nodes allow one if they have a cluster key.

use kvorum_client::User;

/// What a change takes away.
#[derive(Debug, Clone, Copy)]
pub enum Loss<'a> {
    /// The user of this name, or its admin right.
    Admin(&'a str),
    /// The token with this id.
    Token(&'a str),
}

/// The warning, if the change takes away the last admin among `users`.
pub fn warning(users: &[User], loss: Loss<'_>) -> Option<&'static str> {
    let is_last = has_admin(users, None) && !has_admin(users, Some(loss));
    is_last.then_some(
        "warning: this locks out the last admin, and only the cluster key can make a new one; \
         to keep an admin, first run kvctl user create NAME --admin",
    )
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
