use std::sync::mpsc;

use kvorum_frontend::Outcome;
use kvorum_frontend::remote::Remote;
use kvorum_node::strong;
use kvorum_record::{ActorId, Record};
use kvorum_vclock::{Dot, Timestamp};

use super::*;

fn sessions() -> Sessions {
    Sessions::new(ShardIndex(0), Recorder::detached(), Allowance::new(128 << 20))
}

fn client() -> Client {
    Client { remote: Some(Remote::detached(None, false, None)), user: None }
}

fn started(kind: RequestKind) -> Started {
    Started { operation: kind.into(), keyspace: None, at: Duration::ZERO }
}

struct Sink(mpsc::Sender<Reply>);

impl ReplySink for Sink {
    fn send(&mut self, reply: Reply) {
        self.0.send(reply).unwrap();
    }

    fn wake(&self) {}
}

/// Replies to a new request with a value of 1 MiB.
fn respond(sessions: &mut Sessions, session: SessionId, kind: RequestKind) {
    let pending = Pending::new(0, kind, 0, Some(started(kind)));
    let (to, _) = sessions.register(session, pending).unwrap();
    let dot = Dot { time: Timestamp::MIN, actor: ActorId(0) };
    let value = vec![0; 1 << 20];
    let outcome = strong::Outcome::unapplied(Some(Record::lww(dot, Some(&value), None)));
    let response =
        if kind.is_write() { ClientResponse::Outcome(outcome) } else { outcome.into_value() };
    sessions.reply(to, response, 1, Vec::new());
}

#[test]
fn a_session_that_reads_nothing_still_gets_the_outcomes_of_its_updates() {
    let (mut sessions, (sink, replies)) = (sessions(), mpsc::channel());
    let session = sessions.open(Destination::Stream(Box::new(Sink(sink)), Port::CLIENT), client());
    let mut is_delivered = |kind| {
        respond(&mut sessions, session, kind);
        replies.recv().unwrap().response.record().is_some()
    };
    assert!(!(0..64).all(|_| is_delivered(RequestKind::Get)));
    assert!(is_delivered(RequestKind::CompareAndSet) && is_delivered(RequestKind::Increment));
}

#[test]
fn a_read_that_is_discarded_as_unread_counts_as_overloaded() {
    let (mut sessions, (sink, replies)) = (sessions(), mpsc::channel());
    let session = sessions.open(Destination::Stream(Box::new(Sink(sink)), Port::CLIENT), client());
    (0..64).for_each(|_| respond(&mut sessions, session, RequestKind::Get));
    let seen = replies.try_iter().map(|reply| match reply.response {
        ClientResponse::Failed(_) => Outcome::Overloaded,
        _ => Outcome::Ok,
    });
    let counted = sessions.counting.recorder.outcomes();
    assert_eq!(counted, seen.collect::<Vec<_>>());
    assert!(counted.contains(&Outcome::Ok) && counted.contains(&Outcome::Overloaded));
}

#[test]
fn a_request_whose_client_has_gone_is_counted_once_by_its_reply() {
    let (mut sessions, (sink, _replies)) = (sessions(), mpsc::channel());
    let session = sessions.open(Destination::Stream(Box::new(Sink(sink)), Port::CLIENT), client());
    let requests = [Some(started(RequestKind::Put)), None].map(|counted| {
        sessions.register(session, Pending::new(0, RequestKind::Put, 0, counted)).unwrap().0
    });
    assert_eq!(sessions.in_flight(), 2);
    sessions.close(session);
    assert_eq!((sessions.in_flight(), sessions.counting.recorder.outcomes()), (0, vec![]));
    for to in requests.into_iter().chain(requests) {
        let failure = RequestError::new(FailureKind::Indeterminate, "no answer");
        sessions.reply(to, ClientResponse::Failed(failure), 1, Vec::new());
    }
    assert_eq!(sessions.counting.recorder.outcomes(), [Outcome::Indeterminate]);
}

#[test]
fn a_caller_that_reads_nothing_still_gets_the_outcomes_of_its_updates() {
    let mut sessions = sessions();
    let remote = client().remote;
    let mut unread = Vec::new();
    let mut call = |kind| {
        let (sender, mut receiver) = oneshot::channel();
        let client = Client { remote: remote.clone(), user: None };
        let session = sessions.open(Destination::Call(sender), client);
        let is_slow = sessions.is_slow_caller(session);
        respond(&mut sessions, session, kind);
        let reply = receiver.try_recv().unwrap();
        unread.push(reply.unread);
        (reply.reply.response.record().is_some(), is_slow)
    };
    assert!(!(0..64).all(|_| call(RequestKind::Get).0));
    assert_eq!(call(RequestKind::CompareAndSet), (true, false));
    assert_eq!(call(RequestKind::Increment), (true, true), "the outcome counts as unread");
}

#[test]
fn outcomes_beyond_the_allowance_become_indeterminate() {
    let mut sessions = sessions();
    let (sink, streamed) = mpsc::channel();
    let stream = sessions.open(Destination::Stream(Box::new(Sink(sink)), Port::CLIENT), client());
    let mut replies = Vec::new();
    let mut unread = Vec::new();
    for _ in 0..64 {
        let (sender, mut receiver) = oneshot::channel();
        let call = sessions.open(Destination::Call(sender), client());
        respond(&mut sessions, call, RequestKind::Transact);
        let answer = receiver.try_recv().unwrap();
        unread.push(answer.unread);
        replies.push(answer.reply);
        respond(&mut sessions, stream, RequestKind::Transact);
        replies.push(streamed.recv().unwrap());
    }
    let mut delivered = 0;
    for reply in replies {
        match reply.response {
            ClientResponse::Failed(error) => assert_eq!(error.kind, FailureKind::Indeterminate),
            _ => delivered += 1,
        }
    }
    // Each has 1 MiB, and the allowance is three eighths of 128 MiB.
    assert!((36..=48).contains(&delivered), "{delivered} outcomes were kept");
}
