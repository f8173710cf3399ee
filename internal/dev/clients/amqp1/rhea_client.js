// The client rhea of AMQP 1.0, alone and with amqplib and MQTT.js.
//
//   node rhea_client.js URL MQTT-ADDRESS
const assert = require('node:assert/strict');
const { on, once } = require('node:events');
const amqp = require('amqplib');
const mqtt = require('mqtt');
const rhea = require('rhea');

const [url, mqttAddress] = process.argv.slice(2);
const timeout = 60_000; // for one scenario
const jobs = 20; // from each publisher
const closings = 10;

// A peer is a client of another protocol. Its topics are keys of amq.topic.
async function amqpPeer() {
  const connection = await amqp.connect(url, { noDelay: true });
  const channel = await connection.createConfirmChannel();
  const listen = async (queue) => {
    await channel.consume(queue, (message) => channel.emit(queue, message), { noAck: true });
    return events(channel, queue);
  };
  return {
    protocol: '0-9-1',
    channel,
    publish(topic, body, color = 'none') {
      channel.publish('amq.topic', topic, Buffer.from(body), { persistent: true, headers: { color } });
      return channel.waitForConfirms();
    },
    async subscribe(topic) {
      const { queue } = await channel.assertQueue('', { exclusive: true });
      await channel.bindQueue(queue, 'amq.topic', topic);
      const next = await listen(queue);
      return async () => `${(await next()).content}`;
    },
    async call(topic, body) {
      const replyTo = 'amq.rabbitmq.reply-to';
      const next = await listen(replyTo);
      channel.publish('amq.topic', topic, Buffer.from(body), { replyTo, correlationId: '17' });
      const reply = await next();
      return [`${reply.content}`, reply.properties.correlationId];
    },
    close: () => connection.close(),
  };
}

async function mqttPeer() {
  const client = await mqtt.connectAsync(`mqtt://${mqttAddress}`, { protocolVersion: 5, reconnectPeriod: 0 });
  const messages = on(client, 'message');
  const next = async () => (await messages.next()).value[2];
  return {
    protocol: 'MQTT',
    publish: (topic, body, color = 'none') => client.publishAsync(topic, body, { qos: 1, properties: { userProperties: { color } } }),
    async subscribe(topic) {
      await client.subscribeAsync(topic, { qos: 1 });
      return async () => `${(await next()).payload}`;
    },
    async call(topic, body) {
      await client.subscribeAsync(`${topic}/reply`, { qos: 1 });
      await client.publishAsync(topic, body, { qos: 1, properties: { responseTopic: `${topic}/reply`, correlationData: Buffer.from('17') } });
      const reply = await next();
      return [`${reply.payload}`, `${reply.properties.correlationData}`];
    },
    close: () => client.endAsync(),
  };
}

// events returns a function that waits for the next event of that name. None is missed in between.
function events(emitter, name) {
  const all = on(emitter, name);
  return async () => (await all.next()).value[0];
}

// Errors that no scenario listens for are thrown by rhea, and end the program.
async function connect() {
  const { hostname: host, port, username, password } = new URL(url);
  const connection = rhea.create_container().connect({ host, port, username, password, reconnect: false, tcp_no_delay: true });
  await once(connection, 'connection_open');
  return connection;
}

async function close(connection) {
  connection.close();
  await once(connection, 'connection_close');
}

const data = (body, fields) => ({ body: rhea.message.data_section(Buffer.from(body)), durable: true, ...fields });
const text = (message) => `${message.body.content ?? message.body}`;

// openSender returns a function that sends messages and waits until all are accepted.
async function openSender(connection, address) {
  const sender = connection.open_sender(address);
  await once(sender, 'sendable');
  const accepted = events(sender, 'accepted');
  return async (...messages) => {
    for (const message of messages) sender.send(message);
    for (const _ of messages) await accepted();
  };
}

// openReceiver returns a function that waits for the next message's text.
async function openReceiver(connection, source) {
  const receiver = connection.open_receiver({ source });
  const next = events(receiver, 'message');
  await once(receiver, 'receiver_open');
  return async () => text((await next()).message);
}

// reach binds a queue to the topic of the same name, so that both peers can publish to it.
const reach = (peers, queue) => peers[0]?.channel.bindQueue(queue, 'amq.topic', queue);

async function addJobs(connection, queue, peers) {
  const numbered = (publisher) => Array.from({ length: jobs }, (_, i) => `${publisher} ${i}`);
  const bodies = numbered('1.0');
  const send = await openSender(connection, queue);
  await send(...bodies.map((body) => data(body)));
  await reach(peers, queue);
  for (const peer of peers) {
    await Promise.all(numbered(peer.protocol).map((body) => peer.publish(queue, body)));
    bodies.push(...numbered(peer.protocol));
  }
  return bodies;
}

