"""The manual's cart, against a model that remembers every removal."""

import json
import random
import re
from collections import Counter
from pathlib import Path

PAGE = Path(__file__).parents[3] / "docs/applications/python.md"
BLOCKS = re.findall(r"```python\n(.*?)```", PAGE.read_text(), re.DOTALL)
CART = {}
exec(next(block for block in BLOCKS if "class Device" in block), CART)


class Replica:
    """One side of a partition. It stands for a client, and holds the siblings of one key."""

    def __init__(self):
        self.siblings = []
        self.history = set()
        """The numbers of all changes that its siblings reflect."""

    def merge_update(self, _key, merge, change):
        stored = merge(self.siblings) if len(self.siblings) > 1 else next(iter(self.siblings), None)
        self.siblings = [change(stored).encode()]


def test_no_removed_item_returns_and_no_addition_is_lost():
    for seed in range(100):
        choose = random.Random(seed).choice
        replicas = [Replica(), Replica()]
        devices = {CART["Device"]("ada", name): set() for name in ["phone", "laptop", "tablet"]}
        additions = {}
        removals = {}
        for step in range(40):
            replica = choose(replicas)
            if choose(range(5)) == 0:
                other = choose(replicas)
                replica.siblings = list({*replica.siblings, *other.siblings})
                replica.history |= other.history
                continue
            device = choose(list(devices))
            known = devices[device] | replica.history | {step}
            item = choose(["milk", "eggs"])
            if choose([True, False]):
                additions[step] = (item, choose([1, 2, 3]))
                device.add(replica, *additions[step])
            else:
                removals[step] = {n for n in known & additions.keys() if additions[n][0] == item}
                device.remove(replica, item)
            devices[device] = known
            replica.history = known.copy()

            removed = set().union(*(removals.get(n, ()) for n in known))
            live = (known & additions.keys()) - removed
            expected = sum((Counter(dict([additions[n]])) for n in live), Counter())
            assert device.items() == expected, f"seed {seed}, step {step}"
            assert len(json.loads(replica.siblings[0])["lines"]) == len(live)
