"""A shop for WSGI, and the same for ASGI. Each request is a JSON object, and so is its response.

The module `cart` is the manual's cart. `shop_load.py` starts the servers, and checks the results.
"""

import json
from collections.abc import Awaitable, Callable
from typing import Any

import flask
import kvorum
from cart import Device
from kvorum import If, Step

TIMEOUT = 20
bank = kvorum.Client.from_env("bank", timeout=TIMEOUT)
carts = bank.in_keyspace("carts")
async_bank = kvorum.AsyncClient.from_env("bank", timeout=TIMEOUT)
async_carts = async_bank.in_keyspace("carts")
# With `--preload`, the workers inherit the connection of this request.
assert bank.get("setting") is None

type Document = dict[str, Any]
wsgi = flask.Flask(__name__)


def change_cart(order: Document, store: object) -> Device:
    device = Device(order["shop"], order["device"], order["copy"])
    try:
        if order["action"] == "add":
            device.add(store, order["item"], 1)
        else:
            device.remove(store, order["item"])
    except kvorum.IndeterminateError:
        # The device's copy has the change, and its next write stores it.
        pass
    return device


def transfer_steps(shop: str) -> list[Step]:
    return [Step.incr(f"{shop}/ada", -1), Step.incr(f"{shop}/bob", 1)]


@wsgi.post("/<name>")
def serve(name: str) -> Document:
    order = flask.request.get_json()
    shop = order["shop"]
    match name:
        case "cart":
            return {"copy": change_cart(order, carts).copy}
        case "transfer":
            paid = bank.transact(If.at_least(f"{shop}/ada", 1), then=transfer_steps(shop))
            return {"paid": paid.succeeded}
        case "count":
            with bank.lock(f"{shop}/lock", ttl=120):
                bank.put(f"{shop}/count", str(int(bank.get(f"{shop}/count") or 0) + 1))
            return {}
        case _:
            with bank.watch(key=f"{shop}/bob", cursor=order["cursor"]) as watch:
                return {"balance": int(next(watch).value), "cursor": watch.cursor}


class DeferredCarts:
    """Lets the manual's blocking cart start a call of the asynchronous client."""

    def merge_update(self, *arguments: Any) -> None:
        self.call = async_carts.merge_update(*arguments)


async def serve_async(name: str, order: Document) -> Document:
    shop = order["shop"]
    match name:
        case "cart":
            store = DeferredCarts()
            device = change_cart(order, store)
            try:
                await store.call
            except kvorum.IndeterminateError:
                pass
            return {"copy": device.copy}
        case "transfer":
            steps = transfer_steps(shop)
            paid = await async_bank.transact(If.at_least(f"{shop}/ada", 1), then=steps)
            return {"paid": paid.succeeded}
        case "count":
            async with async_bank.lock(f"{shop}/lock", ttl=120):
                count = int(await async_bank.get(f"{shop}/count") or 0)
                await async_bank.put(f"{shop}/count", str(count + 1))
            return {}
        case _:
            async with await async_bank.watch(key=f"{shop}/bob", cursor=order["cursor"]) as watch:
                return {"balance": int((await anext(watch)).value), "cursor": watch.cursor}


async def asgi(
    scope: Document,
    receive: Callable[[], Awaitable[Document]],
    send: Callable[[Document], Awaitable[None]],
) -> None:
    message = await receive()
    body = message["body"]
    while message.get("more_body"):
        message = await receive()
        body += message["body"]
    result = await serve_async(scope["path"].removeprefix("/"), json.loads(body))
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body", "body": json.dumps(result).encode()})
