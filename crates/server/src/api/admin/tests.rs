use std::future::pending;

use kvorum_auth::{Access, Rights, Security};
use kvorum_cluster::KeyspaceChange;
use kvorum_control::{Figures, LayoutRequest, MemberChange, MemberEvent, Requester};
use kvorum_frontend::{ApiRequest, RefusalKind};
use kvorum_gossip::State;
use kvorum_node::ClientOperation;
use kvorum_record::{NodeId, Phase};

use super::watch_status::feed;
use super::*;
use crate::api::fixtures::{principal, token, view, with_user};

/// A mock control plane that has published `last` events and retains the latest three.
struct Control {
    events: mpsc::Receiver<ControlEvent>,
    last: watch::Sender<u64>,
    stop: watch::Sender<bool>,
    snapshot: watch::Sender<Snapshot>,
}

fn event(number: u64) -> MemberEvent {
    let change = MemberChange::State { from: State::Up, to: State::Down };
    MemberEvent { number, at_ms: 1_000 + number, id: NodeId(3), name: "n3".into(), change }
}

fn setup() -> (Arc<NodeHandle>, Control) {
    let view = Arc::new(view(Security::default()));
    let figures = Figures::default();
    let (publisher, snapshot) = watch::channel(Snapshot {
        gc: None,
        verification: Arc::default(),
        problems: Arc::default(),
        journal_copies: Arc::default(),
        cluster: None,
        duplicate_of: None,
        disconnected: Default::default(),
        view,
        serving: true,
        ready: true,
        not_ready_because: None,
        unreached_because: None,
        protocol: None,
        figures,
        in_step: Arc::default(),
    });
    let (control, events) = mpsc::channel(16);
    let ((last, last_event), (stop, stopped)) = (watch::channel(0), watch::channel(false));
    let name = "n1".to_owned();
    let node = NodeHandle {
        name,
        busy_threads: std::sync::Mutex::default(),
        gate: Gate::new(
            snapshot.clone(),
            Clock::start(),
            Default::default(),
            false,
            crate::api::Observer::detached(),
        ),
        control,
        snapshot,
        clock: Clock::start(),
        warnings: vec![],
        certificate: None,
        are_ranges_compared: watch::Sender::new(true),
        last_event,
        compactor: Compactor::new(
            std::sync::Weak::<kvorum_engine::MemoryEngine>::new(),
            Arc::default(),
        ),
        monitor: crate::runtime::monitor::Monitor::new().0,
        key_counts: KeyCounts::new(std::sync::Weak::<kvorum_engine::MemoryEngine>::new()),
        range_sizes: RangeSizes::default(),
        stopped,
        database_placement: None,
        services: Default::default(),
    };
    (Arc::new(node), Control { events, last, stop, snapshot: publisher })
}

impl Control {
    /// Responds to one request.
    async fn answer(&mut self) {
        let last = *self.last.borrow();
        match self.events.recv().await.unwrap() {
            ControlEvent::Status(reply) => {
                let status = Status {
                    cluster: None,
                    epoch: 0,
                    phase: Phase::Stable,
                    partitions: 0,
                    members: vec![],
                    warnings: vec![],
                    last_event: last,
                };
                reply.send(status).unwrap();
            }
            ControlEvent::Events { after, reply } => {
                let kept = last.saturating_sub(2).max(1);
                let events = match kept.saturating_sub(after + 1) {
                    0 => Ok((after + 1..=last).map(event).collect()),
                    missed => Err(missed),
                };
                reply.send(events).unwrap();
            }
            other => panic!("{other:?}"),
        }
    }
}

async fn next(from: &mut mpsc::Receiver<Result<StatusUpdate, AdminError>>) -> StatusUpdate {
    let update = tokio::time::timeout(Duration::from_secs(5), from.recv()).await;
    update.expect("an update arrives promptly").expect("the stream is still open").unwrap()
}

#[tokio::test]
async fn a_watcher_gets_the_status_and_then_each_event_once() {
    let (node, mut control) = setup();
    control.last.send_replace(2);
    let (out, mut updates) = mpsc::channel(8);
    let task = tokio::spawn(feed(node, pending(), out));
    control.answer().await;
    assert!(matches!(next(&mut updates).await, StatusUpdate::Status { missed: 0, .. }));
    control.answer().await; // Nothing new.
    control.last.send_replace(4);
    control.answer().await;
    for number in [3, 4] {
        let StatusUpdate::Event(event) = next(&mut updates).await else { panic!("an event") };
        assert_eq!((event.number, event.at_ms), (number, 1_000 + number));
    }
    control.stop.send_replace(true);
    task.await.unwrap();
    assert!(updates.recv().await.is_none(), "the stream ends with the node");
}

