//! Records the bytes that pass through the proxies of a [`Network`](super::Network).

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

/// The kind of port behind a proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Port {
    Client,
    Peer,
}

/// One direction of one connection: the kind of port, and the addresses of sender and proxy.
pub(super) type Flow = (Port, SocketAddr, SocketAddr);

/// The traffic of a period. Flows are kept apart, so that a value split over two reads is found.
#[derive(Default)]
pub(crate) struct Capture(BTreeMap<Flow, Vec<u8>>);

impl Capture {
    pub(crate) fn bytes(&self, port: Port) -> usize {
        self.flows(port).map(Vec::len).sum()
    }

    pub(crate) fn contains(&self, port: Port, text: &str) -> bool {
        self.flows(port).any(|flow| flow.windows(text.len()).any(|part| part == text.as_bytes()))
    }

    fn flows(&self, port: Port) -> impl Iterator<Item = &Vec<u8>> {
        self.0.iter().filter(move |((of, ..), _)| *of == port).map(|(_, bytes)| bytes)
    }
}

/// Shared by all proxies. It records only during [`Self::during`].
#[derive(Clone, Default)]
pub(super) struct Recorder(Arc<Mutex<Option<Capture>>>);

impl Recorder {
    pub(super) fn during(&self, action: impl FnOnce()) -> Capture {
        *self.0.lock().unwrap() = Some(Capture::default());
        action();
        self.0.lock().unwrap().take().unwrap()
    }

    pub(super) fn record(&self, flow: Flow, bytes: &[u8]) {
        if let Some(capture) = &mut *self.0.lock().unwrap() {
            capture.0.entry(flow).or_default().extend_from_slice(bytes);
        }
    }
}
