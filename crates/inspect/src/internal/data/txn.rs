//! The output of `kvctl txn`.

use kvorum_cli::Failure;
use kvorum_client::{Transacted, Transaction, json};
use serde_json::json;

use super::value;

/// The outcome, and an entry for each step that ran.
pub fn as_json(
    transaction: &Transaction,
    result: &Transacted,
) -> Result<serde_json::Value, Failure> {
    let steps = transaction.keys_of(result).zip(&result.values).zip(&result.value_types);
    let mut results = Vec::new();
    for ((key, found), &value_type) in steps {
        let mut fields = value::fields(key, found.as_ref(), value_type)?;
        if let Some(found) = found {
            fields["version"] = found.timestamp.0.to_string().into();
        }
        results.push(json::with_key(key, fields));
    }
    Ok(json!({
            "succeeded": result.succeeded,
            "version": result.version.to_string(),
            "results": results,
            "cursor": result.snapshot.to_string(),
            "replicas": result.replicas,
    }))
}

/// A line for each value that was found, and one for the commit.
pub fn text(transaction: &Transaction, result: &Transacted) -> Result<Vec<u8>, Failure> {
    let steps = transaction.keys_of(result).zip(&result.values).zip(&result.value_types);
    let mut out = Vec::new();
    for ((key, found), &value_type) in steps {
        if found.is_some() {
            value::write_line(key, found.as_ref(), value_type, &mut out)?;
        }
    }
    if result.version > 0 {
        out.extend(format!("committed (version {})\n", result.version).bytes());
    }
    Ok(out)
}
