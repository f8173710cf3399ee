// The console in a real browser, from the login on. Usage: node test/browser.mjs PROGRAM [FOLDER FOR SCREENSHOTS]
//
// Chromium is the one on PATH, or in CHROMIUM. Every step waits for what the user would see.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { chromium } from 'playwright-core';
import { startBroker } from './broker.mjs';

const [program, pictures] = process.argv.slice(2);
if (!program) throw new Error('usage: node test/browser.mjs PROGRAM [FOLDER FOR SCREENSHOTS]');
const axe = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');
const measured = [];
let failed = 0;

const broker = await startBroker(resolve(program));
const { url, api } = broker;
const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM ?? execFileSync('which', ['chromium'], { encoding: 'utf8' }).trim(),
  args: [
    '--disable-gpu',
    '--disable-quic',
    '--no-first-run',
    '--disable-background-networking',
    '--disable-component-update',
    '--disable-sync',
  ],
});
const context = await browser.newContext({ viewport: { width: 1440, height: 1000 }, locale: 'en-GB' });
const page = await context.newPage();
page.setDefaultTimeout(20_000);
const faults = [];
page.on('pageerror', (fault) => faults.push(fault.stack));
page.on('console', (message) => {
  if (message.type() === 'error' && !message.text().includes('status of 4')) faults.push(message.text());
});
page.on('dialog', (dialog) => faults.push(`a script from a name ran: ${dialog.message()}`));

async function step(name, does) {
  const began = performance.now();
  try {
    await does();
    assert.deepEqual(faults, []);
    console.log(`ok    ${name} (${((performance.now() - began) / 1000).toFixed(1)} s)`);
  } catch (fault) {
    failed++;
    faults.length = 0;
    const shown = join(tmpdir(), `console-failed-${failed}.png`);
    await page.screenshot({ path: shown });
    console.log(`FAIL  ${name}: ${fault.stack}\n      the page then: ${shown}`);
    await page.keyboard.press('Escape'); // a dialog would be in the way of the next step
  }
}

const button = (name, within = page) => within.getByRole('button', { name, exact: typeof name === 'string' });
const field = (label, within = page) => within.getByLabel(label, { exact: true });
const open = (address) => page.goto(`${url}/#/${address}`);
const heading = (name) => page.getByRole('heading', { level: 1, name }).waitFor();
const seen = (text, within = page) => within.getByText(text).first().waitFor();
const picture = async (name, height) =>
  pictures && (await page.screenshot({ path: join(pictures, `${name}.png`), clip: { x: 0, y: 0, width: 1440, height } }));

/** accessible has axe-core look at the page, in light and dark. */
async function accessible(what) {
  for (const colorScheme of ['light', 'dark']) {
    await page.emulateMedia({ colorScheme });
    await page.evaluate(axe); // as the browser's own, not through the page's Content-Security-Policy
    const { violations } = await page.evaluate(() => globalThis.axe.run());
    const told = violations.map(
      ({ id, nodes }) => `${id}: ${nodes.map((node) => `${node.html}\n  ${node.failureSummary}`).join('\n')}`,
    );
    assert.deepEqual(told, [], `${what}, ${colorScheme}`);
  }
  await page.emulateMedia({ colorScheme: 'light' });
}

