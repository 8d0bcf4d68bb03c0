use super::*;

const NOW_MS: u64 = 1_000_000;

fn planned(command: &str, loss: Loss, now_ms: Option<u64>) -> Plan {
    let words = command.split(' ').map(kvorum_client::copied).collect();
    plan(&Received { words, loss, length: 0 }, now_ms)
}

/// Shows a call as its keys with their roles, and then its words.
fn shown(call: &Call) -> String {
    let keys = call
        .keys
        .iter()
        .map(|(role, key)| format!("{}:{}", char::from(*role as u8), String::from_utf8_lossy(key)));
    let words = call.words.iter().map(|word| String::from_utf8_lossy(word).into_owned());
    keys.chain(words).collect::<Vec<_>>().join(" ")
}

fn calls_of(plan: Plan) -> Vec<Call> {
    let Plan::Calls(calls, None) = plan else { panic!("{plan:?}") };
    calls
}

#[test]
fn a_command_is_forwarded_with_the_roles_of_its_keys_or_marks_them_stale() {
    for (command, expected) in [
        ("SET k xx", "o:k SET k xx"),
        ("SET k v KEEPTTL", "u:k SET k v KEEPTTL"),
        ("incr k", "u:k incr k"),
        ("XGROUP CREATE s g 0", "u:s XGROUP CREATE s g 0"),
        ("RENAMENX a b", "m:a o:b RENAME a b"),
        ("LMOVE a b LEFT RIGHT", "m:a u:b LMOVE a b LEFT RIGHT"),
        ("ZUNIONSTORE d 2 a b", "o:d r:a r:b ZUNIONSTORE d 2 a b"),
        ("SORT a BY w* STORE d", "o:d"),
        ("PFMERGE d a", "o:d"),
        ("XADD s MAXLEN = 5 LIMIT 9 1-0 limit 2", "u:s XADD s MAXLEN = 5 1-0 limit 2"),
        ("XTRIM s MINID ~ 5", "o:s"),
        ("EXPIRE k 2", "u:k PEXPIREAT k 1002000"),
        ("PSETEX k 2 v", "o:k SET k v PXAT 1000002"),
        ("SET k ex EX 2", "o:k SET k ex PXAT 1002000"),
    ] {
        let calls = calls_of(planned(command, Loss::Nothing, Some(NOW_MS)));
        assert_eq!(calls.iter().map(shown).collect::<Vec<_>>(), [expected]);
    }
}

#[test]
fn a_ttl_that_arrives_late_is_read_again() {
    for command in ["EXPIRE k 2", "SETEX k 2 v", "SET k v PX 2"] {
        assert_eq!(calls_of(planned(command, Loss::Nothing, None)), [Call::stale(["k".into()])]);
    }
}

#[test]
fn no_command_is_dropped_silently() {
    for (command, loss, expected) in [
        ("HPEXPIREAT k 5 FIELDS 1 f", Loss::Nothing, Plan::Unknown),
        ("SWAPDB 0 1", Loss::Nothing, Plan::CopyAgain),
        ("DEL a b", Loss::Words, Plan::CopyAgain),
        ("RPUSH k a", Loss::Words, Plan::Calls(vec![Call::stale(["k".into()])], None)),
        ("SET k cut", Loss::Values, Plan::Calls(vec![Call::stale(["k".into()])], None)),
        ("COPY a b DB 3", Loss::Nothing, Plan::Calls(vec![], Some((3, Call::stale(["b".into()]))))),
    ] {
        assert_eq!(planned(command, loss, None), expected, "{command}");
    }
}

#[test]
fn a_long_command_is_split_between_its_pairs() {
    let pairs: String = (0..3000).map(|number| format!(" {number} m{number}")).collect();
    let calls = calls_of(planned(&format!("ZADD k GT CH{pairs}"), Loss::Nothing, None));
    assert!(shown(&calls[1]).starts_with("u:k ZADD k GT CH 1024 m1024 "));
    assert_eq!(calls.iter().map(|call| call.words.len() - 4).sum::<usize>(), 6000);
}

#[test]
fn a_key_that_depends_on_one_outside_the_prefix_is_read_again() {
    let restricted = |command| {
        let call = calls_of(planned(command, Loss::Nothing, None)).remove(0);
        call.restricted(|key| key.starts_with(b"in")).as_ref().map(shown)
    };
    assert_eq!(restricted("RENAME out in").unwrap(), "o:in");
    assert_eq!(restricted("SUNIONSTORE out in"), None);
}
