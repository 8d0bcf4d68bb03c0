// Writes with ioredis or node-redis, as ../acceptance.rs describes.

const { readFileSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const { Cluster, Redis } = require("ioredis");
const { createCluster, createSentinel } = require("redis");

const [name, ...addresses] = process.argv.slice(2);
const seeds = addresses.map((address) => {
  const [host, port] = address.split(":");
  return { host, port: Number(port) };
});
const password = process.env.WRITER_TOKEN;
const tls = password && { ca: readFileSync(process.env.WRITER_CA) };
const nodeOptions = password && { password, socket: { tls: true, ...tls } };

const clients = {
  "ioredis-sentinel": () => new Redis({
    name: "mymaster",
    sentinels: seeds,
    password,
    sentinelPassword: password,
    tls,
    sentinelTLS: tls,
    enableTLSForSentinelMode: Boolean(tls),
  }),
  "ioredis-cluster": () => new Cluster(seeds, { redisOptions: { password, tls } }),
  "node-redis-sentinel": () => createSentinel({
    name: "mymaster",
    sentinelRootNodes: seeds,
    nodeClientOptions: nodeOptions,
    sentinelClientOptions: nodeOptions,
  }),
  "node-redis-cluster": () => createCluster({
    rootNodes: seeds.map((socket) => ({ socket })),
    defaults: nodeOptions,
    // By default, it tries a dead node for five seconds before it asks the others.
    topologyRefreshOnReconnectionAttemptStrategy: 100,
  }),
};

async function main() {
  const client = clients[name]().on("error", (error) => console.error(`${name} ${error}`));
  if (name.startsWith("node-redis")) await client.connect();
  for (let number = 0; number < 30_000; number++) {
    const key = `${name}:${number}`;
    await client.set(key, key).then(
      () => console.log(`${key} ${Date.now()}`),
      (error) => console.error(`${key} ${error}`),
    );
    await sleep(20);
  }
  process.exit();
}

main();
