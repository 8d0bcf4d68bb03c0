//! Formats numbers and text for display.

pub(crate) use kvorum_cli::one_line;

use crate::stats::latencies::FAILED_US;

/// The maximum line width of text output.
const WIDTH: usize = 80;

/// Formats a latency with about three significant digits: `850us`, `12.3ms`, `4.56s`. The latency
/// of a failed operation is shown as `failed`.
pub(crate) fn latency(micros: f64) -> String {
    match micros {
        FAILED_US.. => "failed".into(),
        ..10.0 => format!("{micros:.1}us"),
        ..1000.0 => format!("{micros:.0}us"),
        ..10_000.0 => format!("{:.2}ms", micros / 1e3),
        ..100_000.0 => format!("{:.1}ms", micros / 1e3),
        ..1_000_000.0 => format!("{:.0}ms", micros / 1e3),
        ..100_000_000.0 => format!("{:.2}s", micros / 1e6),
        _ => format!("{:.0}s", micros / 1e6),
    }
}

/// Formats an integer with commas as thousands separators.
pub(crate) fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut grouped = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    grouped
}

/// Formats a fraction as a percentage with at least one significant digit: `12%`, `0.3%`,
/// `0.004%`.
pub(crate) fn percent(share: f64) -> String {
    let percent = share * 100.0;
    match percent {
        0.0 => "0%".into(),
        ..0.01 => format!("{percent:.4}%"),
        ..0.1 => format!("{percent:.3}%"),
        ..10.0 => format!("{percent:.1}%"),
        // Round down, so that a value below 100% is never shown as 100%.
        99.0..100.0 => format!("{:.2}%", (percent * 100.0).floor() / 100.0),
        _ => format!("{percent:.0}%"),
    }
}

/// `1 error`, `2,000 errors`.
pub(crate) fn counted(count: u64, one: &str, more: &str) -> String {
    format!("{} {}", grouped(count), if count == 1 { one } else { more })
}

/// Describes a closed loop, or an open one by its `rate` or by the ends of its `ramp`.
pub(crate) fn pace(rate: Option<u64>, ramp: Option<[u64; 2]>) -> String {
    match (ramp, rate) {
        (Some([from, to]), _) => format!("open loop at {} to {} ops/s", grouped(from), grouped(to)),
        (None, Some(rate)) => format!("open loop at {} ops/s", grouped(rate)),
        (None, None) => "closed loop".into(),
    }
}

/// Wraps text to the width of reports.
pub(crate) fn paragraph(text: &str) -> String {
    kvorum_cli::internal::wrapped(text, WIDTH)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stats::share;

    #[test]
    fn latencies_have_the_unit_that_suits_them() {
        for (micros, text) in [
            (0.0, "0.0us"),
            (9.94, "9.9us"),
            (10.0, "10us"),
            (999.4, "999us"),
            (1234.0, "1.23ms"),
            (12_345.0, "12.3ms"),
            (123_456.0, "123ms"),
            (4_560_000.0, "4.56s"),
            (456_000_000.0, "456s"),
            (FAILED_US, "failed"),
        ] {
            assert_eq!(latency(micros), text);
        }
    }

    #[test]
    fn percentages_keep_a_significant_digit() {
        for (part, whole, text) in [
            (0, 0, "0%"),
            (1, 100_000, "0.0010%"),
            (1, 2000, "0.050%"),
            (1, 300, "0.3%"),
            (1, 8, "12%"),
            (99_999, 100_000, "99.99%"),
            (5, 5, "100%"),
        ] {
            assert_eq!(percent(share(part, whole)), text);
        }
    }

    #[test]
    fn a_long_text_is_broken_between_words() {
        let text = paragraph(&"four ".repeat(40));
        assert!(text.lines().all(|line| line.len() <= WIDTH), "{text}");
        assert_eq!(text.split_whitespace().count(), 40);
        assert_eq!(paragraph("short"), "short\n");
        let number = paragraph(&format!("{} 1,203,344 records", "x".repeat(72)));
        assert!(number.ends_with("\n  1,203,344 records\n"), "{number}");
        assert!(paragraph(&format!("{} 11%", "x".repeat(77))).ends_with("\n  11%\n"));
    }

    #[test]
    fn numbers_are_grouped_from_the_right() {
        for (number, text) in [(0, "0"), (999, "999"), (1000, "1,000"), (12_345_678, "12,345,678")]
        {
            assert_eq!(grouped(number), text);
        }
    }
}