async function run() {
  await step('logs in, and keeps no password in the page', async () => {
    await page.goto(url);
    await field('User').fill('guest');
    await field('Password').fill('wrong');
    await accessible('the login');
    await button('Log in').click();
    await seen('Login failed');
    await field('Password').fill('guest');
    await button('Log in').click();
    await heading('Overview');
    assert.equal(await page.evaluate(() => document.cookie), '');
  });

  await step('creates a queue and publishes to it', async () => {
    await open('queues');
    await seen('There is no queue yet');
    await button('New queue').click();
    const dialog = page.getByRole('dialog');
    await field('Name', dialog).fill('orders');
    await button('Create', dialog).click();
    await heading('orders');
    for (const n of [1, 2, 3]) {
      await button('Publish').click();
      await field('Body', dialog).fill(`{"order":${n}}`);
      await field('Headers', dialog).fill('{"tenant":"north"}');
      await button('Publish', dialog).click();
      await dialog.waitFor({ state: 'detached' });
      await seen(`${n} ready`);
    }
  });

  await step('gets messages without removing them', async () => {
    await button(/^Get the first/).click();
    await page.locator('summary').nth(2).click();
    await seen('"order": 3');
    await seen('3 ready');
  });

  await step('finds a message in the log and tells its journey', async () => {
    await open('log');
    await field('Expression').fill('headers["tenant"] == "north"');
    await field('Queue').fill('orders');
    await button('Search').click();
    await seen('3 records');
    await page.getByRole('table', { name: 'Records' }).getByRole('button').first().click();
    await seen('still in the queue');
  });

  await step('purges a queue and brings the messages back', async () => {
    await open('queues/%2F/orders');
    await button('Purge…').click();
    await button('Purge 3 messages').click();
    await seen('0 ready');
    await button('Undo…').click();
    await button('Bring back 3 messages').click();
    await seen('3 messages brought back');
    await seen('3 ready');
  });

  await step('deletes a queue and brings it back', async () => {
    await api('PUT', '/api/exchanges/%2F/shop', { type: 'topic' });
    await api('POST', '/api/bindings/%2F/e/shop/q/orders', { routing_key: 'order.#' });
    await seen('order.#');
    await button('Delete…').click();
    await button('Delete').click();
    await button('Undo…').click();
    await button('Bring back 3 messages').click();
    await seen('3 ready');
    await seen('order.#');
  });

  await step('finds a message that reached no queue and rescues it', async () => {
    const message = { properties: {}, routing_key: 'early', payload: 'before its queue', payload_encoding: 'string' };
    await api('POST', '/api/exchanges/%2F/amq.default/publish', message);
    await api('PUT', '/api/queues/%2F/early', {});
    await open('log?kind=unroutable');
    await button('Rescue…').click();
    await seen('1 message to early');
    await button('Deliver 1 message').click();
    await seen('1 message rescued');
    await api('DELETE', '/api/queues/%2F/early');
  });

  await step('moves, pauses and resumes', async () => {
    await open('queues/%2F/orders');
    await api('PUT', '/api/queues/%2F/others', {});
    await button('Move…').click();
    await field('Queue', page.getByRole('dialog')).fill('others');
    await field('At most', page.getByRole('dialog')).fill('1');
    await button('Move', page.getByRole('dialog')).click();
    await seen('2 ready');
    await button('Pause').click();
    await button('Resume').click();
    await button('Pause').waitFor();
  });

  await step('shows where a key leads', async () => {
    await open('exchanges/%2F/shop');
    await field('Routing key to try').fill('order.created');
    await button('Try a key').click();
    await seen('One queue gets the message');
    await field('Routing key to try').fill('refund');
    await button('Try a key').click();
    await seen('No queue would get the message');
  });

  await step('links an unroutable key to the exchange that had it', async () => {
    await api('POST', '/api/exchanges/%2F/shop/publish', {
      properties: {},
      routing_key: 'refund & more?',
      payload: '',
      payload_encoding: 'string',
    });
    await open('');
    await page.getByRole('link', { name: 'see where refund & more? goes' }).click();
    await heading('shop');
    await seen('No queue would get the message');
    assert.equal(await field('Routing key to try').inputValue(), 'refund & more?');
  });

  await step('shows the past of a queue and of an exchange', async () => {
    const past = page.getByLabel('as of');
    const message = { properties: { delivery_mode: 2 }, payload: 'then', payload_encoding: 'string' };
    await api('PUT', '/api/queues/%2F/past', {});
    await api('POST', '/api/bindings/%2F/e/shop/q/past', { routing_key: 'then.#' });
    for (const n of [1, 2]) await api('POST', '/api/exchanges/%2F/shop/publish', { ...message, routing_key: `then.${n}` });
    await page.waitForTimeout(1100); // the field has whole seconds
    const then = new Date(Date.now() - new Date().getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
    await page.waitForTimeout(1100);
    await api('DELETE', '/api/bindings/%2F/e/shop/q/past/then.%2523');
    await api('DELETE', '/api/queues/%2F/past/contents');

    await open('exchanges/%2F/shop');
    await field('Routing key to try').fill('then.3');
    await button('Try a key').click();
    await seen('No queue would get the message');
    await past.fill(then);
    await seen('One queue got the message: past');
    await page.getByRole('group', { name: 'Bindings of shop' }).getByText('then.#').waitFor();
    await accessible('an exchange as it was');
    await button('Now').click();
    await seen('No queue would get the message');

    await open('queues/%2F/past');
    await seen('0 ready');
    await past.fill(then);
    await seen('2 messages', page.getByRole('region', { name: 'Depth' }));
    await seen('then.#', page.getByRole('region', { name: 'Fed by' }));
    await seen('then.2', page.getByRole('region', { name: 'Messages' }));
    await page.getByLabel('Chart').selectOption('1d');
    await page.locator('.bars g').last().waitFor({ state: 'attached' });
    await accessible('a queue as it was');
    await api('DELETE', '/api/queues/%2F/past'); // the log has it all the same
    await page.reload();
    await seen('2 messages', page.getByRole('region', { name: 'Depth' }));
  });

  await step('replays messages elsewhere, at a pace, and stops', async () => {
    const dialog = page.getByRole('dialog');
    await api('PUT', '/api/queues/%2F/copy', {});
    await open('log?queue=past');
    await seen('2 records');
    await button('Replay…').click();
    await seen('then.1', dialog); // the dry look
    await field('Queue', dialog).fill('copy');
    await button('Replay 2 messages', dialog).click();
    await seen('2 messages replayed');
    await open('queues/%2F/copy');
    await seen('2 ready');
    await button('Replay…').click();
    await dialog.getByLabel('to an exchange').check();
    await field('Exchange', dialog).fill('shop');
    await field('Routing key', dialog).fill('order.again');
    await field('Messages a second', dialog).fill('1');
    await button('Replay 2 messages', dialog).click();
    await seen('of 2 messages replayed');
    await button('Stop').click();
    await seen(/^Stopped: /);
    await button('Stop').waitFor({ state: 'detached' });
  });

  await step('shows how many messages take a binding', async () => {
    await open('exchanges/%2F/shop');
    const drawn = page.getByRole('group', { name: 'Bindings of shop' });
    await drawn.getByText('order.#').waitFor();
    const message = { properties: {}, payload: '', payload_encoding: 'string' };
    const published = async () => {
      for (const routing_key of ['order.1', 'order.2', 'nobody'])
        await api('POST', '/api/exchanges/%2F/shop/publish', { ...message, routing_key });
      return (await drawn.getByText(/\d \/s$/).count()) === 3; // of the exchange, the queue, and what reaches none
    };
    const until = Date.now() + 20_000;
    while (!(await published())) assert.ok(Date.now() < until, 'no rates');
    await drawn.getByRole('link', { name: /^order\.# orders .* \/s$/ }).waitFor();
    await drawn.getByText('no binding').waitFor();
  });

  await step('shows names and messages as text, whatever they are', async () => {
    const names = ['<img src=x onerror=alert(1)>', '\u202eevil\u0000\u001b[31m', '🐎'.repeat(63), 'a/b?c#d%2F', "'; --"];
    for (const name of names) {
      const address = `queues/%2F/${encodeURIComponent(name)}`;
      await api('PUT', `/api/${address}`, {});
      await open(address);
      await button('Publish').click();
      await field('Body', page.getByRole('dialog')).fill('</pre><script>alert(2)</script>\u202e');
      await button('Publish', page.getByRole('dialog')).click();
      await seen('1 ready');
      await button(/^Get the first/).click();
      await page.locator('summary').click();
      await seen('</pre><script>alert(2)</script>');
    }
    await open('queues');
    await seen('<img src=x onerror=alert(1)>');
    assert.equal(await page.locator('img, main script').count(), 0);
    for (const name of names) await api('DELETE', `/api/queues/%2F/${encodeURIComponent(name)}`);
  });

  await step('can be used by keys alone', async () => {
    await open('');
    await heading('Overview');
    await page.keyboard.press('/');
    await page.keyboard.type('othe');
    await page.getByRole('option', { name: 'others' }).waitFor();
    await page.keyboard.press('Enter');
    await heading('others');
    await button('Publish').focus();
    await page.keyboard.press('Enter');
    await page.getByRole('dialog').waitFor();
    await page.keyboard.press('Escape');
    await page.getByRole('dialog').waitFor({ state: 'detached' });
    assert.equal(await page.evaluate(() => document.activeElement?.textContent), 'Publish');
  });

  await step('changes users, permissions, policies and virtual hosts', async () => {
    const dialog = page.getByRole('dialog');
    await open('nodes');
    await button('New virtual host').click();
    await field('Name', dialog).fill('shop');
    await button('Create', dialog).click();
    await button('Delete shop').waitFor();
    await open('users');
    await button('New user').click();
    await field('Name', dialog).fill('ann');
    await field('Password', dialog).fill('secret');
    await field('Tags', dialog).fill('monitoring');
    await button('Create', dialog).click();
    await button('Permit ann').click();
    await field('Virtual host', dialog).selectOption('shop');
    await button('Permit', dialog).click();
    await button('Change what ann may do in shop').waitFor();
    await open('policies');
    await button('New policy').click();
    await field('Name', dialog).fill('short');
    await field('Pattern', dialog).fill('^others$');
    await button('Create', dialog).click();
    await button('Change short').waitFor();
  });

  await step('sees rates move', async () => {
    await api('PUT', '/api/exchanges/%2F/returns', { type: 'topic' });
    const stops = [
      broker.load('--queue-name', 'billing.orders', '--rate', '1800', '--size', '300', '--persistent', '--window', '1000'),
      broker.load('--queue-name', 'shipping.eu', '--rate', '700', '--size', '300', '--persistent', '--window', '1000'),
      broker.load(
        '--queue-name',
        'billing.invoices',
        '--rate',
        '400',
        '--consumer-rate',
        '340',
        '--size',
        '300',
        '--prefetch',
        '100',
      ),
    ];
    try {
      await open('');
      const published = page.getByRole('region', { name: 'Published' });
      await published.getByText(/^[1-9][\d,]{2,} \/s$/).waitFor();
      if (pictures) await page.waitForTimeout(60_000); // lines need time
      await seen('open', page.getByRole('region', { name: 'Needs attention' }));
      await accessible('the overview');
      await picture('console', 690);
      await open('queues');
      await page.getByRole('link', { name: 'billing.invoices' }).click();
      await heading('billing.invoices');
      await open('connections');
      await page.getByRole('table', { name: 'Connections' }).getByRole('link').first().click();
      await page.getByRole('region', { name: 'Channels' }).waitFor();
      await accessible('a connection');
    } finally {
      for (const stop of stops) await stop();
    }
  });

  if (pictures) {
    await step('draws the other pictures', async () => {
      await api('PUT', '/api/exchanges/%2F/orders', { type: 'topic' });
      const queues = {
        'billing.orders': 'order.#',
        'billing.invoices': 'order.*.paid',
        'shipping.eu': 'order.*.eu',
        'shipping.uk': 'order.*.uk',
        'shipping.dead': '',
      };
      for (const [name, key] of Object.entries(queues)) {
        const dies = name === 'shipping.eu' ? { 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'shipping.dead' } : {};
        await api('PUT', `/api/queues/%2F/${name}`, { arguments: dies });
        if (key) await api('POST', `/api/bindings/%2F/e/orders/q/${name}`, { routing_key: key });
      }
      const properties = { delivery_mode: 2, content_type: 'application/json', headers: { tenant: 'north' } };
      for (let n = 0; n < 24; n++) {
        const routing_key = `order.${['created', 'paid', 'created'][n % 3]}.${['eu', 'uk'][n % 2]}`;
        const payload = JSON.stringify({ order: 81_400 + n, total: `${(n * 37) % 200}.00`, lines: 1 + (n % 4) });
        await api('POST', '/api/exchanges/%2F/orders/publish', { properties, routing_key, payload, payload_encoding: 'string' });
      }
      await api('POST', '/api/queues/%2F/shipping.eu/get', { count: 12, ackmode: 'reject_requeue_false', encoding: 'auto' });
      await api('POST', '/api/queues/%2F/billing.orders/get', { count: 24, ackmode: 'ack_requeue_false', encoding: 'auto' });
      await open('exchanges/%2F/orders?try=key&key=order.created.eu');
      await seen('2 queues get the message');
      const keys = ['created.eu', 'paid.uk', 'created.eu', 'created.uk', 'created.eu', 'paid.eu', 'shipped.eu'];
      const until = Date.now() + 12_000; // the rates are those of some seconds
      for (let n = 0; Date.now() < until; n++) {
        const routing_key = n % 50 ? `order.${keys[n % keys.length]}` : 'refund';
        await api('POST', '/api/exchanges/%2F/orders/publish', {
          properties,
          routing_key,
          payload: '{}',
          payload_encoding: 'string',
        });
      }
      await picture('console-exchange', 660);
      await open('log?where=headers%5B%22tenant%22%5D+%3D%3D+%22north%22+%26%26+size+%3E+20&exchange=orders');
      await page.getByRole('table', { name: 'Records' }).getByRole('button').nth(1).click();
      await seen('still in the queue');
      await picture('console-log', 1000);
    });
  }

  await step('has labels and contrast on every page', async () => {
    for (const [address, title] of [
      ['queues', 'Queues'],
      ['queues/%2F/orders', 'orders'],
      ['exchanges', 'Exchanges'],
      ['exchanges/%2F/shop?try=key&key=order.x', 'shop'],
      ['connections', 'Connections'],
      ['log', 'Log'],
      ['users', 'Users'],
      ['policies', 'Policies'],
      ['nodes', 'millrace'],
    ]) {
      await open(address);
      await heading(title);
      await page.waitForTimeout(400); // the lists come a moment after the title
      await accessible(title);
    }
    await open('queues');
    await button('New queue').click();
    await accessible('a dialog');
    await page.keyboard.press('Escape');
  });

  await step('fits on a phone', async () => {
    await page.setViewportSize({ width: 390, height: 800 });
    for (const address of [
      '',
      'queues',
      'queues/%2F/orders',
      'exchanges/%2F/shop',
      'connections',
      'log',
      'users',
      'policies',
      'nodes',
    ]) {
      await open(address);
      await page.waitForTimeout(300);
      const width = await page.evaluate(() => document.documentElement.scrollWidth);
      assert.ok(width <= 390, `#/${address} is ${width} pixels wide`);
      const names = page.locator('.long th:first-child');
      if (await names.count()) assert.ok((await names.boundingBox()).width > 100, `#/${address} has no room for names`);
    }
    await page.setViewportSize({ width: 1440, height: 1000 });
  });

  await step('scrolls through 10,000 queues', async () => {
    const queues = Array.from({ length: 10_000 }, (_, i) => ({
      name: `many.${`${i}`.padStart(5, '0')}`,
      vhost: '/',
      durable: true,
      auto_delete: false,
      arguments: {},
    }));
    await api('POST', '/api/definitions', { queues });
    const fresh = await context.newPage();
    await fresh.addInitScript(() => {
      const look = () => {
        if (document.querySelector('.long a')) performance.mark('rows');
        else requestAnimationFrame(look);
      };
      look();
    });
    await fresh.goto(`${url}/#/queues?name=many`);
    await fresh.getByRole('link', { name: 'many.00000' }).waitFor();
    const times = await fresh.evaluate(() => ({
      paint: performance.getEntriesByName('first-contentful-paint')[0]?.startTime ?? 0,
      rows: performance.getEntriesByName('rows')[0]?.startTime ?? 0,
    }));
    measured.push(
      ['first paint', `${times.paint.toFixed(0)} ms`],
      ['10,000 queues: rows to click on', `${times.rows.toFixed(0)} ms`],
    );
    const frames = await fresh.evaluate(async () => {
      const times = [];
      let last = performance.now();
      for (let i = 0; i < 120; i++) {
        scrollBy(0, 400);
        await new Promise(requestAnimationFrame);
        const now = performance.now();
        times.push(now - last);
        last = now;
      }
      return times.sort((a, b) => a - b);
    });
    measured.push([
      '… a frame while scrolling, median and worst of 120',
      `${frames[60].toFixed(0)} ms, ${frames[119].toFixed(0)} ms`,
    ]);
    await fresh.evaluate(() => scrollTo(0, document.documentElement.scrollHeight));
    await fresh.getByRole('link', { name: 'many.09999' }).waitFor();
    await fresh.close();
  });

  await step('costs little when nothing happens', async () => {
    await open('queues');
    await page.waitForTimeout(3000);
    const before = broker.processorTime();
    await page.waitForTimeout(15_000);
    measured.push([
      'broker, 10,000 queues, a page open on them, idle',
      `${(((broker.processorTime() - before) / 15) * 100).toFixed(2)} % of a CPU`,
    ]);
  });

  await step('says that the broker is away, and goes on when it is back', async () => {
    await open('queues/%2F/orders');
    await heading('orders');
    await broker.restart(() => seen('the broker does not answer'));
    await field('User').fill('guest'); // sessions end with the broker
    await field('Password').fill('guest');
    await button('Log in').click();
    await heading('orders');
    await seen(/^[1-9] ready, 0 unacked$/);
    faults.length = 0; // the browser tells of each request that failed
  });

  await step('shows sessions, subscriptions and retained messages of MQTT', async () => {
    const { port } = (await api('GET', '/api/overview')).listeners.find(({ protocol }) => protocol === 'mqtt');
    const packet = (type, body) => Buffer.from(String.fromCharCode(type, body.length) + body, 'latin1');
    const device = connect(port, '127.0.0.1').resume();
    device.write(packet(0x10, '\0\x04MQTT\x04\0\0\0\0\x07meter-7'));
    device.write(packet(0x82, '\0\x01\0\x07plant/#\x01'));
    for (const topic of ['old/1', 'old/2']) device.write(packet(0x31, `\0\x05${topic}on`));
    device.end(packet(0x31, '\0\x08<b>stateon'));
    for (const [list, text] of Object.entries({ sessions: 'meter-7', subscriptions: 'plant/#', retained: '<b>state' })) {
      await open(`mqtt/${list}`);
      await seen(text);
      await accessible(list);
    }
  });

  await step('deletes retained messages and sessions of MQTT', async () => {
    const dialog = page.getByRole('dialog');
    const confirm = async (notice) => {
      await button('Delete', dialog).click();
      await seen(notice);
      await dialog.waitFor({ state: 'detached' });
    };
    await open('mqtt/retained');
    await button('Delete many…').click();
    await dialog.getByLabel('Virtual host').selectOption('/');
    await dialog.getByLabel('Text', { exact: true }).fill('old/+');
    await confirm('Deleted 2 retained messages.');
    await button('Delete <b>state').click();
    await confirm('Deleted 1 retained message.');
    await open('mqtt/sessions');
    await button('Delete meter-7').click();
    await confirm('Deleted 1 session.');
    assert.deepEqual([await api('GET', '/api/mqtt-retained'), await api('GET', '/api/mqtt-sessions')], [[], []]);
  });

  await step('shows the nodes of a cluster, and that it has lost its leader', async () => {
    const single = await api('GET', '/api/cluster');
    const member = (name, more) => ({ ...single.members[0], name, id: name, role: 'follower', ...more });
    const members = [member('a'), member('b', { role: 'leader' }), member('c', { caught_up: false, lag: 12_345 })];
    let status = { ...single, cluster: '0123', node: 'a', role: 'follower', leader: 'b', may_fail: 1, members };
    await page.route('**/api/cluster', (route) => route.fulfill({ json: status }));
    await open('nodes');
    await seen('1 node may still fail');
    await page.getByRole('row', { name: /^c follower catching up 12,345/ }).waitFor();
    await accessible('the nodes of a cluster');
    const alone = [member('a'), member('b', { up: false }), member('c', { up: false })];
    status = { ...status, leader: '', may_fail: -1, waiting: 'b and c do not answer', members: alone };
    await seen('no leader');
    await seen(status.waiting);
    await page.getByRole('row', { name: /^b follower down/ }).waitFor();
    await open('queues');
    await page.unroute('**/api/cluster');
  });

  await step('logs out', async () => {
    await button('Log out').click();
    await button('Log in').waitFor();
    assert.equal((await context.request.get(`${url}/api/whoami`)).status(), 401);
  });
}

try {
  await run();
} finally {
  await browser.close();
  const ended = await broker.stop();
  measured.push(['end of the broker', `${ended.toFixed(0)} ms`]);
}
for (const [what, value] of measured) console.log(`${what}: ${value}`);
process.exitCode = failed ? 1 : 0;
