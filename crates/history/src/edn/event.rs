//! Interprets one map as an event, independently of the other maps.

use super::Reader;
use super::form::Form;
use crate::jsonl::DataType;
use crate::jsonl::event::{Event, Function, Type, Value};

/// Returns `None` for an event of the nemesis.
pub(super) fn parse(form: &Form, reader: &Reader) -> Result<Option<Event>, String> {
    let entries = entries(form)?;
    let field = |name: &str| {
        entries.iter().find(|(key, _)| key.as_atom() == Some(name)).map(|(_, value)| value)
    };
    let required = |name: &str| field(name).ok_or_else(|| format!("missing field {name}"));
    let process = required(":process")?;
    if process.as_atom() == Some(":nemesis") {
        return Ok(None);
    }
    let process =
        number(process).ok_or_else(|| bad(":process", process, "a number from 0, or :nemesis"))?;
    let kind = kind(required(":type")?)?;
    let f = required(":f")?;
    let function = function(f, reader.object)?;
    let mut event = Event { process, kind, function, key: None, value: Value::None, swapped: None };
    if matches!(kind, Type::Fail | Type::Info) {
        // The value is often a reason, such as `:timed-out`.
        return Ok(Some(event));
    }

    let nil = Form::Atom("nil".into());
    let (mut key, mut value) = (field(":key"), field(":value").unwrap_or(&nil));
    if reader.is_independent {
        let tuple = value.as_pair().ok_or_else(|| bad(":value", value, "a tuple [key value]"))?;
        (key, value) = (Some(&tuple[0]), &tuple[1]);
    }
    event.key = key.or((kind == Type::Invoke).then_some(&nil)).map(Form::to_string);
    event.swapped = (kind == Type::Ok && function == Function::Cas).then_some(true);
    match (kind, function) {
        (Type::Invoke, Function::Read) => {
            // Checking tuples as the values of one register would give a meaningless verdict.
            if value.as_pair().is_some_and(|[_, value]| value.is_nil()) {
                return Err(bad(":value", value, "nil, unless the keys are read as independent"));
            }
        }
        (Type::Ok, Function::Read) if value.is_nil() && reader.ignores_nil_reads => {
            event.kind = Type::Info;
        }
        _ if f.as_atom() == Some(":delete") => event.value = Value::One(nil.to_string()),
        (Type::Ok, _) if value.is_nil() && !function.has_result() => {}
        _ => event.value = contents(function, reader.object, value)?,
    }
    Ok(Some(event))
}

fn entries(form: &Form) -> Result<&[(Form, Form)], String> {
    match form {
        Form::Map(entries) => Ok(entries),
        Form::Tagged(_, record) => entries(record),
        _ => Err(bad("event", form, "a map")),
    }
}

fn kind(form: &Form) -> Result<Type, String> {
    match form.as_atom() {
        Some(":invoke") => Ok(Type::Invoke),
        Some(":ok") => Ok(Type::Ok),
        Some(":fail") => Ok(Type::Fail),
        Some(":info") => Ok(Type::Info),
        _ => Err(bad(":type", form, ":invoke, :ok, :fail or :info")),
    }
}

fn function(form: &Form, object: DataType) -> Result<Function, String> {
    use DataType::{Counter, Register, Set, String};
    match (object, form.as_atom().unwrap_or_default()) {
        (_, ":read" | ":get") => Ok(Function::Read),
        (Register | String, ":write" | ":put") | (Register, ":delete") => Ok(Function::Write),
        (Register, ":cas") => Ok(Function::Cas),
        (String, ":append") => Ok(Function::Append),
        (Set, ":add") => Ok(Function::Add),
        (Counter, ":incr") => Ok(Function::Incr),
        (Register, _) => Err(bad(":f", form, ":read, :write, :cas or :delete for a register")),
        (String, _) => Err(bad(":f", form, ":read, :write or :append for a string")),
        (Set, _) => Err(bad(":f", form, ":read or :add for a set")),
        (Counter, _) => Err(bad(":f", form, ":read or :incr for a counter")),
    }
}

fn contents(function: Function, object: DataType, value: &Form) -> Result<Value, String> {
    let bad = |expected| bad(":value", value, expected);
    match (object, function, value) {
        (DataType::Register, Function::Cas, _) => {
            let pair = value.as_pair().ok_or_else(|| bad("[old new]"))?;
            Ok(Value::Pair(pair.each_ref().map(Form::to_string)))
        }
        (DataType::Set, Function::Read, Form::Set(all) | Form::Sequence(all)) => {
            Ok(Value::All(all.iter().map(Form::to_string).collect()))
        }
        (DataType::Set, Function::Read, _) if value.is_nil() => Ok(Value::All(Vec::new())),
        (DataType::Set, Function::Read, _) => Err(bad("a set or a vector of elements")),
        (DataType::String, Function::Read, _) if value.is_nil() => Ok(Value::One("\"\"".into())),
        (DataType::Counter, Function::Read, _) if value.is_nil() => Ok(Value::One("0".into())),
        (DataType::Counter, ..) => {
            let count: i64 = number(value).ok_or_else(|| bad("a 64-bit integer"))?;
            Ok(Value::One(count.to_string()))
        }
        (DataType::String, _, Form::String(_)) | (DataType::Register | DataType::Set, ..) => {
            Ok(Value::One(value.to_string()))
        }
        (DataType::String, ..) => Err(bad("a string")),
    }
}

fn number<T: core::str::FromStr>(form: &Form) -> Option<T> {
    form.as_atom()?.parse().ok()
}

fn bad(name: &str, form: &Form, expected: &str) -> String {
    format!("bad {name} {}: expected {expected}", form.excerpt())
}
