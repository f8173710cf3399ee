// Finds and reads bodies that Python's libraries wrote, through a follower. Usage: node test/bodies.mjs PROGRAM [SCREENSHOT]
// It needs Debian's python3-protobuf, python3-avro, python3-msgpack, python3-cbor2 and python3-pika.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { startCluster } from './broker.mjs';
import { mqttClient } from './clients.mjs';
import { openConsole } from './page.mjs';

const [program, screenshot] = process.argv.slice(2);
if (!program) throw new Error('usage: node test/bodies.mjs PROGRAM [SCREENSHOT]');
const schemas = mkdtempSync(join(tmpdir(), 'millrace-schemas-'));
const test = await openConsole(program, (path) => startCluster(path, ['--schema', schemas]));
const { broker, api, page, step, eventually, button, field, dialog, region, open, seen, accessible } = test;

const run = promisify(execFile);
const ids = {
  protobuf: '9007199254740993',
  avro: '4712',
  msgpack: '4713',
  cbor: '4714',
  container: '4715',
  packed: '4716',
  json: '4717',
};
const get = (queue, ackmode) => api('POST', `/api/queues/%2F/${queue}/get`, { count: 20, ackmode, encoding: 'base64' });
const search = (query) => open(`search?${new URLSearchParams({ queue: 'orders', ...query })}`);
const summaries = page.locator('summary');
let sent;

await step('Python publishes orders, and they are dead-lettered', async () => {
  await api('PUT', '/api/users/on-call', { password: 'guest', tags: 'management' });
  await api('PUT', '/api/permissions/%2F/on-call', { configure: '', write: '.*', read: '.*' });
  await api('PUT', '/api/queues/%2F/dead', { durable: true });
  await api('PUT', '/api/queues/%2F/orders', {
    durable: true,
    arguments: { 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'dead' },
  });
  sent = JSON.parse(
    (await run('/usr/bin/python3', [fileURLToPath(new URL('bodies.py', import.meta.url)), schemas, broker.amqp])).stdout,
  );
  await get('orders', 'reject_requeue_false');
  await eventually(async () => (await get('dead', 'browse')).length === 9);
  await open('');
  await test.logIn('on-call');
});

for (const [name, id] of Object.entries(ids))
  await step(`${name} is found by a field, and read`, async () => {
    const selector = `body.id = ${id} AND body.customer.name = 'Müller' AND body.total = ${name === 'packed' ? 0 : 1999.9}`;
    const url = broker.url.replace('//', '//on-call:guest@');
    const { stdout } = await run(program, [
      'log',
      'cat',
      '--url',
      url,
      '--schema',
      schemas,
      '--queue',
      'orders',
      '--selector',
      selector,
    ]);
    assert.deepEqual(stdout.match(/message_id: .*/g), [`message_id: "${name}"`]);
    await search({ q: selector });
    await seen(`"id": ${id}`, region('Message'));
    await seen('2 messages could not be decoded'); // the broken one, and the one without a content type
  });

await step('words are found in a body without a content type', async () => {
  await search({ q: 'müller 4718' });
  await seen('No message matches');
  await page.getByText('More filters').click();
  await field('Decode as').fill('cbor');
  await field('Decode as').press('Enter');
  await seen('"id": 4718', region('Message'));
});

await step('the dead-letter page decodes bodies, and says why it cannot', async () => {
  await open('queues/%2F/dead/messages');
  for (const id of Object.values(ids)) await seen(new RegExp(`"id": ?${id}`));
  await summaries.nth(5).click();
  await seen('Decoded from gzip, protobuf');
  await summaries.last().click();
  await seen('does not match shop.Order');
  await seen(sent.broken);
  await accessible('decoded bodies');
  if (screenshot) await page.screenshot({ path: screenshot, fullPage: true });
});

await step('an edit and a retry keep the stored bytes', async () => {
  await open(`queues/%2F/dead/messages?selector=${encodeURIComponent('body.id = 4712 OR body.id = 4717')}`);
  await seen('2 messages could not be decoded');
  await eventually(async () => (await summaries.count()) === 2);
  await summaries.last().click();
  await button(/^Edit/).click();
  assert.equal(await field('Body (base64)', dialog).inputValue(), sent.json);
  await dialog.getByLabel('Headers').fill('{"fixed":true}');
  await seen('would be retried with edited', dialog);
  await button('Retry 1 message', dialog).click();
  await eventually(async () => (await summaries.count()) === 1);
  await button('Retry all…').click();
  await button('Retry 1 message', dialog).click();
  await eventually(async () => (await get('orders', 'browse')).length === 2);
  assert.deepEqual(
    (await get('orders', 'browse')).map(({ payload }) => payload),
    [sent.json, sent.avro],
  );
});

await step("the log's records are decoded, and published again as stored", async () => {
  await button('Log out').click();
  await test.logIn();
  const [{ record }] = await get('dead', 'browse');
  await open(`search?q=%23${record}`);
  await seen(`"id": ${ids.protobuf}`);
  await button('Publish again…').click();
  assert.equal(await field('Body (base64)', dialog).inputValue(), sent.protobuf);
  await page.keyboard.press('Escape');
});

await step('a retained MQTT message is decoded', async () => {
  const device = await mqttClient(await broker.mqttPort(), 'meter', 60);
  for (const name of ['json', 'cbor']) device.retain(`plant/${name}`, Buffer.from(sent[name], 'base64'));
  await open('mqtt/retained');
  await seen('"id": 4717');
  await button('(binary)').click();
  await field('Decode as', dialog).fill('cbor');
  await seen('"id": 4714', dialog);
  await page.keyboard.press('Escape');
  const url = broker.url.replace('//', '//guest:guest@');
  const { stdout } = await run(program, ['mqtt', 'get-retained', 'plant/cbor', '--url', url, '--decode-as', 'cbor']);
  assert.equal(JSON.parse(stdout).at, '2026-01-02T15:04:05.000Z');
  device.close();
});

await test.close();
rmSync(schemas, { recursive: true });
