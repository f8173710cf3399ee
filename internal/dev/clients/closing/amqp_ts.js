// Closes in the midst of traffic with amqp-ts, which connects again when it believes a connection lost: node amqp_ts.js URL
const { Connection, Message } = require("amqp-ts");
const { closings, full } = require("./closings");

async function connect(url, fail) {
  const connection = new Connection(url);
  for (const event of ["lost_connection", "re_established_connection", "error_connection"]) {
    connection.on(event, () => fail(event));
  }
  const queue = connection.declareQueue("clients.amqp-ts", { exclusive: true });
  await connection.completeConfiguration();
  return { connection, queue };
}

function publish(queue, count) {
  for (let i = 0; i < count; i++) queue.send(new Message("a line of text"));
}

closings({
  async publishing(url, fail) {
    const { connection, queue } = await connect(url, fail);
    publish(queue, full);
    return () => connection.close();
  },

  async consuming(url, fail) {
    const { connection, queue } = await connect(url, fail);
    publish(queue, full);
    await new Promise((resolve) => {
      let seen = 0;
      queue.activateConsumer((message) => {
        if (++seen % 2) message.ack();
        if (seen === full / 10) resolve();
      });
    });
    return () => connection.close();
  },
});
