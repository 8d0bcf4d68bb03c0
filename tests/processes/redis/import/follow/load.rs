//! An application on the source: keys of all types, and writes that must not apply twice.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use fastrand::Rng;

use super::contents::for_each;
use crate::redis::harness::{Raw, Value};

const KINDS: usize = 10;
/// The sessions are renewed often enough to survive on the source, but expire in a copy that is
/// a few seconds behind.
const SESSIONS: usize = 50;
const SLIDING_TTL_MS: u64 = 3000;
const LONG_TTL_MS: u64 = 100_000_000;
const ROUND_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Load {
    has_long_ttls: Arc<AtomicBool>,
    is_stopped: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

/// Stores about this many keys.
pub(super) fn fill(source: &mut Raw, keys: usize) {
    let numbers: Vec<_> = (0..keys / KINDS).collect();
    for numbers in numbers.chunks(100) {
        let commands = numbers.iter().flat_map(|n| {
            [
                format!("SET text:{n} {n:0100}"),
                format!("SET cached:{n} {n:0200} PX {LONG_TTL_MS}"),
                format!("SET counter:{n} {n}"),
                format!("SETBIT bits:{n} {} 1", n % 999),
                format!("PFADD visitors:{n} a {n}"),
                format!("HSET user:{n} name u{n} visits 0"),
                format!("RPUSH list:{n} a b {n}"),
                format!("SADD set:{n} 1 2 m{n}"),
                format!("ZADD zset:{n} 0.1 a {n} b"),
                format!("XADD stream:{n} 1-1 item {n}"),
                format!("XGROUP CREATE stream:{n} workers 0"),
            ]
        });
        let replies = for_each(source, commands);
        assert!(!replies.iter().any(|reply| matches!(reply, Value::Error(_))), "{replies:?}");
    }
}

impl Load {
    /// Makes `changes` random changes in each round, to the keys that [`fill`] has stored.
    pub(super) fn start(address: &str, keys: usize, changes: usize) -> Load {
        let has_long_ttls = Arc::new(AtomicBool::new(false));
        let is_stopped = Arc::new(AtomicBool::new(false));
        let flags = [&has_long_ttls, &is_stopped].map(Arc::clone);
        let mut source = Raw::connect(address);
        let thread = thread::spawn(move || {
            let [has_long_ttls, is_stopped] = flags;
            let mut random = Rng::with_seed(7);
            let mut is_sliding = true;
            for round in 0.. {
                let mut sessions = round % SESSIONS..round % SESSIONS + 1;
                if is_sliding && has_long_ttls.load(Ordering::SeqCst) {
                    is_sliding = false;
                    sessions = 0..SESSIONS;
                } else if is_stopped.load(Ordering::SeqCst) {
                    return;
                }
                let ttl_ms = if is_sliding { SLIDING_TTL_MS } else { LONG_TTL_MS };
                let renewals = sessions.map(|n| {
                    format!("HINCRBY session:{n} requests 1; PEXPIRE session:{n} {ttl_ms}")
                });
                let all: Vec<_> = renewals
                    .chain((0..changes).map(|_| change(&mut random, keys / KINDS)))
                    .collect();
                for_each(&mut source, all.join("; ").split("; ").map(str::to_owned));
                thread::sleep(ROUND_INTERVAL);
            }
        });
        Load { has_long_ttls, is_stopped, thread }
    }

    /// Renews all sessions for good, so that both sides can be compared at leisure.
    pub(super) fn lengthen_ttls(&self) {
        self.has_long_ttls.store(true, Ordering::SeqCst);
    }

    pub(super) fn stop(self) {
        self.lengthen_ttls();
        self.is_stopped.store(true, Ordering::SeqCst);
        self.thread.join().unwrap();
    }
}

/// Some commands, separated by semicolons. Those that fail on the source are not replicated.
fn change(random: &mut Rng, count: usize) -> String {
    let n = random.usize(..count);
    let other = random.usize(..count);
    match random.u8(..22) {
        0 => format!("INCR counter:{n}; INCR total"),
        1 => format!("APPEND text:{n} x; INCRBYFLOAT amount:{} 0.1", n % 7),
        2 => format!("SET cached:{n} {other} PX {LONG_TTL_MS}"),
        3 => format!("GETEX cached:{n} PX {}; PERSIST cached:{other}", 2 * LONG_TTL_MS),
        4 => format!("DEL text:{n} bits:{other}"),
        5 => format!("SETBIT bits:{n} {} 1; PFADD visitors:{n} {other}", other % 999),
        6 => format!("HINCRBY user:{n} visits 1; HDEL user:{other} name"),
        7 => format!("HSET new:{} field {n}", random.usize(..2 * count)),
        8 => format!("RPUSH list:{n} {other}; LPOP list:{other}"),
        9 => format!("LPUSH jobs {n}; LTRIM jobs 0 999"),
        10 => "LMOVE jobs active RIGHT LEFT; LTRIM active 0 2".to_owned(),
        11 => format!("SADD set:{n} {other}; SPOP set:{other}"),
        12 => format!("SUNIONSTORE union:{} set:{n} set:{other}", n % 9),
        13 => format!("ZINCRBY zset:{n} 0.7 a; ZPOPMIN zset:{other}"),
        14 => format!("RENAME zset:{n} zset:{other}"),
        15 => format!("XADD stream:{n} * item {other}; XADD events MAXLEN ~ 150 LIMIT 500 * a {n}"),
        16 => format!("XREADGROUP GROUP workers w{} STREAMS stream:{n} >", other % 3),
        17 => format!("XACK stream:{n} workers 1-1"),
        18 => format!("MULTI; DECRBY counter:{n} 5; INCRBY counter:{other} 5; EXEC"),
        19 => format!("EVAL return(redis.call('RPUSH',KEYS[1],redis.call('TIME')[2])) 1 list:{n}"),
        20 => format!("SORT list:{n} ALPHA STORE sorted:{}; COPY user:{n} twin:{other}", n % 9),
        _ => format!("SET brief:{n} 1 PX 1"),
    }
}
