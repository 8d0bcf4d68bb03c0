//! The text of `kvctl user` and `kvctl whoami`.

use kvorum_cli::Failure;
use kvorum_cli::internal::{Align, Cell, Table, exact_size, quoted};
use kvorum_client::{Error, Identity, IssuedToken, RateLimits, TokenInfo, User};

use super::fields;
use crate::internal::wording::date;

/// A row for each user.
pub fn table(users: &[User]) -> String {
    let mut table = Table::new([
        ("NAME", Align::Left),
        ("TOKENS", Align::Right),
        ("LIMITS", Align::Left),
        ("RIGHTS", Align::Left),
    ]);
    for user in users {
        let valid = user.tokens.iter().filter(|token| !token.expired).count();
        let (name, rights) = (Cell::from(&user.name), Cell::from(&user.rights));
        table.row([name, valid.into(), limits(user.limits).into(), rights]);
    }
    table.render(false)
}

/// A user's rights, limits and tokens.
pub fn details(user: &User) -> String {
    let text = fields(&[
        ("name", user.name.clone()),
        ("rights", user.rights.to_string()),
        ("limits", limits(user.limits)),
    ]);
    if user.tokens.is_empty() {
        return text;
    }
    let mut table = Table::new(["TOKEN ID", "CREATED", "EXPIRES"].map(|it| (it, Align::Left)));
    for token in &user.tokens {
        table.row(token_cells(token));
    }
    format!("{text}\n{}", table.render(false))
}

/// A row for each token of these users.
pub fn token_table(users: &[User]) -> String {
    let columns = ["TOKEN ID", "CREATED", "EXPIRES", "USER"];
    let mut table = Table::new(columns.map(|column| (column, Align::Left)));
    for user in users {
        for token in &user.tokens {
            let [id, created, expires] = token_cells(token);
            table.row([id, created, expires, Cell::from(&user.name)]);
        }
    }
    table.render(false)
}

/// The tokens of these users, each with the name of its user.
pub fn tokens_as_json(users: &[User]) -> serde_json::Value {
    let mut tokens = Vec::new();
    for user in users {
        for token in &user.tokens {
            let mut entry = serde_json::json!(token);
            entry["user"] = user.name.as_str().into();
            tokens.push(entry);
        }
    }
    serde_json::json!({ "tokens": tokens })
}

fn token_cells(token: &TokenInfo) -> [Cell; 3] {
    let expires = token.expires_ms.map_or_else(|| "never".into(), date);
    let expires = if token.expired { format!("{expires} (expired)") } else { expires };
    [Cell::from(&token.id), date(token.created_ms).into(), expires.into()]
}

/// Whom the cluster takes the caller for.
pub fn identity_text(identity: Identity) -> String {
    fields(&[
        ("user", identity.user),
        ("token", identity.token_id.unwrap_or_else(|| "none".into())),
        ("rights", identity.rights.to_string()),
        ("limits", limits(identity.limits)),
        ("connection", if identity.encrypted { "TLS" } else { "unencrypted" }.into()),
    ])
}

/// Formats rate limits: `100 requests/s, 1MB/s`, or `none`.
pub fn limits(limits: RateLimits) -> String {
    let requests = limits.requests_per_second.map(|it| format!("{it} requests/s"));
    let bytes = limits.bytes_per_second.map(|it| format!("{}/s", exact_size(it)));
    requests.into_iter().chain(bytes).reduce(|a, b| format!("{a}, {b}")).unwrap_or("none".into())
}

/// Explains why the action `verb` failed on the user `name`.
pub fn failure(verb: &str, name: &str, error: &Error) -> Failure {
    Failure::of(&format!("{verb} user {}", quoted(name.as_bytes())), error)
}

/// A new token, with its secret.
pub fn issued_as_json(issued: &IssuedToken) -> serde_json::Value {
    let IssuedToken { token, info, user, unconfirmed, .. } = issued;
    serde_json::json!({
        "token": token.expose(),
        "id": info.id,
        "expires_at": info.expires_ms,
        "user": user,
        "unconfirmed": unconfirmed,
    })
}

/// Says that a new token is shown only once, and when it expires.
pub fn issued_note(issued: &IssuedToken) -> String {
    let expiry = issued.info.expires_ms.map(|at| format!(", and expires at {}", date(at)));
    format!("the token of {} is shown only once{}", issued.user.name, expiry.unwrap_or_default())
}
