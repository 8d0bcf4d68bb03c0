//! Sends the same random commands to Kvorum and to a real memcached, and compares the replies.
//! `MEMCACHED_SEEDS=1000` runs more of them.

use std::net::TcpStream;
use std::process::Command;

use super::{Text, start};
use crate::harness::{Process, assert_success, finish, free_port, missing, wait_for};
use crate::redis::harness::random;

const ROUNDS_PER_SEED: u64 = 200;

/// A word with `?` is left out half of the time. `$cas` is the key's cas value on that server.
const COMMANDS: &[&str] = &[
    "$store $key $flags $ttl $length noreply?|$value",
    "set $key $flags 0 $length|$value",
    "cas $key $flags $ttl $length $guess noreply?|$value",
    "get $key $other? $other?",
    "gets $key $other?",
    "gat $ttl $key",
    "gats $ttl $key",
    "touch $key $ttl noreply?",
    "delete $key 0? noreply?",
    "incr $key $amount noreply?",
    "decr $key $amount noreply?",
    "mg $key v? f? s? t? c? k? Oabc? q? u?",
    "mg $key v? f? T$later? t?",
    "mg $key v? N$later? R3000? t?",
    "ms $key $length F$flags? T$ttl? M$mode? k? O1? q?|$value",
    "ms $key $length C$guess M$mode? c?|$value",
    "ms $key $length C$guess I F$flags?|$value",
    "md $key C$guess? k? O2? q?",
    "md $key I T$later?",
    "ma $key v? D$amount? MD? C$guess? k?",
    "ma $key v N$later J7? t?",
    "$wrong",
];

const CHOICES: &[(&str, &str)] = &[
    ("$wrong", "nonsense,get,incr $key x,touch $key x,mg $key v v,mg $key !,delete,set $key 0"),
    ("$store", "set,add,replace,append,prepend"),
    ("$flags", "0,1,4294967295"),
    ("$ttl", "0,0,$later,$later,-1,2592001"),
    ("$later", "1500,5500,2591500"),
    ("$amount", "0,1,90,18446744073709551615"),
    ("$guess", "$cas,$cas,1,18446744073709551615"),
    ("$mode", "S,E,R,A,P"),
];

fn pick(choices: &str, seed: impl std::hash::Hash) -> &str {
    let choices = Vec::from_iter(choices.split(','));
    choices[random(seed) as usize % choices.len()]
}

fn draw(seed: u64, round: u64, key: &str) -> String {
    let template = COMMANDS[random((seed, round)) as usize % COMMANDS.len()];
    let mut command = String::new();
    for (index, part) in template.split_inclusive('?').enumerate() {
        command += match part.strip_suffix('?') {
            Some(part) if random((seed, round, index)).is_multiple_of(2) => part,
            Some(part) => part.rsplit_once(' ').unwrap().0,
            None => part,
        };
    }
    for (name, choices) in CHOICES {
        command = command.replace(name, pick(choices, (seed, round, name)));
    }
    let value = pick(",0,5,99,18446744073709551615,text,-3", (seed, round, "value"));
    command = command.replace("$value", value).replace("$length", &value.len().to_string());
    command.replace("$other", &format!("a{seed}")).replace("$key", key)
}

/// Removes what must differ: cas values, the last digits of times, and the wording of errors.
fn mask(reply: &str) -> Vec<String> {
    let mask_word = |word: &str| match word.split_at_checked(1) {
        Some(("c", number)) if number.parse::<u64>().is_ok() => "c".to_owned(),
        Some(("t", number)) if let Ok(seconds) = number.parse::<u64>() => {
            format!("t{}k", seconds / 1000)
        }
        _ => word.to_owned(),
    };
    let mask_line = |line: &str| {
        let kept = match line.split(' ').next() {
            Some("VALUE") => 4,
            Some("CLIENT_ERROR") => 1,
            _ => usize::MAX,
        };
        Vec::from_iter(line.split(' ').take(kept).map(mask_word)).join(" ")
    };
    reply.split('|').map(mask_line).collect()
}

/// The replies to a command and to a read after it, and whether the key's cas value has changed.
fn exchange(server: &mut Text, key: &str, command: &str) -> (Vec<String>, bool) {
    let cas = |reply: &str| reply.split([' ', '|']).nth(4).unwrap_or("1").to_owned();
    let before = cas(&server.run(&format!("gets {key}")));
    let reply = server.run(&command.replace("$cas", &before));
    if ["incr", "decr", "ma "].iter().any(|name| command.starts_with(name)) {
        // memcached pads a number that has become shorter, and may keep the item's marks.
        let item = server.run(&format!("get {key}"));
        let flags = item.split(' ').nth(2).unwrap_or("0");
        let value = item.split('|').nth(1).unwrap_or("0").trim_end();
        server.run(&format!("replace {key} {flags} 0 {}|{value}", value.len()));
    }
    let after = server.run(&format!("gets {key}"));
    (mask(&format!("{reply}|{after}")), cas(&after) != before)
}

fn require(program: &str) {
    if Command::new(program).arg("--version").output().is_err() {
        missing(program);
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn random_commands_get_the_replies_of_memcached() {
    require("memcached");
    let address = format!("127.0.0.1:{}", free_port());
    let mut command = Command::new("memcached");
    command.args(["--listen", &address, "--user", "root"]);
    let _real = Process::start("memcached", command);
    wait_for("memcached listens", || TcpStream::connect(&address).ok());
    let cluster = start(1, &[]);
    let mut servers = [cluster.node("n1").memcached(), &address].map(Text::connect);
    // It takes memcached's cas value 1, which stands for an old one.
    servers[1].run("set first 0 0 0|");

    let mut differences = Vec::new();
    for seed in 0..std::env::var("MEMCACHED_SEEDS").map_or(10, |count| count.parse().unwrap()) {
        let mut sent = Vec::new();
        for round in 0..ROUNDS_PER_SEED {
            let key = format!("{}{seed}", pick("a,b", (seed, round, "key")));
            let command = draw(seed, round, &key);
            let [ours, real] = servers.each_mut().map(|server| exchange(server, &key, &command));
            sent.push(command);
            if ours != real {
                sent.retain(|command| command.contains(&key));
                let last = &sent[sent.len().saturating_sub(5)..];
                differences.push(format!("{last:?}\n  Kvorum:    {ours:?}\n  memcached: {real:?}"));
                break;
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn memcapable_passes() {
    require("memccapable");
    let cluster = start(1, &[]);
    let (host, port) = cluster.node("n1").memcached().split_once(':').unwrap();
    let mut command = Command::new("memccapable");
    command.args(["-a", "-t", "40", "-h", host, "-p", port]);
    let output = finish(command);
    assert_success(&output, String::from_utf8_lossy(&output.stdout));
}
