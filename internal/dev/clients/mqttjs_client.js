// A page in Chromium talks with MQTT.js over WebSocket, to itself and to a program of AMQP.
//
//   node mqttjs_client.js WEBSOCKET-URL AMQP-URL
const assert = require('node:assert/strict');
const { execFileSync } = require('node:child_process');
const { once } = require('node:events');
const { createServer } = require('node:http');
const { dirname, join } = require('node:path');
const amqp = require('amqplib');
const { chromium } = require('playwright-core');

// talk runs in the page.
async function talk([url, protocolVersion]) {
  const client = await mqtt.connectAsync(url, { protocolVersion, protocolId: protocolVersion === 3 ? 'MQIsdp' : 'MQTT', reconnectPeriod: 0 });
  await client.subscribeAsync('page/in', { qos: 2 });
  await new Promise((done) => setTimeout(done, 2500)); // pages are silent most of the time
  const heard = [];
  for (const [topic, qos, text] of [['in', 0, 'a'], ['in', 1, 'b'.repeat(200_000)], ['in', 2, 'c'], ['out', 1, 'ping']]) {
    const next = new Promise((done) => client.once('message', (_, payload, packet) => done(`${payload.length}/${packet.qos}`)));
    await client.publishAsync(`page/${topic}`, text, { qos });
    heard.push(await next);
  }
  await client.endAsync();
  return heard;
}

async function main([url, amqpURL]) {
  const connection = await amqp.connect(amqpURL);
  const service = await connection.createChannel();
  const { queue } = await service.assertQueue('', { exclusive: true });
  await service.bindQueue(queue, 'amq.topic', 'page.out');
  await service.consume(queue, (m) => service.publish('amq.topic', 'page.in', Buffer.from(`${m.content} pong`), { persistent: true }), { noAck: true });

  const site = createServer((_, answer) => answer.end('<!doctype html><title>MQTT</title>')).listen(0, '127.0.0.1');
  await once(site, 'listening');
  const browser = await chromium.launch({ executablePath: execFileSync('which', ['chromium'], { encoding: 'utf8' }).trim() });
  try {
    const page = await browser.newPage();
    await page.goto(`http://127.0.0.1:${site.address().port}/`);
    await page.addScriptTag({ path: join(dirname(require.resolve('mqtt/package.json')), 'dist/mqtt.min.js') });
    for (const version of [3, 4, 5]) assert.deepEqual(await page.evaluate(talk, [url, version]), ['1/0', '200000/1', '1/2', '9/1']);
  } finally {
    await browser.close();
    site.close();
    await connection.close();
  }
  console.log('3.1, 3.1.1 and 5.0 with QoS 0, 1 and 2; to AMQP and back');
}

main(process.argv.slice(2));
