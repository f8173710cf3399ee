// Twenty idle connections of amqplib while the broker stops: node idle.js URL
const amqplib = require("amqplib");

const patience = 60000;

async function main(url) {
  const ends = [];
  for (let i = 0; i < 20; i++) {
    const connection = await amqplib.connect(url);
    const errors = [];
    connection.on("error", (error) => errors.push(error));
    ends.push(new Promise((resolve) => connection.on("close", () => resolve(errors))));
  }
  console.log("idle");
  const hangs = setTimeout(() => {
    console.error(`a connection had no close event for ${patience} ms`);
    process.exit(1);
  }, patience);
  // amqplib takes a close by an operator (320) for no error; any other is told first.
  const bad = (await Promise.all(ends)).flat();
  clearTimeout(hangs);
  if (bad.length > 0) throw new Error(`${bad.length} errors, the first: ${bad[0]}`);
  console.log("20 idle connections were told that the broker stops");
}

main(process.argv[2]).catch((error) => {
  console.error(error.message);
  process.exit(1);
});
