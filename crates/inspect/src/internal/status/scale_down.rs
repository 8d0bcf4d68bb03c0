//! Advice for a Kubernetes StatefulSet that was scaled down without a decommission. To the cluster
//! that looks like any other failure, so this goes by the pods' names.

use kvorum_client::Member;

/// Returns a note if the last pods of a StatefulSet are gone, but still hold data.
pub(super) fn note(members: &[Member]) -> Option<String> {
    let is_gone = |member: &Member| matches!(&*member.state, "down" | "unreachable");
    let pods = || members.iter().filter_map(|member| Some((member, Pod::of(member)?)));
    // Scaling down removes the highest ordinals, and leaves at least the first pod.
    let is_last = |pod: &Pod<'_>| {
        let mut running = pods().filter(|(member, it)| it.set == pod.set && !is_gone(member));
        pod.ordinal > 0 && running.all(|(_, it)| it.ordinal < pod.ordinal)
    };
    let names: Vec<&str> = pods()
        .filter(|(member, pod)| is_gone(member) && member.partitions > 0 && is_last(pod))
        .map(|(member, _)| &*member.name)
        .collect();
    (!names.is_empty()).then(|| {
        format!(
            "note: stopping a pod does not move its data. If you scaled the StatefulSet down, \
             scale it up again, and run `kvctl node leave {} --wait` first",
            names.join(" ")
        )
    })
}

/// A member that advertises the DNS name of a StatefulSet's pod.
struct Pod<'a> {
    /// The StatefulSet's name and namespace.
    set: (&'a str, &'a str),
    ordinal: u32,
}

impl<'a> Pod<'a> {
    /// Parses `SET-ORDINAL.SERVICE.NAMESPACE.svc`, which a cluster domain may follow.
    fn of(member: &'a Member) -> Option<Self> {
        let (host, _port) = member.peer.rsplit_once(':')?;
        let labels: Vec<&str> = host.split('.').collect();
        let [pod, _service, namespace, "svc", ..] = labels[..] else { return None };
        let (set, ordinal) = pod.rsplit_once('-')?;
        Some(Self { set: (set, namespace), ordinal: ordinal.parse().ok()? })
    }
}
