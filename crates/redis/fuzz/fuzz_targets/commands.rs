//! Commands with any arguments: none panics or leaves a malformed value, and programs and their
//! outcomes survive their encodings.

#![no_main]

use bytes::Bytes;
use kvorum_redis::collections::validate;
use kvorum_redis::{Budget, Command, Context, Exhausted, Outcome, Program, Route, Slot, Step};

// Each line is a command: one byte that selects it, and the arguments after its key.
libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let input = Bytes::copy_from_slice(input);
    let _ = (Program::decode(&input), Outcome::decode(&input));
    let is_on_data = |command: &&Command| command.is_read() || command.is_write();
    let supported = Command::all().iter().filter(|command| command.unsupported().is_none());
    let commands: Vec<_> = supported.filter(is_on_data).collect();
    let mut context = Context::new(1000, 7);
    context.max_value_bytes = 4096;
    let mut slot = Slot::new(None, context);
    for line in input.split(|byte| *byte == b'\n') {
        let Some((index, words)) = line.split_first() else { continue };
        let name = commands[usize::from(*index) % commands.len()].name();
        let mut args = vec![Bytes::from(name), Bytes::from("1")];
        args.extend(words.split(|byte| *byte == b' ').skip(1).map(Bytes::copy_from_slice));
        let Ok(command) = Command::resolve(&args) else { continue };
        let Route::Key(_) = command.route(&args) else { continue };
        let program = Program::new(vec![Step::Command(command, args)]);
        let program = Program::decode(&program.encode()).expect("a program decodes");
        let mut budget = Budget::SHARD;
        let outcome = program.evaluate(&mut slot, 0, &mut budget, |_, _, _| Err(Exhausted));
        Outcome::decode(&outcome.encode()).expect("an outcome decodes");
        if let Some(entry) = slot.entry() {
            assert!(entry.bytes.len() <= context.max_value_bytes);
            validate(entry.kind, &entry.bytes).expect("a value stays well formed");
        }
    }
});
