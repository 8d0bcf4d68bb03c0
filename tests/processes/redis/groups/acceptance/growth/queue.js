// `work` runs a BullMQ worker. `add` enqueues numbered jobs until the key `stop` exists, and `rate`
// prints how many jobs a second another queue gets through.
const { setTimeout: sleep } = require("node:timers/promises");
const { Queue, Worker } = require("bullmq");
const Redis = require("ioredis");

const RATE_JOBS = 5000;
const connection = new Redis(process.env.REDIS_URL, { maxRetriesPerRequest: null });
const warn = (error) => console.error(error.message);

function work() {
  const run = (job) => connection.sadd("done:bullmq", job.data);
  new Worker("mail", run, { connection, stalledInterval: 5000, lockDuration: 10000 })
    .on("error", warn);
}

async function add() {
  const queue = new Queue("mail", { connection });
  let count = 0;
  while (!(await connection.get("stop").catch(warn))) {
    await queue.add("report", count, { attempts: 9, removeOnComplete: true })
      .then(() => count++, warn);
    await sleep(50);
  }
  console.log(`added ${count}`);
  process.exit();
}

async function rate() {
  const job = { name: "report", data: 0, opts: { removeOnComplete: true } };
  await new Queue("bulk", { connection }).addBulk(Array(RATE_JOBS).fill(job));
  const began = Date.now();
  let count = 0;
  new Worker("bulk", async () => {}, { connection, concurrency: 50 }).on("completed", () => {
    if (++count === RATE_JOBS) {
      console.log(Math.round((1000 * count) / (Date.now() - began)));
      process.exit();
    }
  });
}

({ work, add, rate })[process.argv[2]]();
