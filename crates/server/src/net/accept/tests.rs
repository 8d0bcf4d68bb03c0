use super::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// A listener that allows one connection at a time.
async fn listening() -> (std::net::SocketAddr, mpsc::Receiver<Accepted>, Arc<Refusals>) {
    listening_within(Bound::NONE).await
}

async fn listening_within(
    descriptors: Bound,
) -> (std::net::SocketAddr, mpsc::Receiver<Accepted>, Arc<Refusals>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (send, accepted) = mpsc::channel(1);
    let refusals = Arc::new(Refusals::new("client"));
    tokio::spawn(accept(
        listener,
        kvorum_wire::plain::SESSION,
        vec![send],
        Limits { connections: 1, descriptors },
        Arc::clone(&refusals),
        StallWatch::start(),
    ));
    (address, accepted, refusals)
}

#[tokio::test]
async fn only_what_begins_as_http2_is_let_in_however_slowly_it_comes() {
    let (address, mut accepted, _) = listening().await;
    let mut browser = TcpStream::connect(address).await.unwrap();
    browser.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    let mut answer = Vec::new();
    browser.read_to_end(&mut answer).await.ok();
    assert!(String::from_utf8_lossy(&answer).contains("speaks gRPC"));

    let mut slow = TcpStream::connect(address).await.unwrap();
    slow.write_all(&PREFACE[..10]).await.unwrap();
    tokio::task::yield_now().await;
    slow.write_all(&PREFACE[10..]).await.unwrap();
    let mut connection =
        Connection::open(accepted.recv().await.unwrap(), &StallWatch::start()).unwrap();
    slow.write_all(b"and more").await.unwrap();
    let mut read = [0; PREFACE.len() + 8];
    connection.read_exact(&mut read).await.unwrap();
    assert_eq!(read[..], [PREFACE, &b"and more"[..]].concat(), "no bytes are lost");
}

#[tokio::test]
async fn those_who_say_nothing_keep_nobody_out() {
    let (address, mut accepted, _) = listening().await;
    let silent = TcpStream::connect(address).await.unwrap();
    let mut client = TcpStream::connect(address).await.unwrap();
    client.write_all(PREFACE).await.unwrap();
    assert!(accepted.recv().await.is_some());
    drop(silent);
}

/// Checks the SETTINGS and GOAWAY frames of a rejection, and returns the reason.
async fn farewell(mut client: TcpStream) -> String {
    let mut told = Vec::new();
    client.read_to_end(&mut told).await.ok();
    assert_eq!(told[..9], [0, 0, 0, 4, 0, 0, 0, 0, 0], "settings come first");
    assert_eq!(
        (told[12], &told[22..26]),
        (7, &[0, 0, 0, 11][..]),
        "GOAWAY with ENHANCE_YOUR_CALM follows"
    );
    assert_eq!(usize::from(told[11]), told.len() - 18, "the frame's length field is correct");
    String::from_utf8(told.split_off(26)).unwrap()
}

#[tokio::test]
async fn beyond_the_limit_a_connection_is_refused_until_another_ends() {
    let (address, mut accepted, refusals) = listening().await;
    let greeted = || async {
        let mut client = TcpStream::connect(address).await.unwrap();
        client.write_all(PREFACE).await.unwrap();
        client
    };
    let first = greeted().await;
    let held = accepted.recv().await.unwrap();
    assert!(farewell(greeted().await).await.contains("too many connections"));
    assert_eq!(refusals.count(), 1);
    drop((first, held));
    let _third = greeted().await;
    assert!(accepted.recv().await.is_some());
}

#[tokio::test]
async fn without_a_descriptor_for_it_a_connection_is_refused() {
    let (address, _accepted, refusals) =
        listening_within(crate::host::descriptors::Bounds::of(0).clients).await;
    assert!(
        farewell(TcpStream::connect(address).await.unwrap()).await.contains("too many connections")
    );
    assert_eq!(refusals.count(), 1);
}
