"""The features of the memcached port, with the data of each scenario."""

from feature import Feature, Inputs, Job, Scenario
from memcached_client import MemcachedClient
from templates import Template


def command(text: str, job: Job = Job.CONSTANT) -> Feature[MemcachedClient]:
    """Lines that are separated by `;`."""

    def request(client: MemcachedClient, inputs: Inputs) -> None:
        client.queue(*Template(text).fill(inputs).split("; "))

    return Feature(text, request, job)


def prepare_items(client: MemcachedClient, inputs: Inputs) -> None:
    for number in range(inputs.n):
        client.queue(f"set {inputs.name(number)} 0 0 1", "1")


def prepare_large(client: MemcachedClient, inputs: Inputs) -> None:
    for key in ("read", "touched", "log", *(f"other:{number}" for number in range(1, 21))):
        value = inputs.text(10 * inputs.n)
        client.queue(f"set {key} 1 0 {len(value)}", value)


SCENARIOS = [
    Scenario(
        "n items",
        prepare_items,
        [
            command("get {name}"),
            command("gets {100 names}"),
            command("mg {name} v f t"),
            command("stats"),
            command("get {n/10 names}", Job.LINEAR),
            command("set {name} 0 0 1; 1"),
            command("ms {name} 1 T{ttl} F1; 1"),
            command("add {name} 0 0 1; 1"),
            command("replace {name} 0 0 1; 1"),
            command("cas {name} 0 0 1 1; 1"),
            command("incr {name} 1"),
            command("ma {name} v"),
            command("touch {name} {ttl}"),
            command("gat {ttl} {name}"),
            command("append {name} 0 0 1; 1"),
            command("prepend {name} 0 0 1; 1"),
            command("md {name} I"),
            command("delete {name}"),
        ],
    ),
    Scenario(
        "an item of 10n bytes",
        prepare_large,
        [
            command("get read", Job.LINEAR),
            command("mg read s t"),
            command("set other 0 0 {n}; {n bytes}", Job.LINEAR),
            command("touch touched {ttl}"),
            command("gat {ttl} touched", Job.LINEAR),
            command("append log 0 0 1; 1"),
            # A commit keeps only the last value of a key. With one key, a pipeline would store few
            # of the small results, and each of the large ones, which fill a commit.
            command("prepend other:{1..20} 0 0 1; 1", Job.LINEAR),
        ],
    ),
]
