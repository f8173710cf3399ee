// Minimal AMQP 0-9-1, AMQP 1.0 and MQTT 3.1.1 clients, for what the HTTP API cannot create: named connections, consumers and sessions.
import { once } from 'node:events';
import { connect } from 'node:net';

const join = (...parts) => Buffer.concat(parts.map((part) => Buffer.from(part)));
const u16 = (n) => [n >> 8, n & 255];
const u32 = (n) => [...u16(n >>> 16), ...u16(n & 65_535)];
const shortString = (text) => join([Buffer.byteLength(text)], text);
const longString = (text) => join(u32(Buffer.byteLength(text)), text);

const frame = (type, channel, payload) => join([type], u16(channel), longString(payload), [0xce]);
const [connection, channel, queueClass, basic] = [10, 20, 50, 60];
const method = (classID, id, ...fields) => frame(1, classID === connection ? 0 : 1, join(u16(classID), u16(id), ...fields));

/** amqpClient opens a connection of that name with one channel. */
export async function amqpClient(address, name, { user = 'guest', password = 'guest', vhost = '/' } = {}) {
  const [host, port] = address.split(':');
  const socket = connect(Number(port), host);
  socket.on('error', () => {}); // fails a pending call; otherwise the broker has stopped
  const unacked = [];
  let acker;
  let ackAll = false;
  let rejectAll = false;
  const ack = (tag) => socket.write(method(basic, rejectAll ? 90 : 80, tag, [0]));

  let received = Buffer.alloc(0);
  socket.on('data', (data) => {
    received = join(received, data);
    while (received.length >= 8 && received.length >= 8 + received.readUInt32BE(3)) {
      const [type] = received;
      const payload = received.subarray(7, 7 + received.readUInt32BE(3));
      received = received.subarray(8 + payload.length);
      if (type !== 1) continue;
      const id = `${payload.readUInt16BE(0)}.${payload.readUInt16BE(2)}`;
      if (id === '60.60') {
        const tag = payload.subarray(5 + payload[4], 13 + payload[4]);
        if (ackAll) ack(tag);
        else unacked.push(tag);
      } else if (id === '10.50' || id === '20.40') socket.destroy(new Error(`closed by the broker: ${payload.subarray(7)}`));
      else socket.emit('reply');
    }
  });
  const call = (bytes) => {
    socket.write(bytes);
    return once(socket, 'reply');
  };

  await call(join('AMQP', [0, 0, 9, 1]));
  const properties = longString(join(shortString('connection_name'), 'S', longString(name)));
  await call(
    method(connection, 11, properties, shortString('PLAIN'), longString(`\0${user}\0${password}`), shortString('en_US')),
  );
  socket.write(method(connection, 31, u16(1), u32(131_072), u16(0)));
  await call(method(connection, 40, shortString(vhost), [0, 0]));
  await call(method(channel, 10, [0]));
  return {
    /** publish sends a persistent JSON message, without waiting. */
    publish(exchange, key, body, messageID = '') {
      const flags = 0x9000 | (messageID ? 0x80 : 0);
      const header = join(
        u16(basic),
        u16(0),
        u32(0),
        u32(Buffer.byteLength(body)),
        u16(flags),
        shortString('application/json'),
        [2],
        messageID && shortString(messageID),
      );
      const publish = method(basic, 40, u16(0), shortString(exchange), shortString(key), [0]);
      const [bytes, most] = [Buffer.from(body), 131_064];
      const parts = Array.from({ length: Math.ceil(bytes.length / most) }, (_, i) =>
        frame(3, 1, bytes.subarray(i * most, (i + 1) * most)),
      );
      socket.write(join(publish, frame(2, 1, header), ...parts));
    },
    /** declareTemporaryQueue declares an exclusive queue that the broker names. */
    declareTemporaryQueue: () => call(method(queueClass, 10, u16(0), shortString(''), [4], u32(0))),
    /** consume acks or rejects each message at once, or perSecond messages per second. */
    async consume(queue, { tag = '', prefetch = 100, perSecond, rejects = false, autoAck = false } = {}) {
      rejectAll = rejects;
      ackAll = perSecond === undefined && !autoAck;
      if (perSecond) acker = setInterval(() => unacked.splice(0, perSecond / 10).forEach(ack), 100);
      await call(method(basic, 10, u32(0), u16(prefetch), [0]));
      await call(method(basic, 20, u16(0), shortString(queue), shortString(tag), [autoAck ? 2 : 0], u32(0)));
    },
    close() {
      clearInterval(acker);
      socket.end(method(connection, 50, u16(200), shortString(''), u32(0)));
    },
  };
}

/** amqp1Client attaches a sender and a receiver with a selector to a queue, which that creates. It does not read the answers. */
export function amqp1Client(address, containerID, queue) {
  const [none, yes, no, zero, one] = [[0x40], [0x41], [0x42], [0x43], [0x52, 1]];
  const string = (text) => join([0xa1], shortString(text));
  const symbol = (text) => join([0xa3], shortString(text));
  const compound = (code, ...items) => join([code], longString(join(u32(items.length), ...items)));
  const composite = (code, ...fields) => join([0, 0x53, code], compound(0xd0, ...fields));
  const frame1 = (type, body) => join(u32(8 + body.length), [2, type, 0, 0], body);
  const filter = compound(
    0xd1,
    symbol('jms-selector'),
    join([0], symbol('apache.org:selector-filter:string'), string("region = 'eu'")),
  );
  const source = composite(0x28, string(queue), none, none, none, none, none, none, filter);

  const [host, port] = address.split(':');
  const socket = connect(Number(port), host).resume();
  socket.on('error', () => {}); // the broker has stopped
  socket.write(join('AMQP', [3, 1, 0, 0], frame1(1, composite(0x41, symbol('ANONYMOUS'))), 'AMQP', [0, 1, 0, 0]));
  for (const performative of [
    composite(0x10, string(containerID)),
    composite(0x11, none, zero, one, one),
    composite(0x12, string('<b>sender'), zero, no, none, none, none, composite(0x29, string(queue))),
    composite(0x12, string('receiver'), one, yes, none, none, source),
  ]) {
    socket.write(frame1(0, performative));
  }
  return { close: () => socket.end(frame1(0, composite(0x18))) };
}

/** mqttClient connects with a persistent session. */
export async function mqttClient(port, clientID, keepAlive) {
  const socket = connect(port, '127.0.0.1');
  socket.on('error', () => {}); // fails the wait below; otherwise the broker has stopped
  const text = (value) => join(u16(Buffer.byteLength(value)), value);
  const send = (type, ...fields) => {
    const body = join(...fields);
    const length = body.length < 128 ? [body.length] : [128 | (body.length & 127), body.length >> 7];
    socket.write(join([type], length, body));
  };
  send(0x10, text('MQTT'), [4, 0], u16(keepAlive), text(clientID));
  await once(socket, 'data');
  return {
    subscribe: (filter) => send(0x82, u16(1), text(filter), [1]),
    publish: (topic, payload) => send(0x30, text(topic), payload),
    retain: (topic, payload) => send(0x31, text(topic), payload),
    close: () => socket.end(Buffer.from([0xe0, 0])),
  };
}