const scenarios = {
  // Two workers share the jobs. Each job fails at its first attempt.
  async 'work queue'(connection, queue, peers) {
    const bodies = await addJobs(connection, queue, peers);
    if (peers.length) assert.equal(`${(await peers[0].channel.get(queue, { noAck: true })).content}`, bodies.shift());
    const done = [];
    const workers = [await connect(), await connect()];
    await new Promise((finish) => {
      for (const worker of workers) {
        worker.open_receiver({ source: queue, autoaccept: false, credit_window: 1 }).on('message', ({ message, delivery }) => {
          if (!message.delivery_count) return delivery.modified({ delivery_failed: true });
          delivery.accept();
          if (done.push(text(message)) === bodies.length) finish();
        });
      }
    });
    assert.deepEqual(done.sort(), bodies.sort());
    await Promise.all(workers.map(close));
  },

  async 'pub/sub'(connection, topic, peers) {
    const node = { address: topic, capabilities: ['topic'] };
    const subscribers = [await openReceiver(connection, node), await openReceiver(connection, `/exchange/amq.topic/${topic}`)];
    for (const peer of peers) subscribers.push(await peer.subscribe(topic));
    const send = await openSender(connection, { target: node });
    await send(data('1.0'));
    for (const peer of peers) await peer.publish(topic, peer.protocol);
    for (const receive of subscribers) {
      for (const body of ['1.0', ...peers.map((peer) => peer.protocol)]) assert.equal(await receive(), body);
    }
  },

  async RPC(connection, service, peers) {
    const server = await connect();
    const requests = server.open_receiver(service).on('message', ({ message }) => {
      server.send(data(`${text(message)}!`, { to: message.reply_to, correlation_id: rheaID(message.correlation_id) }));
    });
    await once(requests, 'receiver_open');

    const replies = connection.open_receiver({ source: { dynamic: true } });
    const nextReply = events(replies, 'message');
    await once(replies, 'receiver_open');
    const send = await openSender(connection, service);
    await send({ body: '1.0', reply_to: replies.source.address, correlation_id: 17 });
    const { message } = await nextReply();
    assert.deepEqual([text(message), message.correlation_id], ['1.0!', 17]);

    await reach(peers, service);
    for (const peer of peers) assert.deepEqual(await peer.call(service, peer.protocol), [`${peer.protocol}!`, '17']);
    await close(server);
  },

  async selectors(connection, queue, peers) {
    const send = await openSender(connection, queue);
    await reach(peers, queue);
    for (const color of ['blue', 'red']) {
      await send(data(`${color} 1.0`, { application_properties: { color } }));
      for (const peer of peers) await peer.publish(queue, `${color} ${peer.protocol}`, color);
    }
    for (const color of ['red', 'blue']) {
      const receive = await openReceiver(connection, { address: queue, filter: rhea.filter.selector(`color = '${color}'`) });
      for (const from of ['1.0', ...peers.map((peer) => peer.protocol)]) assert.equal(await receive(), `${color} ${from}`);
    }
    const refused = connection.open_receiver({ source: { address: queue, filter: rhea.filter.selector('color =') } });
    await once(refused, 'receiver_error');
    assert.equal(refused.error.condition, 'amqp:invalid-field');
  },

  // Connections close with prefetched jobs and unconfirmed publishes. No job may be lost.
  async 'closes during traffic'(connection, queue, peers) {
    const left = new Set(await addJobs(connection, queue, peers));
    for (let round = 0; round < closings; round++) {
      const closing = await connect();
      const sender = closing.open_sender(queue);
      await once(sender, 'sendable');
      for (let i = 0; i < 50; i++) sender.send(data('noise'));
      const receiver = closing.open_receiver({ source: queue, autoaccept: false });
      const { message, delivery } = await events(receiver, 'message')();
      delivery.accept();
      left.delete(text(message));
      if (round % 2) receiver.close();
      await close(closing);
    }
    const receive = await openReceiver(connection, queue);
    while (left.size) left.delete(await receive());
  },
};

// rhea sends a Buffer as a UUID unless it is marked as binary.
const rheaID = (id) => (Buffer.isBuffer(id) ? rhea.types.wrap_binary(id) : id);

async function play(scenario, name, mixed) {
  const connection = await connect();
  const peers = mixed ? [await amqpPeer(), await mqttPeer()] : [];
  await scenario(connection, name, peers);
  await Promise.all([close(connection), ...peers.map((peer) => peer.close())]);
}

async function main() {
  for (const [i, [title, scenario]] of Object.entries(scenarios).entries()) {
    for (const how of ['alone', 'mixed']) {
      const late = new Promise((_, fail) => setTimeout(fail, timeout, new Error('timed out')));
      await Promise.race([play(scenario, `rhea-${process.pid}-${i}-${how}`, how === 'mixed'), late]).catch((error) => {
        console.error(`${title}, ${how}:`, error);
        process.exitCode = 1;
      });
    }
  }
  if (!process.exitCode) console.log(`${Object.keys(scenarios).join(', ')}; alone, and with AMQP 0-9-1 and MQTT`);
  process.exit();
}

main();
