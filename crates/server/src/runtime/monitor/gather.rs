//! Asks all members for their reports, within a deadline, and accounts for each one that has none.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kvorum_cluster::Address;
use kvorum_control::{MemberState, MemberStatus};
use kvorum_frontend::lock;
use kvorum_gossip::State;
use kvorum_monitor::{Diagnostics, HotKeys, MemberDiagnostics, Respondent, Stats, answer};
use kvorum_record::{NodeId, ShardIndex};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::local::Local;
use super::shared::Shared;
use crate::peer::lane::Introduction;
use crate::peer::reports::ReportClient;
use crate::report::{self, Content, Gathered, NoReport, NodeReport, PastHistories, Topic};

/// How long members have to answer. The rest of the second is for merging and responding.
const TIMEOUT: Duration = Duration::from_millis(900);
/// The same for `health`, where a missing answer fails the check.
const CONTACTS_TIMEOUT: Duration = Duration::from_millis(1500);
/// The same for a member that is down according to gossip, and would slow down every call.
const TIMEOUT_IF_DOWN: Duration = Duration::from_millis(300);
/// The number of members that one query asks at a time.
const CONCURRENCY: usize = 64;
/// The diagnostics of one response, which clients limit to 4 MiB by default.
const DIAGNOSTICS_BYTES: usize = 3 << 20;
/// Added to the time since the start, because other members report what happened before that.
const LONGEST_HISTORY: Duration = Duration::from_secs(report::HISTORY_SECONDS as u64);
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// These bound the memory of the members' reports.
const MAX_SHARED_TOPICS: usize = 8;
const MAX_RUNNING_TOPICS: usize = 4;

type SharedReports = Arc<Shared<Gathered<Vec<Content>>>>;

pub(super) struct Gatherer {
    local: Arc<Local>,
    client: Arc<ReportClient>,
    /// The version and HTTP address in each member's last report.
    last_known: Mutex<BTreeMap<NodeId, (String, String)>>,
    /// By the step of the history.
    stats: Mutex<BTreeMap<u32, Arc<Shared<Stats>>>>,
    past: Mutex<PastHistories>,
    hot_keys: Shared<HotKeys>,
    diagnostics: Shared<Diagnostics>,
    /// The other topics that callers have asked for lately.
    reports: Mutex<VecDeque<(Topic, SharedReports)>>,
    /// Held while one of those is gathered.
    report_turns: Semaphore,
}

impl Gatherer {
    pub(super) fn new(local: Arc<Local>) -> Self {
        Self {
            client: Arc::new(ReportClient::new(local.sources.credentials.clone())),
            local,
            last_known: Mutex::default(),
            stats: Mutex::default(),
            past: Mutex::default(),
            hot_keys: Shared::default(),
            diagnostics: Shared::default(),
            reports: Mutex::default(),
            report_turns: Semaphore::new(MAX_RUNNING_TOPICS),
        }
    }

    pub(super) async fn stats(&self, step: u32) -> Option<Arc<Stats>> {
        let shared = Arc::clone(lock(&self.stats).entry(step).or_default());
        let compute = async {
            let at_ms = self.local.sources.clock.now().unix_ms;
            let take = |content| match content {
                Content::Stats(report) => Ok(*report),
                _ => Err(wrong_topic()),
            };
            let asked_at = self.local.sources.clock.elapsed() + LONGEST_HISTORY;
            let members = self.gather(Topic::Stats { step }, None, take).await?;
            let past = lock(&self.past).update(asked_at, step, &members);
            let mut stats = report::merge_stats(members, &past, step);
            stats.answered_by = self.local.sources.name.clone();
            stats.at_ms = at_ms;
            stats.events = self.local.events();
            Some(stats)
        };
        shared.get(compute).await
    }

