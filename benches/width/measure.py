"""Turns a scenario into rows: the CPU time of each feature, on both servers at both sizes."""

import statistics
import time
from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass, field

from feature import Client, Feature, Inputs, Interface, Job, RefusedError, Scenario, Side
from servers import Server

MAX_GROWTH = 3
"""How many times as fast as its job a feature's cost may grow."""
SAMPLES = 5
MAX_DEPTH = 64
"""The most requests in one sample, which a client with pipelines sends together."""
SAMPLE_SECONDS = 0.02
"""The CPU time of a sample, in the server and here. A longer request gets only three samples."""


@dataclass(frozen=True)
class Plan:
    seed: int
    small: int
    large: int
    words: Sequence[str]


@dataclass
class Row:
    name: str
    allowed_growth: float
    kvorum: dict[int, float] = field(default_factory=dict)
    """The seconds of one request, by n."""
    peer: dict[int, float] = field(default_factory=dict)
    job: Job = Job.CONSTANT
    error: str = ""

    @property
    def growth(self) -> float:
        return self.kvorum[max(self.kvorum)] / self.kvorum[min(self.kvorum)]

    @property
    def gap(self) -> float:
        """Kvorum's time over the peer's, at the size where that is worse."""
        return max(self.kvorum[n] / self.peer[n] for n in self.kvorum)

    @property
    def outgrows_job(self) -> bool:
        return not self.error and self.growth > self.allowed_growth


def measure_scenario[C: Client](
    interface: Interface[C], scenario: Scenario[C], plan: Plan
) -> list[Row]:
    chosen: list[tuple[Feature[C], Row]] = []
    for feature in scenario.features:
        name = f"{interface.name}, {scenario.name}: {feature.name}"
        job_growth = plan.large / plan.small if feature.job is Job.LINEAR else 1
        if not plan.words or any(word in name for word in plan.words):
            row = Row(name, MAX_GROWTH * job_growth, job=feature.job)
            chosen.append((feature, row))
    if not chosen:
        return []
    for n in (plan.small, plan.large):
        for row, seconds in run(interface.kvorum, scenario, chosen, plan.seed, n):
            row.kvorum[n] = seconds
        for row, seconds in run(interface.peer, scenario, chosen, plan.seed, n):
            row.peer[n] = seconds
    # Other work on the machine only ever adds time, so a suspect gets its better run of two.
    if suspects := [(feature, row) for feature, row in chosen if row.outgrows_job]:
        for row, seconds in run(interface.kvorum, scenario, suspects, plan.seed, plan.large):
            row.kvorum[plan.large] = min(row.kvorum[plan.large], seconds)
    return [row for _, row in chosen]


def run[C: Client](
    side: Side[C],
    scenario: Scenario[C],
    chosen: Sequence[tuple[Feature[C], Row]],
    seed: int,
    n: int,
) -> list[tuple[Row, float]]:
    results = []
    with closing(side.connect()) as client:
        scenario.prepare(client, Inputs(seed, scenario.name, n))
        client.finish()
        if scenario.awaits_flush:
            side.server.wait_for_flush()
        side.server.wait_until_idle()
        for feature, row in chosen:
            try:
                inputs = Inputs(seed, feature.name, n)
                results.append((row, seconds_per_request(side.server, client, feature, inputs)))
            except RefusedError as error:
                row.error = f"{side.server.name} at n = {n}: {error}"
    return results


def seconds_per_request[C: Client](
    server: Server, client: C, feature: Feature[C], inputs: Inputs
) -> float:
    def sample(depth: int) -> float:
        before = server.cpu_seconds()
        for _ in range(depth):
            feature.request(client, inputs)
        client.finish()
        return max(server.cpu_seconds() - before, 1e-7) / depth

    # The process's CPU time would include the flushes and compactions for earlier features.
    server.wait_until_idle()
    if not feature.is_repeatable:
        return sample(1)
    # The first request fills caches, and may change how the value is stored.
    sample(1)
    # One disturbed sample must not decide the depth. A request without a pipeline pays for a whole
    # round trip, which would look like growth if it happened at only one size.
    before = time.process_time()
    singles = [sample(1) for _ in range(3)]
    client_seconds = (time.process_time() - before) / len(singles)
    depth = min(int(SAMPLE_SECONDS / (min(singles) + client_seconds)), MAX_DEPTH)
    if depth == 0:
        return statistics.median(singles)
    # The median leaves out the background work for earlier requests, such as a flush.
    return statistics.median(sample(depth) for _ in range(SAMPLES))
