//! The text of `kvctl keyspace convert`.

use kvorum_cli::internal::{age, size};
use kvorum_cli::one_line;
use kvorum_client::{Conversion, ConversionStatus};

use super::consequences;
use crate::internal::wording::number_of_keys;

/// What the planned conversion to `placement` will interrupt, and what will stop working. `name`
/// is the keyspace's name, already quoted.
pub fn forecast(name: &str, conversion: &Conversion, placement: &str) -> Vec<String> {
    let interruption = if placement == "range" {
        format!("nothing is copied, and {name} goes on serving all requests")
    } else {
        format!(
            "writes to {name} will be rejected for about {}, while {} are copied; reads go on",
            age(conversion.duration.as_millis() as u64),
            size(conversion.bytes)
        )
    };
    let mut lines = vec![interruption];
    for consequence in consequences::of(&conversion.keyspace, placement) {
        lines.push(format!("note: {consequence}"));
    }
    lines
}

/// The phase of a conversion, what it has copied, and what it waits for.
pub fn progress(status: &ConversionStatus) -> String {
    let mut text = status.phase.clone();
    if status.keys > 0 {
        text += &format!(": {} ({}) copied", number_of_keys(status.keys), size(status.bytes));
    }
    if let Some(obstacle) = &status.obstacle {
        text += &format!(", but {obstacle}");
    } else if !status.waiting_for.is_empty() {
        text += &format!("; waiting for {}", status.waiting_for.join(", "));
    }
    one_line(&text)
}