    pub(super) async fn hot_keys(&self) -> Option<Arc<HotKeys>> {
        let compute = async {
            let take = |content| match content {
                Content::HotKeys(report) => Ok(report),
                _ => Err(wrong_topic()),
            };
            let members = self.gather(Topic::HotKeys, None, take).await?;
            let reports: Vec<_> = members.iter().filter_map(|(_, it)| it.as_ref()).collect();
            let window = reports.iter().map(|report| report.duration).max().unwrap_or_default();
            let mut hot = HotKeys::default();
            hot.answered_by = self.local.sources.name.clone();
            hot.window = Duration::from_secs(window.as_secs());
            hot.keys = report::hot_keys(&reports, &self.local.view());
            hot.members = members.into_iter().map(|(member, _)| member).collect();
            Some(hot)
        };
        self.hot_keys.get(compute).await
    }

    pub(super) async fn diagnostics(&self, only: Option<String>) -> Option<Arc<Diagnostics>> {
        let compute = async {
            let mut used = 0;
            let take = move |content| {
                let Content::Diagnostics(it) = content else { return Err(wrong_topic()) };
                let bytes = report::approximate_bytes(&it);
                if used > 0 && used + bytes > DIAGNOSTICS_BYTES {
                    return Err(NoReport::Omitted);
                }
                used += bytes;
                Ok(it)
            };
            let members = self.gather(Topic::Diagnostics, only.as_deref(), take).await?;
            let mut all = Diagnostics::default();
            all.answered_by = self.local.sources.name.clone();
            for (member, diagnostics) in members {
                let mut own = MemberDiagnostics::default();
                own.member = member;
                own.diagnostics = diagnostics;
                all.members.push(own);
            }
            Some(all)
        };
        match only {
            Some(_) => compute.await.map(Arc::new),
            None => self.diagnostics.get(compute).await,
        }
    }

    pub(super) async fn reports(&self, topic: Topic) -> Option<Arc<Gathered<Vec<Content>>>> {
        let compute = async {
            let _turn = self.report_turns.acquire().await;
            let (members, reports): (Vec<_>, Vec<_>) =
                self.gather(topic.clone(), None, Ok).await?.into_iter().unzip();
            let content = reports.into_iter().flatten().collect();
            Some(Gathered { answered_by: self.local.sources.name.clone(), members, content })
        };
        // A client expects its own slow command, or its own reset, in the next `SLOWLOG`. And a
        // script that has just stopped a node must not get an answer from before that.
        if matches!(topic, Topic::SlowCommands { .. } | Topic::Contacts) {
            return self.shared_reports(&topic).get_fresh(compute).await;
        }
        self.shared_reports(&topic).get(compute).await
    }

    fn shared_reports(&self, topic: &Topic) -> SharedReports {
        let mut reports = lock(&self.reports);
        if let Some((_, shared)) = reports.iter().find(|(known, _)| known == topic) {
            return Arc::clone(shared);
        }
        let shared = SharedReports::default();
        reports.push_front((topic.clone(), Arc::clone(&shared)));
        reports.truncate(MAX_SHARED_TOPICS);
        shared
    }

    pub(super) async fn close_idle_connections(&self) {
        loop {
            tokio::time::sleep(IDLE_CHECK_INTERVAL).await;
            self.client.close_idle();
            lock(&self.reports).clear();
        }
    }

