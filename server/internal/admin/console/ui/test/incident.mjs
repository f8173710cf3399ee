// Plays an incident on a cluster, as a user who is no administrator. Usage: node test/incident.mjs PROGRAM [FOLDER FOR THE SCREENSHOT]
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { startCluster } from './broker.mjs';
import { amqpClient } from './clients.mjs';
import { openConsole } from './page.mjs';

const [program, pictures] = process.argv.slice(2);
if (!program) throw new Error('usage: node test/incident.mjs PROGRAM [FOLDER]');
const test = await openConsole(program, startCluster);
const { broker, api, page, step, eventually, button, press, field, dialog, region, row, open, seen, accessible } = test;

const letters = { billing: 60_000, mail: 30_000, shipping: 10_000 };
const order = (queue, n) => `{"order":${n},"for":"${queue}"}`;
const orders = (queue) => Array.from({ length: letters[queue] }, (_, n) => order(queue, n));
const hasLength = (queue, n) => eventually(async () => (await api('GET', `/api/queues/%2F/${queue}`)).messages === n);
const summaries = page.locator('summary');

async function fill() {
  await api('PUT', '/api/users/on-call', { password: 'guest', tags: 'monitoring' });
  await api('PUT', '/api/users/shop', { password: 'guest', tags: '' });
  for (const user of ['on-call', 'shop'])
    await api('PUT', `/api/permissions/%2F/${user}`, { configure: '', write: '.*', read: '.*' });
  await api('PUT', '/api/queues/%2F/orders.dead', { durable: true });
  const dead = { 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'orders.dead' };
  const causes = { billing: {}, mail: { 'x-message-ttl': 0 }, shipping: { 'x-max-length': 0 } };
  for (const [queue, rule] of Object.entries(causes))
    await api('PUT', `/api/queues/%2F/${queue}`, { durable: true, arguments: { ...dead, ...rule } });
  const checkout = await amqpClient(broker.amqp, 'checkout v7', { user: 'shop' });
  const broken = await amqpClient(broker.amqp, 'billing v42');
  await broken.consume('billing', { prefetch: 1000, rejects: true });
  let total = 0;
  for (const queue of Object.keys(letters)) {
    for (const body of orders(queue)) checkout.publish('', queue, body);
    total += letters[queue];
    await hasLength('orders.dead', total);
  }
  checkout.close();
  broken.close();
}

async function downloadAll(queue) {
  await open(`queues/%2F/${queue}/messages`);
  await test.heading(`Messages in ${queue}`);
  await press('Download all…');
  const saved = page.waitForEvent('download');
  await press(/^Download [\d,]+ message/, dialog);
  const lines = readFileSync(await (await saved).path(), 'utf8')
    .trimEnd()
    .split('\n');
  return lines.map((line) => JSON.parse(line).payload);
}

