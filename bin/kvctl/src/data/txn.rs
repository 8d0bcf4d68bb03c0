//! `kvctl txn`.

mod input;

use kvorum_cli::{Exit, Failure};
use kvorum_client::{Transacted, Transaction, json};
use serde_json::json;

use crate::args::TxnArgs;
use crate::data::value;
use crate::output::print_json;
use crate::output::terminal::print_data;
use crate::target::Target;

pub(crate) async fn run(target: &Target, args: TxnArgs) -> Result<(), Failure> {
    let transaction = input::read(&args.file)?;
    let result = target.client.transact(&transaction).await;
    let result = result.map_err(|error| Failure::of("run the transaction", &error))?;
    let printed = print_result(target, &transaction, &result);
    // A closed pipe must not turn a failed condition into success.
    if !result.succeeded {
        return Err(Failure::new(
            Exit::Nothing,
            "a condition does not hold, so `then` has not run",
        ));
    }
    printed
}

fn print_result(
    target: &Target,
    transaction: &Transaction,
    result: &Transacted,
) -> Result<(), Failure> {
    let steps = transaction.keys_of(result).zip(&result.values).zip(&result.value_types);
    if target.wants_json() {
        let mut results = Vec::new();
        for ((key, found), &value_type) in steps {
            let mut fields = value::fields(key, found.as_ref(), value_type)?;
            if let Some(found) = found {
                fields["version"] = found.timestamp.0.to_string().into();
            }
            results.push(json::with_key(key, fields));
        }
        return print_json(&json!({
            "succeeded": result.succeeded,
            "version": result.version.to_string(),
            "results": results,
            "cursor": result.snapshot.to_string(),
            "replicas": result.replicas,
        }));
    }
    let mut out = Vec::new();
    for ((key, found), &value_type) in steps {
        if found.is_some() {
            value::write_line(key, found.as_ref(), value_type, &mut out)?;
        }
    }
    if result.version > 0 {
        out.extend(format!("committed (version {})\n", result.version).bytes());
    }
    print_data(&out)
}