    /// Asks all members, or those named `only`. `take` sees each report as it arrives.
    async fn gather<T>(
        &self,
        topic: Topic,
        only: Option<&str>,
        mut take: impl FnMut(Content) -> Result<T, NoReport>,
    ) -> Option<Vec<(Respondent, Option<T>)>> {
        let mut members = self.local.status().await?.members;
        self.last_known().retain(|id, _| members.iter().any(|member| member.id == *id));
        members.retain(|member| only.is_none_or(|name| name == member.name));

        // Members that are down go last, so that they do not take the turns of the others.
        let (down, up): (Vec<_>, Vec<_>) = members.iter().partition(|member| is_down(member));
        let (turns, began) = (Arc::new(Semaphore::new(CONCURRENCY)), Instant::now());
        let timeout = if topic == Topic::Contacts { CONTACTS_TIMEOUT } else { TIMEOUT };
        let mut calls = JoinSet::new();
        for member in up.into_iter().chain(down) {
            // One round trip each for TCP, TLS and the call.
            let travel = 3 * self.local.view().round_trip(member.id);
            let deadline = began + if is_down(member) { TIMEOUT_IF_DOWN } else { timeout + travel };
            let (id, turns) = (member.id, Arc::clone(&turns));
            let call = self.call(id, Arc::clone(&member.peer), topic.clone());
            let call = async move {
                let _turn = turns.acquire().await;
                call.await
            };
            calls.spawn(async move { (id, timeout_at(deadline, call).await) });
        }

        let mut results = BTreeMap::new();
        while let Some(ended) = calls.join_next().await {
            let Ok((id, Ok(result))) = ended else { continue };
            let result = result.and_then(|NodeReport { node, version, http, content }| {
                if node != id {
                    return Err(NoReport::Failed(format!("node {node} has taken its address")));
                }
                self.last_known().insert(id, (version, http));
                take(content)
            });
            results.insert(id, result);
        }
        let late = || Err(NoReport::Failed("it did not answer in time".to_owned()));
        let account = |member: MemberStatus| {
            let result = results.remove(&member.id).unwrap_or_else(late);
            (self.respondent(member, result.as_ref().err()), result.ok())
        };
        Some(members.into_iter().map(account).collect())
    }

    fn call(
        &self,
        id: NodeId,
        address: Address,
        topic: Topic,
    ) -> impl Future<Output = Result<NodeReport, NoReport>> + use<> {
        let (local, client) = (Arc::clone(&self.local), Arc::clone(&self.client));
        async move {
            let failed = |why: &str| NoReport::Failed(why.to_owned());
            let view = local.view();
            if id == view.me {
                return local.report(topic).await.ok_or_else(|| failed("it is stopping"));
            }
            // This is how the status shows a member that has not been heard of since the start.
            if &*address == "?" {
                return Err(failed("its address is not known"));
            }
            let protocols = local.sources.protocols.clone();
            let me = Introduction {
                protocols,
                cluster: view.cluster,
                node: view.me,
                shard: ShardIndex(0),
            };
            client.ask(&address, &me, topic).await
        }
    }

    fn respondent(&self, member: MemberStatus, missing: Option<&NoReport>) -> Respondent {
        let (answer, error) = match missing {
            None => (answer::ANSWERED, None),
            Some(NoReport::Failed(why)) => (answer::NO_ANSWER, Some(why.as_str())),
            Some(NoReport::OlderVersion) => {
                self.last_known().remove(&member.id);
                (
                    answer::OLDER_VERSION,
                    Some("it runs an older version, which lacks these statistics"),
                )
            }
            Some(NoReport::Omitted) => {
                (answer::OMITTED, Some("the response is full; ask for this member by name"))
            }
        };
        let (version, http) = self.last_known().get(&member.id).cloned().unzip();
        let mut respondent = Respondent::default();
        respondent.name = member.name;
        respondent.id = member.id.to_string();
        respondent.dc = member.dc;
        respondent.rack = member.rack;
        respondent.state = member.state.to_string();
        respondent.answer = answer.to_owned();
        respondent.error = error.map(str::to_owned);
        respondent.version = version;
        respondent.http = http;
        respondent
    }

    fn last_known(&self) -> std::sync::MutexGuard<'_, BTreeMap<NodeId, (String, String)>> {
        lock(&self.last_known)
    }
}

fn is_down(member: &MemberStatus) -> bool {
    matches!(member.state, MemberState::Removed | MemberState::Detected(State::Down | State::Left))
}

fn wrong_topic() -> NoReport {
    NoReport::Failed("it answered a different question".to_owned())
}
