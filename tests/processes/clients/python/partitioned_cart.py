"""One step of three devices with the manual's cart. Their copies are kept in `devices.json`.

Usage: partitioned_cart.py before|during|after, with n1 on one side, and n2 and n3 on the other.
"""

import functools
import json
import os
import sys
from pathlib import Path

import kvorum
from cart import Device

ITEMS = [f"item {number}" for number in range(60)]
STATE = Path("devices.json")
n1, n2, n3 = (
    kvorum.Client(endpoint, "carts", timeout=40, discover=False)
    for endpoint in os.environ["KVORUM_ENDPOINT"].split(",")
)
copies = json.loads(STATE.read_text()) if STATE.exists() else {}
devices = [Device("ada", name, *copies.get(name, [])) for name in ["phone", "laptop", "tablet"]]
phone, laptop, tablet = devices


class ReadingAll:
    """A client that reads all replicas, whereas the keyspace's level is `one`."""

    def __init__(self, client: kvorum.Client) -> None:
        self.merge_update = functools.partial(client.merge_update, r="all", w="all")


match sys.argv[1]:
    case "before":
        for item in [*ITEMS, "milk"]:
            phone.add(n1, item, 2)
        phone.sync(ReadingAll(n1))
    case "during":
        for item in ITEMS[:30]:
            phone.remove(n1, item)
        phone.add(n1, "milk", 1)
        for item in ITEMS[30:]:
            laptop.remove(n2, item)
        tablet.add(n3, "milk", 4)
        assert set(ITEMS[30:]) < set(phone.items()) and set(ITEMS[:30]) < set(laptop.items())
    case "after":
        assert len(n2.read("ada", r="all").values) > 1
        # A new device has no copy, and so knows only the siblings.
        for device, node in [(Device("ada", "new"), n2), (phone, n1), (laptop, n2), (tablet, n3)]:
            device.sync(ReadingAll(node))
            assert device.items() == {"milk": 7}, device.items()
            assert len(device.copy) < 300, "the value keeps old removals"

STATE.write_text(json.dumps({device.name: [device.copy] for device in devices}))
