//! Which peers are in other data centres, and the bytes that the shards have sent there.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use kvorum_cluster::View;
use kvorum_engine::{Figure, Unit};
use kvorum_record::NodeId;

/// The counters of each other data centre, by its name.
#[derive(Debug, Default)]
pub(crate) struct CentreTraffic(Mutex<BTreeMap<String, Arc<SentBytes>>>);

/// The size of the messages to one data centre, without the overhead of their transport.
#[derive(Debug, Default)]
pub(crate) struct SentBytes {
    pub(super) sent: AtomicU64,
    pub(super) uncompressed: AtomicU64,
}

/// The counters of a peer's data centre, or `None` while that is this node's own. The peer's
/// connections read this for each message, because `node set --dc` can move either node.
#[derive(Clone, Debug, Default)]
pub(crate) struct RemoteCentre(Arc<Mutex<Option<Arc<SentBytes>>>>);

impl CentreTraffic {
    /// The counters for messages to `peer`, if it is in another data centre than this node.
    pub(crate) fn towards(&self, view: &View, peer: NodeId) -> Option<Arc<SentBytes>> {
        let theirs = centre_of(view, peer)?;
        if theirs == centre_of(view, view.me)? {
            return None;
        }
        let mut centres = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        Some(Arc::clone(centres.entry(theirs.to_owned()).or_default()))
    }

    pub(crate) fn figures(&self) -> [Figure; 2] {
        let centres = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let figure = |name, help, counter: fn(&SentBytes) -> &AtomicU64| {
            let mut series: Vec<_> = centres
                .iter()
                .map(|(dc, bytes)| (escaped(dc), counter(bytes).load(Ordering::Relaxed)))
                .collect();
            // Without another data centre, a sum over this metric is still a number.
            if series.is_empty() {
                series.push((String::new(), 0));
            }
            Figure::counter(name, help, 0).with_unit(Unit::Bytes).with_label("dc", series)
        };
        [
            figure(
                "kvorum_dc_sent",
                "Bytes of data sent to each other data centre, after compression",
                |bytes| &bytes.sent,
            ),
            figure(
                "kvorum_dc_sent_uncompressed",
                "Bytes of data sent to each other data centre, before compression",
                |bytes| &bytes.uncompressed,
            ),
        ]
    }
}

impl SentBytes {
    pub(super) fn count(&self, uncompressed_bytes: usize, sent_bytes: usize) {
        self.uncompressed.fetch_add(uncompressed_bytes as u64, Ordering::Relaxed);
        self.sent.fetch_add(sent_bytes as u64, Ordering::Relaxed);
    }
}

impl RemoteCentre {
    pub(crate) fn set(&self, counters: Option<Arc<SentBytes>>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = counters;
    }

    pub(super) fn get(&self) -> Option<Arc<SentBytes>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// The value of a label. A name may contain quotes, and the encoder of metrics does not escape.
fn escaped(name: &str) -> String {
    name.replace('\\', r"\\").replace('"', r#"\""#)
}

/// The layout decides a node's data centre. Until a node is placed there, its own `--dc` does.
fn centre_of(view: &View, node: NodeId) -> Option<&str> {
    let mut placed = view.layout.iter().flat_map(|layout| layout.members());
    match placed.find(|member| member.id == node) {
        Some(member) => Some(&*member.dc),
        None => view.members.get(&node).map(|member| &*member.dc),
    }
}
