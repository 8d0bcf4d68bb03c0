//! Computes each node's partition quota within a data centre: its weighted share, subject to one
//! replica per partition and node, and to the rack constraint.

/// A rack's nodes, and the bounds on their total number of replicas.
#[derive(Debug)]
struct Rack {
    nodes: Vec<usize>,
    min: usize,
    max: usize,
}

/// Returns each node's quota. The quotas sum to `copies * partitions`. Fractional shares are
/// rounded up for the nodes that already hold more (`loads`).
pub(super) fn quotas(
    weights: &[u32],
    racks: &[usize],
    copies: usize,
    partitions: usize,
    loads: &[usize],
) -> Vec<usize> {
    let count = racks.iter().max().map_or(0, |last| last + 1);
    let repeats = copies.saturating_sub(count);
    let rack = |rack| {
        let nodes: Vec<usize> = (0..racks.len()).filter(|node| racks[*node] == rack).collect();
        let max = partitions * nodes.len().min(1 + repeats);
        // With fewer racks than replicas, every partition has a replica in every rack.
        let min = if count < copies { partitions } else { 0 };
        Rack { nodes, min, max }
    };
    let all: Vec<Rack> = (0..count).map(rack).collect();
    let share = |node: usize, level: f64| (level * f64::from(weights[node])).min(partitions as f64);
    let held = |rack: &Rack, level: f64| -> f64 {
        rack.nodes.iter().map(|node| share(*node, level)).sum()
    };
    let within =
        |rack: &Rack, level: f64| held(rack, level).clamp(rack.min as f64, rack.max as f64);
    let total = copies * partitions;
    let level =
        level(partitions, total as f64, |level| all.iter().map(|rack| within(rack, level)).sum());
    let shares: Vec<f64> = all.iter().map(|rack| within(rack, level)).collect();
    let rack_loads: Vec<usize> =
        all.iter().map(|rack| rack.nodes.iter().map(|node| loads[*node]).sum()).collect();
    let mut quotas = vec![0; weights.len()];
    let totals = whole(&shares, total, &rack_loads);
    for ((rack, share_of_rack), total) in all.iter().zip(&shares).zip(totals) {
        let level = self::level(partitions, *share_of_rack, |level| held(rack, level));
        let shares: Vec<f64> = rack.nodes.iter().map(|node| share(*node, level)).collect();
        let loads: Vec<usize> = rack.nodes.iter().map(|node| loads[*node]).collect();
        for (node, quota) in rack.nodes.iter().zip(whole(&shares, total, &loads)) {
            quotas[*node] = quota;
        }
    }
    quotas
}

/// Finds by bisection the share per unit of weight at which the nodes hold `total` replicas.
fn level(partitions: usize, total: f64, held: impl Fn(f64) -> f64) -> f64 {
    // At the upper bound, a node of weight 1 holds every partition.
    let (mut low, mut high) = (0.0, partitions as f64);
    for _ in 0..100 {
        let middle = (low + high) / 2.0;
        if held(middle) < total { low = middle } else { high = middle }
    }
    high
}

/// Rounds the shares to adjacent integers that sum to `total`.
fn whole(shares: &[f64], total: usize, loads: &[usize]) -> Vec<usize> {
    // Tolerate floating-point error just below an integer.
    let lower = |share: &f64| (share + 1e-6).floor() as usize;
    let mut whole: Vec<usize> = shares.iter().map(lower).collect();
    let mut order: Vec<usize> = (0..shares.len()).collect();
    let rest = |position: usize| shares[position] - whole[position] as f64;
    order.sort_by(|a, b| {
        let has_more = |position: usize| loads[position] > whole[position];
        let is_whole = |position: usize| rest(position) < 1e-6;
        (is_whole(*a), !has_more(*a))
            .cmp(&(is_whole(*b), !has_more(*b)))
            .then(rest(*b).total_cmp(&rest(*a)))
    });
    let missing = total.saturating_sub(whole.iter().sum());
    order.into_iter().take(missing).for_each(|position| whole[position] += 1);
    whole
}
