use std::mem::ManuallyDrop;
use std::sync::mpsc;

use kvorum_node::Replicas;

use super::*;

impl ReplySink for mpsc::Sender<Reply> {
    fn send(&mut self, reply: Reply) {
        Self::send(self, reply).unwrap();
    }

    fn wake(&self) {}
}

/// Replies to a new request with a value of 1 MiB.
fn respond(sessions: &mut Sessions, session: SessionId, kind: RequestKind) {
    let pending = Pending { id: 0, kind, reserved_bytes: 0, refusal: None, observer: None };
    let (to, _) = sessions.register(session, pending).unwrap();
    let (context, replicas) = (vec![0; 1 << 20].into(), Replicas::default());
    let response = Response::Value { record: None, context, as_of_ms: 0, replicas };
    sessions.reply(to, response, 1, Vec::new());
}

#[test]
fn a_session_that_reads_nothing_still_gets_the_outcomes_of_its_updates() {
    let (mut sessions, (sink, replies)) = (Sessions::new(ShardIndex(0)), mpsc::channel());
    let session = sessions.open(Destination::Stream(Box::new(sink)));
    let mut is_delivered = |kind| {
        respond(&mut sessions, session, kind);
        matches!(replies.recv().unwrap().response, Response::Value { .. })
    };
    assert!(!(0..64).all(|_| is_delivered(RequestKind::Get)));
    assert!(is_delivered(RequestKind::CompareAndSet) && is_delivered(RequestKind::Increment));
}

#[test]
fn a_caller_that_reads_nothing_still_gets_the_outcomes_of_its_updates() {
    let mut sessions = Sessions::new(ShardIndex(0));
    let mut call = |kind| {
        let (sender, mut receiver) = oneshot::channel();
        let session = sessions.open(Destination::Call(sender, None));
        let is_slow = sessions.is_slow_caller(session);
        respond(&mut sessions, session, kind);
        // Dropping would look for a shard loop, and this thread has none.
        let reply = ManuallyDrop::new(receiver.try_recv().unwrap());
        (matches!(reply.reply.response, Response::Value { .. }), is_slow)
    };
    assert!(!(0..64).all(|_| call(RequestKind::Get).0));
    assert_eq!(call(RequestKind::CompareAndSet), (true, false));
    assert_eq!(call(RequestKind::Increment), (true, true), "the outcome counts as unread");
}
