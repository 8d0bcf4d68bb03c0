//! Short forms of rates, latencies and names, for tables that must fit a window.

use std::time::Duration;

pub(super) use kvorum_cli::internal::escaped;
use kvorum_cli::internal::size;
use kvorum_client::Respondent;

/// Stands for missing data, which is never shown as 0.
pub(super) const ABSENT: &str = "-";

/// Formats a rate: `0`, `0.4`, `812`, `12.3k`. One that is not zero never shows as `0`.
pub(super) fn rate(per_second: f64) -> String {
    match per_second {
        ..=0.0 => "0".to_owned(),
        ..0.1 => "<0.1".to_owned(),
        ..9.95 => format!("{per_second:.1}"),
        ..9999.5 => format!("{per_second:.0}"),
        ..999_950.0 => format!("{:.1}k", per_second / 1e3),
        _ => format!("{:.2}M", per_second / 1e6),
    }
}

pub(super) fn byte_rate(per_second: f64) -> String {
    size(per_second.round() as u64)
}

/// Formats a latency: `0.42 ms`, `12.5 ms`, `1.3 s`.
pub(super) fn latency(latency: Duration) -> String {
    match latency.as_secs_f64() * 1e3 {
        ms @ ..9.995 => format!("{ms:.2} ms"),
        ms @ ..999.95 => format!("{ms:.1} ms"),
        ms => format!("{:.1} s", ms / 1e3),
    }
}

/// Formats a change with its sign.
pub(super) fn signed(change: f64, format: fn(f64) -> String) -> String {
    match change {
        ..0.0 => format!("-{}", format(-change)),
        0.0 => "0".to_owned(),
        _ => format!("+{}", format(change)),
    }
}

/// Formats a longer time in whole units: `45 s`, `12 min`, `3 h`.
pub(super) fn age(age: Duration) -> String {
    match age.as_secs() {
        seconds @ ..120 => format!("{seconds} s"),
        seconds => kvorum_cli::internal::age(seconds.saturating_mul(1000)),
    }
}

/// Formats a name that may be empty, or hidden from the user.
pub(super) fn name(name: Option<impl AsRef<[u8]>>) -> String {
    match name {
        None => "(hidden)".to_owned(),
        Some(name) if name.as_ref().is_empty() => ABSENT.to_owned(),
        Some(name) => escaped(name),
    }
}

/// Notes on the members and the names that a table leaves out.
pub(super) fn gaps(members: &[Respondent], has_hidden_names: bool) -> Vec<String> {
    let mut notes = Vec::new();
    for member in members.iter().filter(|member| !member.has_answered()) {
        let reason = member.error.as_ref().unwrap_or(&member.answer);
        notes.push(format!("note: {} is not included: {reason}", member.name));
    }
    if has_hidden_names {
        notes.push("note: hidden names need the right `read` on their keyspace".to_owned());
    }
    notes
}

pub(super) fn percent(fraction: f64) -> String {
    format!("{:.0}%", fraction * 100.0)
}

/// Cuts text to `width` terminal columns. Colours are kept.
pub(super) fn cut(text: &str, width: usize) -> String {
    console::truncate_str(text, width, if width > 3 { "..." } else { "" }).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_short_and_small_rates_are_not_zero() {
        let rates = [0.0, 0.01, 0.4, 9.96, 9999.4, 9999.6, 999_960.0].map(rate);
        assert_eq!(rates, ["0", "<0.1", "0.4", "10", "9999", "10.0k", "1.00M"]);
        let latencies = [420, 12_500, 999_990].map(|us| latency(Duration::from_micros(us)));
        assert_eq!(latencies, ["0.42 ms", "12.5 ms", "1.0 s"]);
    }

    #[test]
    fn names_stay_text() {
        assert_eq!(escaped("größe\t\u{1b}[2J\u{9b}\u{202e}"), r"größe\t\u{1b}[2J\u{9b}\u{202e}");
        assert_eq!(escaped(b"a\x9b\xff"), r"a\x9b\xff");
    }
}
