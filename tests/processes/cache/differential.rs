//! Sends the same random commands to Kvorum and to a real memcached, and compares the replies.
//! `MEMCACHED_SEEDS=1000` runs more of them.

use std::net::TcpStream;
use std::process::Command;

use super::packet::{Binary, GET, Packet};
use super::{Text, start};
use crate::harness::{Process, assert_success, finish, free_port, missing, wait_for};
use crate::redis::harness::random;

const ROUNDS_PER_SEED: u64 = 200;
const BINARY_ROUNDS_PER_SEED: u64 = 60;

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

/// A packet for any command on items, or with an unknown opcode. The cas value 2 stands for the
/// key's own.
fn draw_packet(seed: u64, round: u64, key: &str) -> Packet {
    let number =
        |name: &str, choices: &[u64]| choices[random((seed, round, name)) as usize % choices.len()];
    let opcodes = Vec::from_iter(
        [0x00..=0x06, 0x09..=0x09, 0x0c..=0x0f, 0x11..=0x16, 0x19..=0x1e, 0x23..=0x24]
            .into_iter()
            .flatten(),
    );
    let mut packet = Packet::new(number("opcode", &opcodes) as u8, key, "");
    packet.opaque = random((seed, round)) as u32;
    packet.cas = number("cas", &[0, 0, 0, 1, 2]);
    let expiry = (number("expiry", &[0, 0, 1500, 2_592_001]) as u32).to_be_bytes();
    let value = pick(",0,5,99,18446744073709551615,text,-3", (seed, round, "value"));
    match packet.opcode {
        0x01..=0x03 | 0x11..=0x13 => {
            let flags = number("flags", &[0, 1, u32::MAX.into()]) as u32;
            packet.extras = [flags.to_be_bytes(), expiry].concat();
            packet.value = value.into();
        }
        0x05 | 0x06 | 0x15 | 0x16 => {
            let delta = number("delta", &[0, 1, 90, u64::MAX]).to_be_bytes();
            let expiry = if number("creates", &[0, 1]) == 0 { [0xff; 4] } else { expiry };
            packet.extras = [&delta[..], &7_u64.to_be_bytes(), &expiry].concat();
        }
        0x0e | 0x0f | 0x19 | 0x1a => packet.value = value.into(),
        0x1c..=0x1e | 0x23 | 0x24 => packet.extras = expiry.into(),
        // After an unknown opcode, memcached skips the key twice.
        0x1b => packet.key.clear(),
        _ => {}
    }
    packet
}

/// The responses to a packet and to a read after it. Their cas values are 0 for none, 1 for that of
/// the key before, and 2 for a new one.
fn exchange_packet(server: &mut Binary, key: &str, packet: &Packet) -> Vec<Packet> {
    let get = Packet::new(GET, key, "");
    let before = server.run(&get)[0].cas;
    let cas = if packet.cas == 2 { before } else { packet.cas };
    let mut responses = server.run(&Packet { cas, ..packet.clone() });
    let mut item = server.run(&get).remove(0);
    if item.status == 0 && matches!(packet.opcode, 0x05 | 0x06 | 0x15 | 0x16) {
        // memcached pads a number that has become shorter.
        item.value = item.value.trim_ascii_end().to_vec();
        let extras = [&item.extras[..], &[0; 4]].concat();
        server.run(&Packet { opcode: 0x03, extras, value: item.value.clone(), ..get });
    }
    responses.push(item);
    for response in responses.iter_mut().filter(|response| response.cas != 0) {
        response.cas = if response.cas == before { 1 } else { 2 };
    }
    responses
}

/// Returns the first difference for a seed.
fn compare_packets(servers: &mut [Binary; 2], seed: u64) -> Option<String> {
    let key = format!("binary{seed}");
    for round in 0..BINARY_ROUNDS_PER_SEED {
        let packet = draw_packet(seed, round, &key);
        let [ours, real] = servers.each_mut().map(|server| exchange_packet(server, &key, &packet));
        if ours != real {
            return Some(format!("{packet:?}\n  Kvorum:    {ours:?}\n  memcached: {real:?}"));
        }
    }
    None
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
    let mut binary_servers = [cluster.node("n1").memcached(), &address].map(Binary::connect);
    // It takes memcached's cas value 1, which stands for an old one.
    servers[1].run("set first 0 0 0|");

    let mut differences = Vec::new();
    for seed in 0..std::env::var("MEMCACHED_SEEDS").map_or(10, |count| count.parse().unwrap()) {
        differences.extend(compare_packets(&mut binary_servers, seed));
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
fn memcapable_passes_in_both_protocols() {
    require("memccapable");
    let cluster = start(1, &[]);
    let (host, port) = cluster.node("n1").memcached().split_once(':').unwrap();
    let mut command = Command::new("memccapable");
    command.args(["-t", "40", "-h", host, "-p", port]);
    let output = finish(command);
    let report = String::from_utf8_lossy(&output.stdout);
    assert_success(&output, &report);
    assert!(report.contains("ascii set") && report.contains("binary set"), "{report}");
}
