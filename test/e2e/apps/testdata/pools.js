// node-postgres for test/e2e/apps; see pools.go. Each argument is a pool's options in JSON.
const { Pool } = require("pg");

// Without these listeners, a broken connection would end the process.
const ignore = () => {};
const pools = process.argv.slice(2).map((options) =>
  new Pool({ ...JSON.parse(options), max: 2 }).on("error", ignore).on("connect", (c) => c.on("error", ignore)));

async function commit(pool, sql) {
  let client;
  try {
    client = await pool.connect();
    for (const statement of ["BEGIN", sql, "COMMIT"]) await client.query(statement);
    client.release();
    return "ok";
  } catch (error) {
    client?.release(error);
    return String(error).replaceAll("\n", " ");
  }
}

require("readline").createInterface({ input: process.stdin }).on("line", async (line) => {
  const [request, pool, ...words] = line.split(" ");
  console.log(request, await commit(pools[pool], words.join(" ")));
});
