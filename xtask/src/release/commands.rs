//! The commands that publish a release, paced for the rate limits of crates.io. Nothing runs them.

use super::baseline;

/// One crate to publish.
pub(super) struct Upload {
    pub(super) name: String,
    pub(super) version: String,
    /// Whether crates.io has no version of this crate.
    pub(super) is_new_name: bool,
}

/// crates.io accepts `burst` uploads of one kind from an account, and then one per interval. The
/// figures are the defaults in its `src/rate_limiter.rs`.
struct RateLimit {
    burst: usize,
    interval_seconds: u32,
}

const NEW_NAMES: RateLimit = RateLimit { burst: 5, interval_seconds: 600 };
const NEW_VERSIONS: RateLimit = RateLimit { burst: 30, interval_seconds: 60 };

/// The lines for a shell, in the order of `uploads`.
pub(super) fn lines(uploads: &[Upload]) -> Vec<String> {
    let mut lines = Vec::new();
    for (index, Upload { name, version, is_new_name }) in uploads.iter().enumerate() {
        let limit = if *is_new_name { NEW_NAMES } else { NEW_VERSIONS };
        let earlier = uploads[..index].iter().filter(|other| other.is_new_name == *is_new_name);
        if earlier.count() >= limit.burst {
            lines.push(format!("sleep {}", limit.interval_seconds));
        }
        let tag = baseline::tag(name, version);
        lines.push(format!("cargo publish --locked --package={name} && git tag {tag}"));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_names_beyond_the_fifth_wait_ten_minutes() {
        let upload = |name: char| Upload {
            name: name.into(),
            version: "1.0.0".into(),
            is_new_name: name != 'b',
        };
        let uploads: Vec<_> = ('a'..='h').map(upload).collect();
        let lines = lines(&uploads);
        assert_eq!(lines[0], "cargo publish --locked --package=a && git tag a-v1.0.0");
        let sleeps = lines.iter().enumerate().filter(|(_, line)| *line == "sleep 600");
        assert_eq!(Vec::from_iter(sleeps.map(|(index, _)| index)), [6, 8]);
        assert_eq!(lines.len(), 10);
    }
}
