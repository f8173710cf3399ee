// Closes in the midst of traffic with amqplib: node amqplib.js URL PACKAGE, where PACKAGE is amqplib or an older version's alias.
const amqplib = require(process.argv[3] || "amqplib");
const { closings, full } = require("./closings");

const body = Buffer.alloc(1000);

// connect gives a connection, and a channel with a queue of its own. Error events are failures of the closing.
async function connect(url, fail) {
  const connection = await amqplib.connect(url);
  connection.on("error", fail);
  const channel = await connection.createChannel();
  channel.on("error", fail);
  const { queue } = await channel.assertQueue("", { exclusive: true });
  return { connection, channel, queue };
}

closings({
  async publishing(url, fail) {
    const { connection, channel, queue } = await connect(url, fail);
    for (let i = 0; i < full; i++) channel.sendToQueue(queue, body);
    return () => connection.close();
  },

  async consuming(url, fail) {
    const { connection, channel, queue } = await connect(url, fail);
    for (let i = 0; i < full; i++) channel.sendToQueue(queue, body);
    await new Promise((resolve) => {
      let seen = 0;
      channel.consume(queue, (message) => {
        if (message && ++seen % 2) channel.ack(message);
        if (seen === full / 10) resolve();
      });
    });
    return () => connection.close();
  },

  async "closing its channel too"(url, fail) {
    const { connection, channel, queue } = await connect(url, fail);
    for (let i = 0; i < 5; i++) channel.sendToQueue(queue, body);
    return () => {
      channel.close().catch(() => {}); // the connection's close overtakes it
      return connection.close();
    };
  },
});
