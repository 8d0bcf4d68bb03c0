use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::*;
use crate::Reply;
use crate::transcript::{Database, args, check};

#[test]
fn every_command_is_found_in_any_case_and_only_once() {
    for (index, command) in Command::all().iter().enumerate() {
        let found = Command::find(command.name.to_uppercase().as_bytes());
        assert_eq!(found.map(Command::index), Some(index), "{command:?}");
        assert_eq!(command.is_supported(), command.summary.ends_with('.'), "{command:?}");
    }
}

#[test]
fn the_table_has_as_many_commands_as_redis_7_2() {
    assert_eq!(Command::all().iter().filter(|command| !command.is_subcommand).count(), 241);
}

#[test]
fn lookup_fails_with_the_errors_of_redis() {
    check(
        "Nope a b => ERR unknown command 'Nope', with args beginning with: 'a' 'b'
         client|id => ERR unknown command 'client|id'
         client Nope => ERR unknown subcommand 'Nope'. Try CLIENT HELP.
         CLIENT => ERR wrong number of arguments for 'client' command
         CLIENT SETNAME => ERR wrong number of arguments for 'client|setname' command
         GET a b => ERR wrong number of arguments for 'get' command
         PING a b => ERR wrong number of arguments for 'ping' command",
    );
    let long = vec![Bytes::from(vec![b'x'; 1000]); 1000];
    assert!(Command::resolve(&long).unwrap_err().as_str().len() < 400);
    assert!(Command::resolve(&[]).is_err());
}

#[test]
fn unsupported_commands_say_why() {
    check(
        "BLPOP k 0 => ERR BLPOP is not supported: it needs a journal
         CLIENT PAUSE 1 => ERR CLIENT PAUSE is not supported:
         CLUSTER NODES => ERR This instance has cluster support disabled",
    );
}

#[test]
fn only_reads_and_blind_writes_of_one_key_are_no_barriers() {
    let is_barrier = |line| Command::resolve(&args(line)).unwrap().is_barrier(&args(line));
    for line in ["GET k", "MGET k", "SET k nx", "SET k v EX 1", "INCR k", "BITFIELD k SET u1 0 1"] {
        assert!(!is_barrier(line), "{line}");
    }
    for line in ["SET k v NX", "SET k v GET", "SETNX k v", "DEL k", "EXPIRE k 1", "MGET a b"] {
        assert!(is_barrier(line), "{line}");
    }
    for line in ["PING", "EVAL x 1 k", "WATCH k", "BITFIELD k OVERFLOW FAIL INCRBY u1 0 1"] {
        assert!(is_barrier(line), "{line}");
    }
}

#[test]
fn keys_are_found_among_the_arguments() {
    check(
        "COMMAND GETKEYS MSET a 1 b 2 => ['a' 'b']
         COMMAND GETKEYS BITOP AND a b c => ['a' 'b' 'c']
         COMMAND GETKEYS ZUNIONSTORE d 2 a b WEIGHTS 1 2 => ['d' 'a' 'b']
         COMMAND GETKEYS BLPOP a b 0 => ['a' 'b']
         COMMAND GETKEYS SORT a GET store STORE b => ['a' 'b']
         COMMAND GETKEYS EVAL script 1 k arg => ['k']
         COMMAND GETKEYS EVAL script 5 k => []
         COMMAND GETKEYS ZUNION 3 a => ERR Invalid arguments specified for command
         COMMAND GETKEYS GET a b => ERR Invalid number of arguments specified for command
         COMMAND GETKEYS PING a => ERR The command has no key arguments
         COMMAND GETKEYS NOPE a => ERR Invalid command specified
         COMMAND GETKEYSANDFLAGS GET k => [['k' (RO access)]]",
    );
}

#[test]
fn command_describes_what_is_supported() {
    check(
        "COMMAND INFO get pfdebug => [['get' 2 (readonly fast) 1 1 1 (@read @string @fast) () \
         ({'flags': (RO access), 'begin_search': {'type': 'index', 'spec': {'index': 1}}, \
         'find_keys': {'type': 'range', 'spec': {'lastkey': 0, 'keystep': 1, 'limit': 0}}}) ()] nil]
         COMMAND DOCS get nope => {'get': {'summary': 'Returns a string.', 'group': 'string'}}
         COMMAND LIST FILTERBY PATTERN ACL* => ['acl' 'acl|whoami' 'acl|help']
         COMMAND LIST FILTERBY ACLCAT transaction => ['multi' 'exec' 'discard' 'watch' 'unwatch']
         COMMAND LIST FILTERBY NOPE x => ERR syntax error",
    );
    check(&format!("COMMAND INFO {} => ERR ask for at most", "get ".repeat(2000)));
    let run = |line| Database::new().run(&args(line));
    let (Reply::Array(all), Reply::Map(docs)) = (run("COMMAND"), run("COMMAND DOCS")) else {
        panic!("COMMAND is an array, and COMMAND DOCS a map");
    };
    assert_eq!((Reply::count(all.len()), all.len()), (run("COMMAND COUNT"), docs.len()));
}

#[test]
fn help_lists_the_supported_subcommands() {
    let Reply::Array(lines) = Database::new().run(&args("ACL HELP")) else { panic!("no array") };
    assert_eq!((lines.len(), &lines[1]), (5, &Reply::Status("WHOAMI".into())));
}

const WORDS: &str = "k k k k j 0 1 1 2 -1 -2 7 4294967295 9223372036854775807 \
    -9223372036854775808 1.5 inf \"\" NX GET SET INCRBY EX BIT i64 u1 AND LEFT MIN COUNT LIMIT";

proptest! {
    /// The database asserts that neither a read nor an error changes anything.
    #[test]
    fn no_arguments_make_a_command_panic_or_exceed_the_size_limit(
        requests in prop::collection::vec(
            (any::<Index>(), prop::collection::vec(select(args(WORDS)), 6)),
            100,
        ),
    ) {
        let commands: Vec<_> = Command::all().iter().filter(|it| it.is_data_command()).collect();
        let mut database = Database::new();
        database.context.max_value_bytes = 40;
        for (turn, (choice, words)) in requests.into_iter().enumerate() {
            let command = choice.get(&commands);
            let extra = if command.arity < 0 { turn % 4 } else { 0 };
            let mut request = args(&command.title());
            request.extend(words);
            request.truncate(usize::from(command.arity.unsigned_abs()) + extra);
            database.run(&request);
            prop_assert!(database.entries.values().all(|entry| entry.bytes.len() <= 40));
        }
    }
}
