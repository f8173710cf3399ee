// Publishes and consumes with amqplib, and connects to the next node after any error: node amqplib_failover.js HOST:PORT...
// doc.go describes the output.
const amqplib = require("amqplib");
const { setTimeout: sleep } = require("timers/promises");

const QUEUE = "failover.amqplib";
const BATCH = 5;
let confirmed = 0;

// use publishes and consumes until the connection fails.
async function use(connection) {
  const channel = await connection.createConfirmChannel();
  channel.on("error", (error) => console.error(error.message));
  await channel.assertQueue(QUEUE, { durable: true });
  await channel.prefetch(20);
  await channel.consume(QUEUE, (message) => {
    console.log(`received ${message.content}`);
    channel.ack(message);
  });
  for (;;) {
    for (let n = confirmed + 1; n <= confirmed + BATCH; n++) channel.sendToQueue(QUEUE, Buffer.from(`${n}`), { persistent: true });
    await channel.waitForConfirms();
    confirmed += BATCH;
    console.log(`confirmed ${confirmed}`);
    await sleep(20);
  }
}

async function main(nodes) {
  for (let attempt = 0; ; attempt++) {
    let connection;
    try {
      connection = await amqplib.connect(`amqp://guest:guest@${nodes[attempt % nodes.length]}/`, { noDelay: true });
      connection.on("error", (error) => console.error(error.message));
      await use(connection);
    } catch (error) {
      console.error(error.message);
      connection?.close().catch(() => {}); // it is usually closed already
      await sleep(100);
    }
  }
}

main(process.argv.slice(2));
