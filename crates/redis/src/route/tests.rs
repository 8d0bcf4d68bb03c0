use super::*;
use crate::transcript::{Database, args, check};

fn route(line: &str) -> Route {
    Command::resolve(&args(line)).unwrap().route(&args(line))
}

#[test]
fn one_distinct_key_is_one_step() {
    for line in ["GET k", "MGET k k", "MSET k 1 k 2", "RENAME k k", "MEMORY USAGE k"] {
        assert!(matches!(route(line), Route::Key(key) if key == "k"), "{line}");
    }
    for line in ["EVAL x 1 k", "WATCH k", "CLIENT ID", "COPY k k DB 1"] {
        assert!(matches!(route(line), Route::FrontEnd), "{line}");
    }
}

#[test]
fn split_commands_keep_the_meaning_of_repeated_keys() {
    check(
        "MSET a 1 b 2 a 3 => OK
         MGET b a list absent b => ['2' '3' nil nil '2']
         EXISTS a b a absent => 3
         TOUCH a a => 2
         MSET a 1 b => ERR wrong number of arguments for 'mset' command
         DEL a b a absent => 2
         UNLINK list list => 1",
    );
}

#[test]
fn an_error_of_one_part_is_the_reply() {
    let Route::Split(split) = route("DEL a b") else { panic!("DEL is split") };
    assert_eq!(split.combine(vec![Reply::Integer(1), Error::SYNTAX.into()]), Error::SYNTAX.into());
}

#[test]
fn a_rename_stores_before_it_deletes() {
    for (line, destination) in [("RENAME list a", "a"), ("RENAME list z", "z")] {
        let Route::Gather(gather) = route(line) else { panic!("RENAME is gathered") };
        let slots = gather.keys().iter().map(|key| Database::new().slot(key)).collect();
        let (_, writes) = gather.evaluate(slots);
        let [(to, Step::Store(_)), (from, Step::Delete)] = writes[..] else { panic!("{writes:?}") };
        assert_eq!([&gather.keys()[to], &gather.keys()[from]], [destination, "list"]);
    }
}

#[test]
fn an_atomic_write_to_several_keys_is_refused() {
    assert!(matches!(route("MSETNX a 1 b 2"), Route::Refused(_)));
    check(
        "MSETNX a 1 b => ERR wrong number of arguments for 'msetnx' command
         MSETNX a 1 a 2 => 1
         MSETNX a 3 => 0
         GET a => '2'",
    );
}

#[test]
fn naming_a_large_key_very_often_is_refused() {
    let mut database = Database::new();
    database.check("SETRANGE k 1048575 x => 1048576");
    database.check(&format!("MGET {} => ERR the reply would exceed", "k ".repeat(300)));
    database.check(&format!("MGET a {} => ERR the reply would exceed", "k k k ".repeat(100)));
    database.check(&format!("BITOP OR r {} => ERR the command needs more", "k ".repeat(6200)));
}
