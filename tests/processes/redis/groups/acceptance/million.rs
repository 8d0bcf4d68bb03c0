//! The costliest form of each command family on a million elements or keys, beside a reader.

use std::thread;
use std::time::{Duration, Instant};

use crate::harness::wait_for;
use crate::redis::groups::connect;
use crate::redis::harness::{Raw, Value, start, words};

const COUNT: usize = 1_000_000;
const PER_CALL: usize = 2000;
const BUDGET_MIB: u64 = 1024;

struct Family {
    /// A command, and the arguments that it gets for each number.
    fill: (&'static [&'static str], &'static str),
    /// Each must succeed, unless an alternative follows it after a bar.
    commands: &'static [&'static str],
}

const FAMILIES: &[Family] = &[
    Family {
        fill: (&["MSET"], "key:# #"),
        commands: &["KEYS key:*", "EVAL return(#redis.call('keys','*9')) 0"],
    },
    Family {
        fill: (&["RPUSH", "list"], "#"),
        commands: &[
            "LRANGE list 0 -1",
            "LPOS list none",
            "LINSERT list BEFORE 999999 7",
            "LREM list 0 7",
            "SORT list BY nosort LIMIT 500000 10 GET key:*",
            "SORT list BY key:* DESC STORE result",
            "COPY list result REPLACE",
            "LTRIM list 1000 500000",
        ],
    },
    Family {
        fill: (&["HSET", "hash"], "field:# #"),
        commands: &["HGETALL hash", "HRANDFIELD hash 100000 WITHVALUES", "DEL hash"],
    },
    Family {
        fill: (&["SADD", "set"], "#"),
        commands: &[
            "SMEMBERS set",
            "SUNIONSTORE result set",
            "SINTERCARD 2 set result",
            "SINTER set result | SSCAN set 0 COUNT 1000",
            "SPOP set 500000",
        ],
    },
    Family {
        fill: (&["ZADD", "ranks"], "# member:#"),
        commands: &[
            "ZRANGE ranks 0 -1 WITHSCORES",
            "ZRANGESTORE result ranks 0 -1",
            "ZUNIONSTORE result 2 ranks result | ZSCAN ranks 0 COUNT 1000",
            "ZREMRANGEBYSCORE ranks 0 900000",
        ],
    },
    Family {
        fill: (
            &[
                "EVAL",
                "for _, n in ipairs(ARGV) do redis.call('xadd', 'log', '*', 'n', n) end",
                "0",
            ],
            "#",
        ),
        commands: &[
            "XGROUP CREATE log group 0",
            "XRANGE log - + | XRANGE log - + COUNT 100000",
            "XREADGROUP GROUP group ada STREAMS log > | \
             XREADGROUP GROUP group ada COUNT 100000 STREAMS log >",
            "XTRIM log MAXLEN 1000",
        ],
    },
    Family {
        fill: (&["BITFIELD", "bits"], "SET u1 # 1"),
        commands: &["BITCOUNT bits", "BITOP NOT result bits"],
    },
    Family {
        fill: (&["PFADD", "visitors"], "#"),
        commands: &["PFMERGE merged visitors", "PFCOUNT visitors merged"],
    },
];

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn a_command_on_a_million_elements_succeeds_or_is_soon_refused_with_an_alternative() {
    let cluster = start(3, &["--memory", &format!("{BUDGET_MIB}MiB")]);
    let mut client = connect(cluster.node("n1"), 0);
    let mut reader = connect(cluster.node("n2"), 0);
    assert_eq!(client.run("SET probe 1"), Value::ok());
    for family in FAMILIES {
        fill(&mut client, family);
        for line in family.commands {
            // Writes wait for the flush of the previous command, which is not this one's time.
            wait_for("the database takes writes", || {
                Some(client.run("SET probe 1")).filter(|reply| *reply == Value::ok())
            });
            let mut forms = line.split(" | ").map(words);
            let (reply, time) = beside_reader(&mut client, &mut reader, &forms.next().unwrap());
            if let Value::Error(error) = reply {
                let alternative = forms.next().unwrap_or_else(|| panic!("{line}: {error}"));
                assert!(time < Duration::from_secs(1), "{line} is refused after {time:?}");
                assert!(
                    alternative.iter().any(|word| word.len() > 4 && error.contains(word)),
                    "{error}"
                );
                assert!(
                    !beside_reader(&mut client, &mut reader, &alternative).0.items().is_empty()
                );
            }
        }
    }
    let clear = "local at, count = 0, 0 repeat \
        local page = redis.call('scan', at, 'match', 'key:*', 'count', 1000) at = page[1] \
        count = count + redis.call('unlink', unpack(page[2])) until at == '0' return count";
    assert_eq!(
        beside_reader(&mut client, &mut reader, &["EVAL", clear, "0"]).0,
        Value::Integer(COUNT as i64)
    );
    for process in cluster.nodes.iter().flat_map(|node| &node.process) {
        let peak_mib = process.memory("VmHWM") >> 20;
        assert!(peak_mib <= BUDGET_MIB * 5 / 4, "a node has used {peak_mib} MiB");
    }
}

fn fill(client: &mut Raw, Family { fill: (start, each), .. }: &Family) {
    for first in (0..COUNT).step_by(PER_CALL) {
        let rest = (first..first + PER_CALL).map(|number| each.replace('#', &number.to_string()));
        let rest = Vec::from_iter(rest).join(" ");
        let reply = client.call(&[*start, &words(&rest)[..]].concat());
        assert!(!matches!(reply, Value::Error(_)), "{start:?}: {reply:?}");
    }
}

/// The reader may have to try again while the command holds up the database.
fn beside_reader(client: &mut Raw, reader: &mut Raw, command: &[&str]) -> (Value, Duration) {
    thread::scope(|scope| {
        let start = Instant::now();
        let running = scope.spawn(move || (client.call(command), start.elapsed()));
        while !running.is_finished() {
            let reply = reader.run("GET probe");
            assert!(reply == Value::bulk("1") || reply.is_retryable(), "{reply:?}");
            thread::sleep(Duration::from_millis(10));
        }
        let (reply, time) = running.join().unwrap();
        println!("{:>6} ms: {:.60}", time.as_millis(), command.join(" "));
        (reply, time)
    })
}
