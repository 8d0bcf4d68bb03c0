//! The lines of `kvctl status --watch`.

use kvorum_client::MemberEvent;

/// `12:00:01 n3 up -> suspect (seen by n1)`.
pub fn line(event: &MemberEvent) -> String {
    let MemberEvent { at_ms, name, kind, from, to, seen_by, .. } = event;
    let seconds = at_ms / 1000 % 86_400;
    let (hours, minutes, seconds) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    let what = match (kind.as_str(), from, to) {
        ("present", _, Some(to)) => format!("is {to}"),
        (_, Some(from), Some(to)) => format!("{from} -> {to}"),
        _ => kind.clone(),
    };
    format!("{hours:02}:{minutes:02}:{seconds:02} {name} {what} (seen by {seen_by})")
}

#[cfg(test)]
mod tests;
