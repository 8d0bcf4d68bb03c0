// Adds jobs for a while as a worker runs them. Prints their number, and the milliseconds until the
// last is complete.
const { once } = require('node:events');
const { Queue, Worker } = require('bullmq');

const CONCURRENCY = 32;

async function main(port, durationMs) {
  const connection = { host: '127.0.0.1', port };
  const queue = new Queue('floors', { connection });
  const worker = new Worker('floors', async () => {}, { connection, concurrency: CONCURRENCY });
  let added = 0;
  let completed = 0;
  worker.on('completed', () => completed++).on('error', fail);
  setTimeout(fail, durationMs + 60_000, 'the jobs do not complete');
  await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()]);

  const start = Date.now();
  const produce = async () => {
    for (; Date.now() - start < durationMs; added++) {
      await queue.add('job', 'x'.repeat(500), { removeOnComplete: true });
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, produce));
  while (completed < added) await once(worker, 'completed');
  console.log(JSON.stringify([completed, Date.now() - start]));
  process.exit();
}

function fail(error) {
  console.error(error);
  process.exit(1);
}

main(...process.argv.slice(1).map(Number));
