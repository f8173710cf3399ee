// Takes the screenshots of the manual. Usage: node test/screenshots.mjs PROGRAM FOLDER
//
// The charts show real history, so a shop's traffic runs for ten minutes first. A bad deployment lets one queue grow.
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { amqpClient } from './clients.mjs';
import { openConsole } from './page.mjs';

const [program, folder] = process.argv.slice(2);
if (!folder) throw new Error('usage: node test/screenshots.mjs PROGRAM FOLDER');

const { broker, api, page, open, seen, region, logIn, close } = await openConsole(program);
page.setDefaultTimeout(180_000); // the log is read at low priority, which is slow on a busy machine
const began = Date.now();
const seconds = () => (Date.now() - began) / 1000;
const until = (second) => pause(Math.max(0, second - seconds()) * 1000);
const clients = [];

async function connect(name) {
  const client = await amqpClient(broker.amqp, name);
  clients.push(client);
  return client;
}

async function consume(name, queue, perSecond) {
  const client = await connect(name);
  await client.consume(queue, { tag: `${queue}-1`, perSecond });
  return client;
}

async function declareShop() {
  await api('PUT', '/api/exchanges/%2F/orders', { type: 'topic' });
  const quorum = { 'x-queue-type': 'quorum' };
  const deadLetters = { 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'shipping.dead' };
  for (const [name, key, queueArguments] of [
    ['billing.invoices', 'order.paid.*', quorum],
    ['mail.receipts', 'order.created.*', { 'x-message-ttl': 3_600_000 }],
    ['orders.audit', 'order.#', quorum],
    ['shipping.eu', 'order.*.eu', deadLetters],
    ['shipping.uk', 'order.*.uk', deadLetters],
    ['shipping.dead'],
    ['shipping.labels.retry'],
    ['warehouse.reservations'],
  ]) {
    await api('PUT', `/api/queues/%2F/${name}`, { arguments: queueArguments ?? {} });
    if (key) await api('POST', `/api/bindings/%2F/e/orders/q/${name}`, { routing_key: key });
  }
}

/** publishOrders publishes about 120 orders per second, in waves, until its timer is cleared. */
function publishOrders(client) {
  const keys = ['created.eu', 'paid.eu', 'created.uk', 'paid.eu', 'created.eu', 'paid.uk'];
  let sent = 0;
  return setInterval(() => {
    const now = seconds();
    for (const due = now * 120 + 700 * Math.sin(now / 37) + 90 * Math.sin(now / 7); sent < due; sent++) {
      const order = 4000 + sent;
      const body = JSON.stringify({ order, total: 19.5 + ((order * 37) % 200), items: 1 + (order % 4) });
      client.publish('orders', `order.${keys[sent % keys.length]}`, body, `order-${order}`);
    }
  }, 100);
}

async function playIncident() {
  for (const queue of ['mail.receipts', 'orders.audit', 'shipping.eu', 'shipping.uk'])
    await consume(queue.replace('.', '-'), queue);
  const good = await consume('billing v41', 'billing.invoices');
  await until(110);
  good.close();
  await until(190);
  await api('DELETE', '/api/queues/%2F/billing.invoices/contents');
  await until(230);
  await consume('billing v42 (pod a)', 'billing.invoices', 20);
  await until(380);
  await api('PUT', '/api/policies/%2F/billing-limit', { pattern: '^billing\\.', definition: { 'max-length': 500_000 } });
  await until(480);
  await consume('billing v42 (pod b)', 'billing.invoices', 20);
  await until(610);
}

async function takeScreenshots() {
  const shoot = async (name, height) => {
    await page.getByText('Reading the log…').first().waitFor({ state: 'detached' });
    await pause(12_000); // rates are averages over several seconds
    await page.screenshot({ path: join(folder, `${name}.png`), clip: { x: 0, y: 0, width: 1440, height } });
  };
  await open('');
  await logIn();
  await region('History').getByRole('slider').waitFor();
  await shoot('console', 764);

  await open('queues/%2F/billing.invoices');
  await seen('billing v42 (pod b)');
  const chart = await region('History').getByRole('slider').boundingBox();
  await page.mouse.move(chart.x + chart.width * (1 - (seconds() + 12 - 480) / 600), chart.y + 100);
  await shoot('console-queue', 664);
  await page.mouse.move(0, 0);

  await open('queues');
  await shoot('console-queues', 580);

  await open('exchanges/%2F/orders?try=key&key=order.paid.eu');
  await seen('Routes to 3 queues');
  await shoot('console-exchange', 808);

  await open('log?exchange=orders&key=order.paid.eu&selector=body.total > 200 AND body.items >= 3');
  await page.getByRole('table', { name: 'Records' }).getByRole('button').nth(1).click();
  await page.locator('.bars').waitFor();
  await shoot('console-log', 1000);

  await open('search?text=4711');
  await page.getByRole('table', { name: 'Results' }).getByRole('button').first().click();
  await shoot('console-search', 900);
}

let publishing;
try {
  await declareShop();
  publishing = publishOrders(await connect('checkout'));
  await playIncident();
  await takeScreenshots();
} finally {
  clearInterval(publishing);
  for (const client of clients) client.close();
  await close();
}