#[tokio::test]
async fn a_slow_watcher_gets_the_missed_count_and_a_new_status() {
    let (node, mut control) = setup();
    let (out, mut updates) = mpsc::channel(1);
    let task = tokio::spawn(feed(node, pending(), out));
    control.answer().await;
    next(&mut updates).await;
    control.answer().await;
    control.last.send_replace(2);
    control.answer().await;
    // Two events wait for the reader while many more happen.
    control.last.send_replace(50);
    for _ in 0..2 {
        assert!(matches!(next(&mut updates).await, StatusUpdate::Event(_)));
    }
    control.answer().await;
    control.answer().await;
    assert!(
        matches!(next(&mut updates).await, StatusUpdate::Status { missed: 45, .. }),
        "events 3 to 47 are not kept"
    );
    drop(updates);
    tokio::time::timeout(Duration::from_secs(5), task)
        .await
        .expect("the task ends when the receiver is dropped")
        .unwrap();
}

#[tokio::test]
async fn every_action_checks_its_right_before_it_reaches_the_node() {
    let (node, control) = setup();
    let on = |pattern: &str, accesses: &[Access]| {
        let grant =
            |rights: Rights, access: &Access| rights.with_grant(*access, pattern.parse().unwrap());
        accesses.iter().fold(Rights::default(), grant)
    };
    let rights = [
        on("*", &[Access::Write, Access::Manage]),
        on("*", &[Access::Write, Access::Manage]).with_monitor(),
        on("*", &[Access::Write])
            .with_grant(Access::Manage, "mine".parse().unwrap())
            .with_monitor(),
        on("*", &[Access::Manage]).with_monitor(),
        on("*", &[Access::Read, Access::Manage]).with_monitor(),
    ];
    let security = (0..).zip(rights).fold(Security::default(), |security, (seed, rights)| {
        with_user(&security, &format!("user{seed}"), rights, &token(seed))
    });
    control.snapshot.send_modify(|snapshot| snapshot.view = Arc::new(view(security)));
    // An action that got past its check would now fail with another error.
    drop(control);
    let [not_monitor, not_admin, not_manage, not_read, not_write] = [0, 1, 2, 3, 4]
        .map(|seed| Admin::new(Arc::clone(&node), principal(&node.gate, &token(seed))));
    let timeout = Duration::from_secs(1);
    let change = || LayoutRequest::transfer_rate(1);

    let get = ClientOperation::Get { key: "k".into(), level: None, consistency: None };
    let put = ClientOperation::Put {
        key: "k".into(),
        value: "v".into(),
        ttl_ms: None,
        expires_at_ms: None,
        level: None,
        consistency: None,
        attempt: None,
        context: Default::default(),
        copy: None,
    };
    let request = |operation| ApiRequest::new("missing".into(), timeout, operation);
    let errors = [
        not_monitor.status().await.err(),
        not_monitor.watch_status().err(),
        not_monitor.health().await.err(),
        not_monitor.cluster().await.err(),
        not_monitor.hints().await.err(),
        not_monitor.layout().await.err(),
        not_monitor.plan_layout(change()).await.err(),
        not_monitor.repair(RepairChange::default()).await.err(),
        not_admin.repair(RepairChange { start: true, ..RepairChange::default() }).await.err(),
        not_admin.change_layout(change(), timeout).await.err(),
        not_admin.recover(true).await.err(),
        not_admin.verify().await.err(),
        not_admin.compact().await.err(),
        not_admin.plan_conversion("k", None, timeout).await.err(),
        not_admin.convert_keyspace("k", None, timeout).await.err(),
        not_manage.change_keyspace(KeyspaceChange::Drop { name: "k".into() }, timeout).await.err(),
        not_manage.truncate_keyspaces(vec!["mine".into(), "k".into()], timeout).await.err(),
        not_read.explain("missing".into(), "k".into(), timeout).await.err(),
        not_read.trace(request(get)).await.err(),
        not_write.trace(request(put)).await.err(),
    ];
    for (index, error) in errors.into_iter().enumerate() {
        let Some(AdminError::Refused(refusal)) = error else { panic!("action {index}: {error:?}") };
        assert_eq!(refusal.kind, RefusalKind::PermissionDenied, "action {index}");
    }
}

#[tokio::test]
async fn every_change_of_the_agreed_state_names_its_requester() {
    let (node, mut control) = setup();
    let security = with_user(&Security::default(), "root", Rights::all(), &token(1));
    control.snapshot.send_modify(|snapshot| snapshot.view = Arc::new(view(security)));
    let admin = Admin::new(Arc::clone(&node), principal(&node.gate, &token(1)));
    let timeout = Duration::from_secs(60);
    let changes = async {
        let drop_user = kvorum_auth::Change::DropUser { name: "shop".into() };
        admin.truncate_keyspaces(vec!["".into(), "k".into()], timeout).await.unwrap_err();
        admin.change_layout(LayoutRequest::transfer_rate(1), timeout).await.unwrap_err();
        admin.change_security(drop_user, timeout).await.unwrap_err();
    };
    let proposals = async {
        for keyspaces in [vec!["default".into(), "k".into()], vec![], vec![]] {
            let ControlEvent::Propose { proposal, .. } = control.events.recv().await.unwrap()
            else {
                panic!("not a change");
            };
            let expected = Requester::new("root".into(), Some(token(1).id()), keyspaces);
            assert_eq!(proposal.requester, Some(expected));
        }
    };
    tokio::join!(changes, proposals);
}
