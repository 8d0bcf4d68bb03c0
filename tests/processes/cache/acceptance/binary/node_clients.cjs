// Uses memjs, and Keyv's adapter for it, with their defaults. The arguments are an address, and
// perhaps a user and a token.

const assert = require("node:assert/strict");
const { KeyvMemcache } = require("@keyv/memcache");
const { Keyv } = require("keyv");
const memjs = require("memjs");

const [address, user, token] = process.argv.slice(2);
const server = user ? `${user}:${token}@${address}` : address;

async function useMemjs() {
  const cache = memjs.Client.create(server);
  const read = async (key) => (await cache.get(key)).value?.toString();
  assert.equal(await cache.set("log", "b", { expires: 60 }), true);
  assert.equal(await cache.add("log", "x", {}), false);
  assert.equal(await cache.replace("missing", "x", {}), false);
  assert.equal(await cache.append("log", "c"), true);
  assert.equal(await cache.touch("log", 120), true);
  assert.deepEqual(await Promise.all([read("log"), read("missing")]), ["bc", undefined]);
  await cache.delete("count");
  assert.equal((await cache.increment("count", 1, { initial: 5 })).value, 5);
  assert.equal((await cache.decrement("count", 2, {})).value, 3);
  await cache.flush();
  assert.equal(await read("log"), undefined);
  cache.close();
}

async function useKeyv() {
  const store = new KeyvMemcache(server);
  const cache = new Keyv({ store });
  cache.on("error", (error) => assert.fail(error));
  await cache.set("user", { name: "Ada" }, 60_000);
  assert.deepEqual(await cache.get(["user", "missing"]), [{ name: "Ada" }, undefined]);
  assert.equal(await cache.delete("user"), true);
  assert.equal(await cache.has("user"), false);
  await cache.set("user", 1);
  await cache.clear();
  assert.equal(await cache.get("user"), undefined);
  store.client.close();
}

useMemjs().then(useKeyv);
