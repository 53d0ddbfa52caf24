// Applications with Node.js libraries. The arguments are a scenario and its parameters; applications.py defines the output.
if (require("os").hostname() !== "client") throw new Error("this program runs only on the lab's client");
const [scenario, ...parameters] = process.argv.slice(2);
const ignore = () => {};
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const log = (name, event, number = 0, detail = "") => console.log([Date.now() / 1000, name, event, number, detail.split("\n")[0]].join("\t"));

// Runs a snippet of the manual, and returns those of its variables that `names` lists.
function snippet(name, names) {
  const text = require("fs").readFileSync(`${process.env.SNIPPETS}/${name}.js`, "utf8");
  return new Function("require", `${text}; return { ${names} };`)(require);
}

async function repeat(name, work, pauseMs = () => 200) {
  for (let number = 1; ; number++) {
    await work(number).then(() => log(name, "ok", number), (error) => log(name, "error", number, String(error.code || error.message)));
    await sleep(pauseMs(number));
  }
}

// Every second job is for later, so it exists only in Redis.
const jobOptions = (number) => (number % 2 ? {} : { delay: 3600e3 });

function useRedis(name, client) {
  repeat(name, (number) => client.sadd(name, number));
  client.duplicate().on("error", ignore).on("message", () => log(`${name}: SUBSCRIBE`, "ok")).subscribe("news").catch(ignore);
}

const scenarios = {
  postgres() {
    const { pool } = snippet("node_postgres", "pool");
    repeat("node-postgres", (number) => pool.query("INSERT INTO app VALUES ('node-postgres', $1)", [number]));
    repeat("node-postgres: a long query", () => pool.query("SELECT pg_sleep(1)"));
    repeat("node-postgres: LISTEN", () => new Promise((_, reject) => {
      const client = new (require("pg").Client)({ host: "192.0.2.100" });
      client.on("error", reject).on("notification", () => log("node-postgres: LISTEN", "ok"));
      client.connect().then(() => client.query("LISTEN news")).catch(reject);
    }));
  },
  redis() {
    useRedis("ioredis", snippet("ioredis", "client").client);
    const { queue, startWorker } = snippet("bullmq", "queue, startWorker");
    repeat("BullMQ", (number) => queue.add("send", { number }, { ...jobOptions(number), jobId: `job-${number}` }));
    startWorker(async (job) => log("BullMQ: worker", "ok", job.data.number));
  },
  // Fills the queue, and then keeps adding jobs until a file exists. Each job writes to Postgres.
  jobs(count, stopFile) {
    const { queue, startWorker } = snippet("bullmq", "queue, startWorker");
    const pauseMs = (number) => (require("fs").existsSync(stopFile) ? 3600e3 : number < count ? 0 : 100);
    repeat("BullMQ", (number) => queue.add("send", { number }), pauseMs);
    const pool = new (require("pg").Pool)({ host: "192.0.2.101", connectionTimeoutMillis: 2000 }).on("error", ignore);
    startWorker((job) => pool.query("INSERT INTO done VALUES ('BullMQ', $1) ON CONFLICT DO NOTHING", [job.data.number]));
  },
  sentinel(hosts, name) {
    const Redis = require("ioredis");
    const { Queue, Worker } = require("bullmq");
    const connection = { sentinels: hosts.split(",").map((host) => ({ host, port: 26379 })), name, password: process.env.REDIS_PASSWORD };
    useRedis("ioredis with Sentinel", new Redis(connection).on("error", ignore));
    useRedis("ioredis with failoverDetector", new Redis({ ...connection, failoverDetector: true }).on("error", ignore));
    const queue = new Queue("unchanged", { connection }).on("error", ignore);
    repeat("BullMQ with Sentinel", (number) => queue.add("send", { number }, { ...jobOptions(number), jobId: `job-${number}` }));
    new Worker("unchanged", async (job) => log("BullMQ with Sentinel: worker", "ok", job.data.number), { connection }).on("error", ignore);
  },
};
scenarios[scenario](...parameters);
