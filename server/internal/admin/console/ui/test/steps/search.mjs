// The steps of the browser test that search among a million messages. They have their own broker, so that other steps keep a short log.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { resolve } from 'node:path';
import { startBroker } from '../broker.mjs';

const filler = 1_000_000;

const short = (text) => Buffer.concat([Buffer.from([text.length]), Buffer.from(text)]);
const number = (n, size) => Buffer.from(n.toString(16).padStart(2 * size, '0'), 'hex');
const long = (data) => Buffer.concat([number(data.length, 4), Buffer.from(data)]);
function frame(type, channel, ...parts) {
  const payload = Buffer.concat(parts);
  return Buffer.concat([number(type, 1), number(channel, 2), long(payload), number(0xce, 1)]);
}
const method = (channel, classId, id, ...parts) => frame(1, channel, number(classId, 2), number(id, 2), ...parts);

/** fill publishes messages with ids, headers and a JSON body over AMQP, which is much faster than the API. */
async function fill(port, queue) {
  const body = Buffer.from('{"order":147110,"customer":"Example Ltd","items":[{"sku":"A-1","quantity":2}]}');
  const headers = long(
    Buffer.concat([short('tenant'), Buffer.from('S'), long('north'), short('try'), Buffer.from('I'), number(1, 4)]),
  );
  const flags = number(0x2000 | 0x0400 | 0x0080, 2); // headers, correlation id, message id
  const message = Buffer.concat([
    method(1, 60, 40, number(0, 2), short(''), short(queue), number(0, 1)),
    frame(2, 1, number(60, 2), number(0, 2), number(body.length, 8), flags, headers, short('req-147110'), short('order-147110')),
    frame(3, 1, body),
  ]);
  const socket = connect(port, '127.0.0.1');
  const call = (data) => {
    socket.write(data);
    return once(socket, 'data');
  };
  await call(Buffer.from('AMQP\0\0\x09\x01'));
  await call(method(0, 10, 11, long(''), short('PLAIN'), long('\0guest\0guest'), short('en_US')));
  socket.write(method(0, 10, 31, number(1, 2), number(131072, 4), number(0, 2)));
  await call(method(0, 10, 40, short('/'), short(''), number(0, 1)));
  await call(method(1, 20, 10, short('')));
  const thousand = Buffer.concat(Array(1000).fill(message));
  for (let sent = 0; sent < filler; sent += 1000) if (!socket.write(thousand)) await once(socket, 'drain');
  await call(method(0, 10, 50, number(200, 2), short(''), number(0, 4))); // the answer follows the last publish
  socket.destroy();
}

export default async function ({ page, step, accessible, button, field }, program) {
  const broker = await startBroker(resolve(program));
  const { url, api } = broker;
  const seen = (text) => page.getByRole('main').getByText(text).first().waitFor({ timeout: 120_000 });
  const publish = (queue, properties, payload = '{}') =>
    api('POST', '/api/exchanges/%2F/amq.default/publish', {
      routing_key: queue,
      properties: { delivery_mode: 2, ...properties },
      payload,
      payload_encoding: 'string',
    });
  const logIn = async (user) => {
    await field('Username').fill(user);
    await field('Password').fill(user);
    await button('Log in').click();
  };
  const find = async (text) => {
    const box = page.getByRole('combobox', { name: /^Find a message/ });
    await box.fill(text);
    await box.press('Enter');
  };
  const matches = () => page.locator('td.matches').allInnerTexts();
  try {
    // A user sees no history from before their permissions.
    await api('PUT', '/api/users/clerk', { password: 'clerk', tags: 'management' });
    await api('PUT', '/api/permissions/%2F/clerk', { configure: '', write: '', read: '^billing$' });
    await step('finds a message among a million by id, correlation id, header and body', async () => {
      for (const queue of ['orders', 'billing']) await api('PUT', `/api/queues/%2F/${queue}`, { durable: true });
      await publish('orders', { message_id: 'order-4711' });
      await publish('orders', { correlation_id: 'req-4711' });
      await publish('billing', { headers: { invoice: { order: 4711, number: 'R-2026-77' } } });
      await publish('billing', {}, '{"order":4711,"status":"Payment declined <img src=x onerror=alert(1)>"}');
      const { port } = (await api('GET', '/api/overview')).listeners.find(({ protocol }) => protocol === 'amqp');
      await fill(port, 'orders');
      await publish('orders', {}); // its confirm means that all messages are on disk
      await page.goto(url);
      await logIn('guest');
      for (const [text, match] of [
        ['order-4711', 'Message id: order-4711'],
        ['req-4711', 'Correlation id: req-4711'],
        ['r-2026-77', 'Header invoice.number: R-2026-77'],
        ['payment declined', /^Body: .*Payment declined <img/],
      ]) {
        await find(text);
        await seen(match);
        await seen('1 message found, 1,000,005 searched');
      }
      await seen('still in the queue');
    });

    await step('lists all matches newest first, and shows the journey of one', async () => {
      await find('4711');
      await seen('4 messages found, 1,000,005 searched');
      const fields = (await matches()).map((text) => text.split(':')[0]);
      assert.deepEqual(fields, ['Body', 'Header invoice.order', 'Correlation id', 'Message id']);
      await page.getByRole('table', { name: 'Results' }).getByRole('button').nth(1).click();
      await seen('still in the queue');
      await accessible('the search');
      await page.getByRole('link', { name: 'Open in the log' }).click();
      await seen('R-2026-77');
    });

    await step('stops a search, continues it, and shows older results', async () => {
      await page.route('**/api/search?*', () => {}, { times: 1 }); // never answered
      await find('north');
      await button('Stop').click();
      await seen('Stopped at 0%');
      await button('Continue').click();
      await seen('Showing the newest 50');
      await button('Show older').click();
      await seen('Showing the newest 100');
    });

    await step('searches only the queues that a user may read', async () => {
      await page.goto(`${url}/#/`);
      await button('Log out').click();
      await logIn('clerk');
      await find('4711');
      await seen(/^2 messages found$/);
      await page.getByRole('table', { name: 'Results' }).getByRole('button').first().click();
      await find(`#${page.url().match(/record=(\d+)/)[1]}`);
      await seen(/^1 message found$/);
    });
  } finally {
    await page.goto('about:blank');
    await broker.stop();
  }
}
