// `work` runs a BullMQ worker, and `add` enqueues a job for it.
const { Queue, Worker } = require("bullmq");
const Redis = require("ioredis");

const connection = new Redis(process.env.REDIS_URL, { maxRetriesPerRequest: null });

if (process.argv[2] === "work") {
  const worker = new Worker("{bullmq}", () => connection.sadd("done", "bullmq"), { connection });
  worker.on("error", (error) => console.error(error.message));
} else {
  new Queue("{bullmq}", { connection }).add("report", {}).then(() => process.exit());
}
