//! The figures of `INFO` that need a look at every connection.

use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use kvorum_frontend::lock;

use crate::server::Server;

/// Many clients send `INFO` as they connect. With more connections than this, a survey is therefore
/// used for [`MAX_AGE`], or a wave of new connections would take quadratic time.
const FEW_CONNECTIONS: u64 = 64;
const MAX_AGE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(in crate::server) struct CachedSurvey(Mutex<Option<(Instant, Survey)>>);

#[derive(Clone, Copy, Default)]
pub(super) struct Survey {
    pub(super) largest_input_bytes: usize,
    pub(super) largest_output_bytes: usize,
    /// The requests and replies that all connections hold.
    pub(super) buffered_bytes: usize,
    pub(super) blocked_with_timeout: usize,
    pub(super) awaited_keys: usize,
    /// Those that a consumer group waits for.
    pub(super) awaited_streams: usize,
}

impl Survey {
    pub(super) fn recent(server: &Server) -> Self {
        let mut cached = lock(&server.survey.0);
        if let Some((at, survey)) = *cached
            && at.elapsed() < MAX_AGE
            && server.shared.usage.open_connections() > FEW_CONNECTIONS
        {
            return survey;
        }
        cached.insert((Instant::now(), Self::take(server))).1
    }

    fn take(server: &Server) -> Self {
        let (awaited_keys, awaited_streams) = lock(&server.shared.waiters).awaited_keys();
        let mut survey = Self { awaited_keys, awaited_streams, ..Self::default() };
        for peer in server.clients.all() {
            let buffers = peer.state().buffers;
            let input_bytes = buffers.input_bytes + buffers.command_bytes;
            let output_bytes = buffers.reply_bytes + peer.message_bytes();
            survey.largest_input_bytes = survey.largest_input_bytes.max(input_bytes);
            survey.largest_output_bytes = survey.largest_output_bytes.max(output_bytes);
            survey.buffered_bytes += input_bytes + buffers.transaction_bytes + output_bytes;
            if peer.has_timeout.load(Ordering::Relaxed)
                && lock(&server.shared.waiters).awaited_key(peer.id).is_some()
            {
                survey.blocked_with_timeout += 1;
            }
        }
        survey
    }
}