try {
  await fill();
  await open('queues/%2F/orders.dead');
  await test.logIn('on-call');

  await step('dead letters are grouped by cause, and come in pages', async () => {
    await page.getByRole('link', { name: 'All messages' }).press('Enter');
    for (const group of [/rejected billing 60,000/, /expired mail 30,000/, /maxlen shipping 10,000/]) await row(group).waitFor();
    await seen(order('billing', 19));
    await press('Next');
    await seen(order('billing', 39));
    await press('Previous');
    await seen(order('billing', 0));
  });

  await step('a dead letter names its publisher', async () => {
    await summaries.nth(1).press('Enter');
    await seen(/published by user shop, connection checkout v7, from 127\.0\.0\.1:\d+/);
    await accessible('the messages of a queue');
    await summaries.nth(1).blur();
    if (pictures) await page.screenshot({ path: join(pictures, 'console-dead-letters.png') });
    for (const width of [390, 1920, 1280]) {
      await page.setViewportSize({ width, height: 1000 });
      await eventually(() => page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
    }
  });

  await step('one cause is retried', async () => {
    await press('Retry rejected, billing');
    await seen(/^60,?000 messages would be routed to queue "billing"/, dialog);
    await accessible('the retry');
    await press('Retry 60,000 messages', dialog);
    await seen(/: 60,?000 messages retried/, region('Your changes'));
  });

  await step('one message is edited and retried', async () => {
    await field('Selector').fill("body.order = 7 AND body.for = 'mail'");
    await press('Show');
    await eventually(async () => (await summaries.count()) === 1);
    await summaries.press('Enter');
    await press('Edit and retry…');
    await field('Body').fill('<img src=x onerror=alert(1)>');
    await field('To another queue instead').fill('billing');
    await seen('would be retried with edited body.', dialog);
    await press('Retry 1 message', dialog);
    await seen(/"billing": 1 message retried/, region('Your changes'));
    await field('Selector').fill('');
    await press('Show');
  });

  await step('an action on a message that was consumed meanwhile says so', async () => {
    await page.getByRole('checkbox').first().press('Space');
    await press('Discard 1 selected…');
    await button('Discard 1 message', dialog).waitFor();
    await api('POST', '/api/queues/%2F/orders.dead/get', { count: 1, ackmode: 'ack_requeue_false', encoding: 'auto' });
    await press('Discard 1 message', dialog);
    await seen(/0 messages discarded.*1 message skipped: already consumed/s);
  });

  await step('the rest is discarded, and that is undone after a reload', async () => {
    await press('Discard all…');
    await press('Discard 39,998 messages', dialog);
    await seen('The queue is empty.');
    await page.reload();
    await press(/^Undo: queue.discard, orders.dead, 39,?998 messages/);
    await press('Restore 39,998 messages', dialog);
    await row(/expired mail 29,998/).waitFor();
  });

  await step('every message is accounted for', async () => {
    const same = (got, want) =>
      assert.ok(got.join('\n') === want.join('\n'), `${got.length} messages differ from the ${want.length} expected`);
    same(await downloadAll('orders.dead'), [...orders('mail').filter((_, n) => n !== 0 && n !== 7), ...orders('shipping')]);
    same(await downloadAll('billing'), [...orders('billing'), '<img src=x onerror=alert(1)>']);
    for (const queue of ['mail', 'shipping']) await hasLength(queue, 0);
  });

  await step('an edited message names its editor', async () => {
    await open('queues/%2F/billing/messages?text=onerror');
    await eventually(async () => (await summaries.count()) === 1);
    await summaries.press('Enter');
    await seen(/Edited copy of record \d+ by on-call: body/);
  });

  await step('huge, binary and deeply nested messages do not freeze the page', async () => {
    await api('PUT', '/api/queues/%2F/odd', { durable: true });
    const client = await amqpClient(broker.amqp, 'odd');
    for (const body of [Buffer.alloc(100e6, 0xff), '['.repeat(30_000) + ']'.repeat(30_000)]) client.publish('', 'odd', body);
    await hasLength('odd', 2);
    client.close();
    await open('queues/%2F/odd/messages');
    await seen('(binary)');
    for (const summary of await summaries.all()) await summary.press('Enter');
    await seen('Truncated. The full body is');
    await button('Edit and retry…').first().press('Enter');
    await seen('too large to edit here', dialog);
    await press('Cancel', dialog);
  });

  await step('an administrator undoes an unbinding and a deletion, and rescues the message between', async () => {
    await api('PUT', '/api/exchanges/%2F/shop', { type: 'direct', durable: true });
    await api('POST', '/api/bindings/%2F/e/shop/q/odd', { routing_key: 'k' });
    await press('Log out');
    await test.logIn();
    await open('exchanges/%2F/shop');
    await press(/^Unbind odd/);
    await press('Unbind', dialog);
    await button(/^Unbind odd/).waitFor({ state: 'detached' });
    await broker.publish('shop', 'k', 1);
    await press('Undo…');
    await seen(/^The binding .* would be restored/, dialog);
    await press('Undo', dialog);
    await press('Rescue…');
    await press('Deliver 1 message', dialog);
    await hasLength('odd', 3);
    await api('DELETE', '/api/exchanges/%2F/shop');
    await seen('Exchange not found.');
    await press('Undo last deletion…');
    await seen('Exchange "shop" would be redeclared.', dialog);
    await press('Undo', dialog);
    await button(/^Unbind odd/).waitFor();
  });
} finally {
  await test.close();
}
