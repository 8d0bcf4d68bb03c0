//! Clients that keep incrementing one key.

use core::time::Duration;

use super::cluster::*;

pub(super) struct Load {
    /// Each client's node, and its request in flight.
    clients: Vec<(u64, Option<Ticket>)>,
    /// The last id, if the increments have ids.
    last_id: Option<u64>,
    /// The sum and the version of each increment.
    results: Vec<(i64, u64)>,
}

impl Load {
    pub(super) fn new(count: usize, nodes: &[u64], has_ids: bool) -> Self {
        let clients = nodes.iter().cycle().take(count).map(|node| (*node, None)).collect();
        Self { clients, last_id: has_ids.then_some(0), results: Vec::new() }
    }

    /// Runs for `span`, and returns the number of completed increments. None may fail.
    #[track_caller]
    pub(super) fn run(&mut self, cluster: &mut Cluster, span: Duration) -> usize {
        let (end, before) = (cluster.elapsed + span, self.results.len());
        while cluster.elapsed < end {
            for (node, ticket) in self.clients.iter_mut().filter(|(_, it)| it.is_none()) {
                let mut update = increment("count");
                if let Some(id) = &mut self.last_id {
                    *id += 1;
                    update = attempt(update, *id, None);
                }
                *ticket = Some(cluster.ask(*node, update));
            }
            cluster.wait(ms(5));
            self.collect(cluster);
        }
        self.results.len() - before
    }

    #[track_caller]
    fn collect(&mut self, cluster: &Cluster) {
        for (_, ticket) in &mut self.clients {
            if let Some(response) = ticket.and_then(|it| cluster.reply(it)) {
                let version = response.clone().into_updated().unwrap().version;
                self.results.push((sum(response.clone()), version));
                *ticket = None;
            }
        }
    }

    /// Waits for the last increments, and checks that each counted once, with a rising version.
    #[track_caller]
    pub(super) fn finish(mut self, cluster: &mut Cluster) {
        for ticket in self.clients.iter().filter_map(|(_, ticket)| *ticket) {
            cluster.finish(ticket);
        }
        self.collect(cluster);
        self.results.sort_unstable();
        assert!(self.results.iter().zip(1..).all(|((sum, _), expected)| *sum == expected));
        assert!(self.results.is_sorted_by(|a, b| a.1 < b.1), "versions rise with the count");
        let count = cluster.get(self.clients[0].0, "count");
        assert_eq!(count, Some(self.results.len().to_string()));
    }
}
