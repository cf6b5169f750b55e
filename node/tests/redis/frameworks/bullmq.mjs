// BullMQ with two workers and `QueueEvents`: priorities, a delay, a retry, a failure and a flow.

import { FlowProducer, Queue, QueueEvents, Worker } from "bullmq";
import { eventually, expect, ports, replicated } from "./checks.mjs";

const [here, ...others] = ports.map((port) => ({ connection: { host: "127.0.0.1", port } }));
const queue = new Queue("shop", here);
const events = new QueueEvents("shop", { ...here, lastEventId: "0" });
const [orders, results, failures, progress] = [[], new Map(), new Map(), []];
events.on("completed", ({ jobId, returnvalue }) => results.set(jobId, returnvalue));
events.on("failed", ({ jobId, failedReason }) => failures.set(jobId, failedReason));
events.on("progress", ({ data }) => progress.push(data));

const handlers = {
  price(job) {
    orders.push(job.data);
    return job.data * 2;
  },
  async total(job) {
    await job.updateProgress(50);
    return Object.values(await job.getChildrenValues()).reduce((sum, price) => sum + price);
  },
  charge(job) {
    if (job.attemptsMade < 2) throw new Error("timeout");
    return job.attemptsMade + 1;
  },
  refuse() {
    throw new Error("no stock");
  },
};
const startWorker = (options) => new Worker("shop", async (job) => handlers[job.name](job), options);

for (const priority of [3, 1, 2]) await queue.add("price", priority, { priority });
const remote = new Queue("shop", others[0]);
await replicated("waiting jobs", () => remote.count(), 3);
startWorker(others[0]);
await eventually("the order of priorities", () => orders, [1, 2, 3]);

startWorker(others[1]);
await queue.addBulk(Array.from({ length: 97 }, (_, index) => ({ name: "price", data: index + 4 })));
await eventually("jobs that ran", () => new Set(orders).size, 100);
expect("runs of these jobs", orders.length, 100);

const delayed = await queue.add("price", 101, { delay: 500 });
const retried = await queue.add("charge", {}, { attempts: 3, backoff: { type: "fixed", delay: 100 } });
const refused = await queue.add("refuse", {});
const children = [102, 103].map((data) => ({ name: "price", queueName: "shop", data }));
const flow = await new FlowProducer(here).add({ name: "total", queueName: "shop", children });
const jobs = [delayed, retried, flow.job];
await eventually("results", () => jobs.map((job) => results.get(job.id)), [202, 3, 410]);
await eventually("failures", () => [...failures], [[refused.id, "no stock"]]);
await eventually("events of completed jobs", () => results.size, 105);
expect("progress", progress, [50]);
expect("runs", orders.length, 103);
for (const [state, count] of Object.entries({ waiting: 0, active: 0, completed: 105, failed: 1 })) {
  expect(`${state} jobs`, await queue.getJobCountByTypes(state), count);
}
// `CLIENT LIST` has the clients of one node.
expect("workers", await remote.getWorkersCount(), ports.slice(1).filter((port) => port === ports[1]).length);

await queue.obliterate();
expect("jobs of a removed queue", await queue.getCompletedCount(), 0);
process.exit(0);
