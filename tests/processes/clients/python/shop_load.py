"""Runs `shop.py` under each server, and shops there without a break. Any failed request fails it.

The file `phase` has the number of the present fault, and at last `end`. For each number, this
prints a line once every customer has finished two rounds that began in it.
"""

import http.client
import itertools
import json
import os
import socket
import subprocess
import sys
import threading
import time
import traceback
from pathlib import Path
from typing import Any

import kvorum
from cart import Device

GUNICORN = "gunicorn shop:wsgi --preload --workers 2 --timeout 300 --bind fd://{}"
SERVERS = {
    "sync": GUNICORN,
    "threads": GUNICORN + " --threads 4",
    "gevent": GUNICORN + " --worker-class gevent",
    "uvicorn": "uvicorn shop:asgi --lifespan off --no-access-log --fd {}",
}
DEVICES = ["phone", "laptop"]
CAPITAL = 1_000_000
bank = kvorum.Client.from_env("bank", timeout=60)
carts = bank.in_keyspace("carts")
processes: list[subprocess.Popen[bytes]] = []


def phase() -> str:
    return Path("phase").read_text()


def stop_servers() -> None:
    for process in processes:
        process.terminate()
    for process in processes:
        process.wait()


def fail(arguments: threading.ExceptHookArgs) -> None:
    traceback.print_exception(arguments.exc_value)
    stop_servers()
    os._exit(1)


class Customer(threading.Thread):
    def __init__(self, shop: str, port: int, name: str, cursor: str) -> None:
        super().__init__(daemon=True)
        self.device = Device(shop, name)
        self.port = port
        self.cursor = cursor
        self.phases: list[str] = []
        """For each finished round, the phase in which it began."""

    def post(self, name: str, **order: str) -> Any:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=300)
        body = json.dumps({"shop": self.device.user, **order})
        connection.request("POST", f"/{name}", body, {"content-type": "application/json"})
        with connection.getresponse() as response:
            assert response.status == 200, f"{self.device.user}: {name} has failed"
            result = json.load(response)
        connection.close()
        return result

    def change_cart(self, action: str, item: str) -> None:
        device = self.device
        changed = self.post("cart", device=device.name, copy=device.copy, action=action, item=item)
        device.copy = changed["copy"]

    def run(self) -> None:
        for number in itertools.count(1):
            began = phase()
            if began == "end":
                return
            regret = f"regret of {self.device.name}"
            self.change_cart("add", regret)
            # A value has room for only so many lines.
            if self.phases.count(began) < 2:
                self.change_cart("add", "milk")
            self.change_cart("remove", regret)
            assert self.post("transfer")["paid"]
            self.post("count")
            change = self.post("watch", cursor=self.cursor)
            assert change["balance"] == number, "the watch has missed or repeated a change"
            self.cursor = change["cursor"]
            self.phases.append(began)
            time.sleep(0.2)

    def milk(self) -> int:
        return sum(min(self.phases.count(began), 2) for began in set(self.phases))


def start_shop(shop: str) -> list[Customer]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        command = [sys.executable, "-m", *SERVERS[shop].format(listener.fileno()).split()]
        processes.append(subprocess.Popen(command, pass_fds=[listener.fileno()]))
        port = listener.getsockname()[1]
    cursor = bank.transact(then=[kvorum.Step.put(f"{shop}/ada", str(CAPITAL))]).cursor
    return [Customer(shop, port, name, cursor) for name in DEVICES]


def check(shop: str, customers: list[Customer]) -> None:
    rounds = sum(len(customer.phases) for customer in customers)
    totals = bank.get_many([f"{shop}/{key}" for key in ["ada", "bob", "count"]])
    assert list(map(int, totals)) == [CAPITAL - rounds, rounds, rounds], (shop, totals, rounds)
    tablet = Device(shop, "tablet")
    for device in [*(customer.device for customer in customers), tablet]:
        device.sync(carts)
    assert tablet.items() == {"milk": sum(customer.milk() for customer in customers)}, shop


def main() -> None:
    threading.excepthook = fail
    shops = {shop: start_shop(shop) for shop in SERVERS}
    everyone = [customer for customers in shops.values() for customer in customers]
    # Unlike those of the shops, this watch stays open through all faults.
    watch = bank.watch(key="sync/bob")
    balances = []
    for customer in everyone:
        customer.start()
    reported = None
    while (present := phase()) != "end":
        if event := watch.poll(0.1):
            balances.append(int(event.value))
        if present != reported and all(it.phases.count(present) >= 2 for it in everyone):
            reported = present
            print(f"phase {present} done", flush=True)
    for customer in everyone:
        customer.join()
    for shop, customers in shops.items():
        check(shop, customers)
    transfers = int(bank.get("sync/bob"))
    balances += [int(next(watch).value) for _ in range(transfers - len(balances))]
    assert balances == list(range(1, transfers + 1))


try:
    main()
finally:
    stop_servers()
