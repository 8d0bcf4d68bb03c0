//! Tests of slots, and of redirections between two mock nodes.

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::target::redis::Redis;

/// The node at `ports[0]` claims all slots, but redirects each `GET` as its key says. The other
/// node responds with the command that came before the `GET`.
async fn serve(stream: TcpStream, ports: [u16; 2]) -> Option<()> {
    let is_first = stream.local_addr().ok()?.port() == ports[0];
    let (reader, mut writer) = stream.into_split();
    let mut lines = BufReader::new(reader).lines();
    let mut previous = "nothing".to_owned();
    loop {
        let count: usize = lines.next_line().await.ok()??[1..].parse().ok()?;
        let mut words = Vec::new();
        for _ in 0..count {
            lines.next_line().await.ok()??;
            words.push(lines.next_line().await.ok()??);
        }
        let reply = match words[0].as_str() {
            "CLUSTER" => format!("*1\r\n*3\r\n:0\r\n:16383\r\n*2\r\n+\r\n:{}", ports[0]),
            "ASKING" => "+OK".into(),
            _ if words[1] == "LOOP" => format!("-MOVED 1 :{}", ports[0]),
            _ if is_first => format!("-{} 1 127.0.0.1:{}", words[1], ports[1]),
            _ => format!("${}\r\n{previous}", previous.len()),
        };
        previous = words.swap_remove(0);
        writer.write_all(format!("{reply}\r\n").as_bytes()).await.ok()?;
    }
}

#[tokio::test]
async fn redirections_are_followed_but_not_forever() {
    let first = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let second = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let ports = [&first, &second].map(|listener| listener.local_addr().unwrap().port());
    for listener in [first, second] {
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, ports));
            }
        });
    }
    let mut target = Target::new([format!("127.0.0.1:{}", ports[0])]);
    target.timeout = Duration::from_secs(600);
    let client = Redis::connect_cluster(&target).await.unwrap();
    assert_eq!(client.get("ASK".into()).await.unwrap().unwrap(), "ASKING");
    assert_ne!(client.get("MOVED".into()).await.unwrap().unwrap(), "ASKING");
    let error = client.get("LOOP".into()).await.unwrap_err();
    assert!(error.to_string().contains("redirected more than"), "{error}");
}

/// The first value is the check value in the specification of Redis Cluster.
#[test]
fn a_slot_is_the_checksum_of_the_key_or_its_tag() {
    assert_eq!(slot(b"123456789"), 0x31c3);
    assert_eq!(slot(b"a{123456789}{b}"), 0x31c3);
    assert_ne!(slot(b"{}{123456789}"), 0x31c3);
}

#[test]
fn a_primary_without_a_host_is_on_that_of_the_asked_node() {
    let asked = Endpoint::parse("db1:7405");
    for (host, primary) in
        [("+db2", "db2:7415"), ("$-1", "db1:7415"), ("+", "db1:7415"), ("+::1", "[::1]:7415")]
    {
        let entry = format!("*3\r\n:0\r\n:99\r\n*2\r\n{host}\r\n:7415\r\n");
        let entry = redis::parse_redis_value(entry.as_bytes()).unwrap();
        let expected = SlotRange { last: 99, primary: primary.into() };
        assert_eq!(slot_range(&entry, &asked), Some(expected));
    }
    assert_eq!(slot_range(&Value::Array(vec![Value::Int(0)]), &asked), None);
}
