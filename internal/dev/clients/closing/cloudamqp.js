// Closes in the midst of traffic with @cloudamqp/amqp-client: node cloudamqp.js URL PACKAGE, where PACKAGE may be an older version's alias.
const { AMQPClient } = require(process.argv[3] || "@cloudamqp/amqp-client");
const { closings, full } = require("./closings");

// Version 3 reads a split frame from the start of its buffer's ArrayBuffer, so the buffer must not come from Node's pool.
Buffer.poolSize = 8192;

const body = Buffer.alloc(1000);

async function connect(url, fail) {
  const client = new AMQPClient(url);
  client.onerror = fail;
  const connection = await client.connect();
  const channel = await connection.channel();
  const { name } = await channel.queueDeclare("", { exclusive: true });
  return { connection, channel, queue: name };
}

// publish doesn't wait. Publishes and acks that the close overtakes are rejected, as the library promises.
function publish(channel, queue, count) {
  for (let i = 0; i < count; i++) channel.basicPublish("", queue, body).catch(() => {});
}

closings({
  async publishing(url, fail) {
    const { connection, channel, queue } = await connect(url, fail);
    publish(channel, queue, full);
    return () => connection.close();
  },

  async consuming(url, fail) {
    const { connection, channel, queue } = await connect(url, fail);
    publish(channel, queue, full);
    await new Promise((resolve) => {
      let seen = 0;
      channel.basicConsume(queue, { noAck: false }, (message) => {
        if (++seen % 2) message.ack().catch(() => {});
        if (seen === full / 10) resolve();
      });
    });
    return () => connection.close();
  },

  async "closing its channel too"(url, fail) {
    const { connection, channel, queue } = await connect(url, fail);
    publish(channel, queue, 5);
    return () => {
      channel.close().catch(() => {}); // the connection's close overtakes it
      return connection.close();
    };
  },
});
