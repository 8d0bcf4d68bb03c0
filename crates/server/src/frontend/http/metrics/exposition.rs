//! Exposition formats: the Prometheus text format by default, or OpenMetrics on request
//! (<https://prometheus.io/docs/instrumenting/content_negotiation/>).

use std::fmt::Write as _;

use axum::http::HeaderMap;
use axum::http::header::ACCEPT;

/// A text format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// The Prometheus text format, version 0.0.4.
    Prometheus,
    /// OpenMetrics 1.0.
    OpenMetrics,
}

impl Format {
    /// Negotiates the format. OpenMetrics is used only if it is requested by name, with at least
    /// the quality value of `text/plain`.
    pub(crate) fn negotiate(headers: &HeaderMap) -> Self {
        let ranges = headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
        let (mut open_metrics, mut plain) = (0.0_f32, 0.0_f32);
        for range in ranges.flat_map(|value| value.split(',')) {
            let (name, version, quality) = parse(range);
            match name.to_ascii_lowercase().as_str() {
                "application/openmetrics-text"
                    if version.is_none_or(|version| version.starts_with("1.")) =>
                {
                    open_metrics = open_metrics.max(quality);
                }
                "text/plain" => plain = plain.max(quality),
                _ => {}
            }
        }
        if open_metrics > 0.0 && open_metrics >= plain {
            Self::OpenMetrics
        } else {
            Self::Prometheus
        }
    }

    pub(crate) fn content_type(self) -> &'static str {
        match self {
            Self::Prometheus => "text/plain; version=0.0.4; charset=utf-8",
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }
}

/// Parses a media range into its type, version and quality value (0 to 1).
fn parse(range: &str) -> (&str, Option<&str>, f32) {
    let mut parts = range.split(';').map(str::trim);
    let name = parts.next().unwrap_or_default();
    let (mut version, mut quality) = (None, 1.0);
    for (key, value) in parts.filter_map(|part| part.split_once('=')) {
        match key.trim().to_ascii_lowercase().as_str() {
            "version" => version = Some(value.trim().trim_matches('"')),
            "q" => quality = value.trim().parse().unwrap_or(0.0),
            _ => {}
        }
    }
    (name, version, quality)
}

/// Converts OpenMetrics to the Prometheus text format. That format describes samples rather than
/// families, so a counter's metadata includes its suffix. It has no units, and an info metric
/// becomes a gauge.
pub(super) fn prometheus(open_metrics: &str) -> String {
    let mut text = String::with_capacity(open_metrics.len() + (4 << 10));
    let mut help = "";
    for line in open_metrics.lines() {
        if let Some(described) = line.strip_prefix("# HELP ") {
            help = described.split_once(' ').map_or("", |(_, help)| help);
        } else if let Some((name, kind)) =
            line.strip_prefix("# TYPE ").and_then(|typed| typed.split_once(' '))
        {
            let (suffix, kind) = match kind {
                "counter" => ("_total", kind),
                "info" => ("_info", "gauge"),
                _ => ("", kind),
            };
            writeln!(text, "# HELP {name}{suffix} {help}\n# TYPE {name}{suffix} {kind}")
                .expect("writing to a string cannot fail");
        } else if !line.starts_with('#') {
            text.push_str(line);
            text.push('\n');
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn negotiate(accept: &str) -> Format {
        Format::negotiate(&HeaderMap::from_iter([(ACCEPT, accept.parse().unwrap())]))
    }

    #[test]
    fn open_metrics_is_used_only_on_request() {
        assert_eq!(Format::negotiate(&HeaderMap::new()), Format::Prometheus);
        for accept in [
            "*/*",
            "text/html,application/xhtml+xml,*/*;q=0.8",
            "text/plain",
            "application/openmetrics-text;q=0",
            "application/openmetrics-text; Version=2.0.0",
            "text/plain;version=0.0.4;q=0.9,application/openmetrics-text;q=0.5",
        ] {
            assert_eq!(negotiate(accept), Format::Prometheus, "{accept}");
        }
        for accept in [
            "application/openmetrics-text",
            "Application/OpenMetrics-Text; Version=1.0.0",
            // The header that Prometheus 2.53 sends.
            "application/openmetrics-text;version=1.0.0;escaping=allow-utf-8;q=0.5,\
             application/openmetrics-text;version=0.0.1;q=0.4,\
             text/plain;version=0.0.4;q=0.3,*/*;q=0.2",
        ] {
            assert_eq!(negotiate(accept), Format::OpenMetrics, "{accept}");
        }
    }

    #[test]
    fn prometheus_text_describes_samples_by_their_names() {
        let text = "# HELP a_bytes Size of a\n# TYPE a_bytes counter\n# UNIT a_bytes bytes\n\
                    a_bytes_total{b=\"c\"} 7\n\
                    # HELP n Who\n# TYPE n info\nn_info{d=\"e\"} 1\n\
                    # HELP g Now\n# TYPE g gauge\ng 2\n# EOF\n";
        let same = "# HELP a_bytes_total Size of a\n# TYPE a_bytes_total counter\n\
                    a_bytes_total{b=\"c\"} 7\n\
                    # HELP n_info Who\n# TYPE n_info gauge\nn_info{d=\"e\"} 1\n\
                    # HELP g Now\n# TYPE g gauge\ng 2\n";
        assert_eq!(prometheus(text), same);
    }
}
