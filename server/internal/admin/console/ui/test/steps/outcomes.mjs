// The steps of the browser test for the outcomes of messages. They have their own broker.
import assert from 'node:assert/strict';
import { resolve } from 'node:path';
import { startBroker } from '../broker.mjs';
import { amqpClient } from '../clients.mjs';

export default async function ({ page, step, accessible, eventually, button, field, region, seen, dialog }, program) {
  const broker = await startBroker(resolve(program));
  const { url, api } = broker;
  const clients = [];
  const logIn = async (user) => {
    await page.goto('about:blank');
    await page.context().clearCookies();
    await page.goto(url);
    await field('Username').fill(user);
    await field('Password').fill(user);
    await button('Log in').click();
    await button('Log out').waitFor();
  };
  /** work has one version of a worker handle an order of each tenant. */
  const work = async (name, tenants, options) => {
    clients.at(-1)?.close();
    await eventually(async () => (await api('GET', '/api/consumers')).length === 0);
    for (const [i, tenant] of tenants.entries()) {
      const message = {
        properties: { message_id: `${name}-${i}` },
        payload: JSON.stringify({ tenant }),
        payload_encoding: 'string',
      };
      await api('POST', '/api/exchanges/%2F/amq.default/publish', { ...message, routing_key: 'billing' });
    }
    clients.push(await amqpClient(broker.amqp, name));
    await clients.at(-1).consume('billing', { tag: `tag-${name}`, ...options });
    await eventually(async () => (await api('GET', '/api/queues/%2F/billing')).messages === 0);
  };
  const groups = async () =>
    (await region('Groups').getByRole('row').allInnerTexts()).slice(1).map((text) => text.split(/\s+/).slice(0, 2).join(' '));
  const showsGroups = (...want) => eventually(async () => `${await groups()}` === `${want}`);
  try {
    await api('PUT', '/api/users/clerk', { password: 'clerk', tags: 'management' });
    await api('PUT', '/api/permissions/%2F/clerk', { configure: '', write: '', read: '^billing$' });
    for (const queue of ['billing', 'payroll']) await api('PUT', `/api/queues/%2F/${queue}`, { durable: true });
    await step('leads from a consumer to the messages that it has acked, and replays only those', async () => {
      await broker.publish('', 'payroll', 4);
      await work('v1', ['north', 'north']);
      await work('v2', ['south'], { rejects: true });
      await work('v3', ['north', 'south', 'north']);
      await logIn('guest');
      await page.goto(`${url}/#/queues/%2F/billing`);
      await page.getByRole('link', { name: 'Messages acked by tag-v3' }).click();
      await seen('3 messages found');
      assert.doesNotMatch(await region('Results').innerText(), /v1-|v2-/);
      await button('Replay…').click();
      await field('Queue', dialog).fill('billing');
      await button('Replay 3 messages', dialog).waitFor();
      await page.keyboard.press('Escape');
    });

    await step('groups the messages of a search, with a chart', async () => {
      await field('Group by').fill('body.tenant');
      await button('Search').click();
      await showsGroups('north 2', 'south 1');
      const bars = await region('Groups')
        .locator('rect')
        .evaluateAll((all) => all.map((bar) => bar.getAttribute('width')));
      assert.deepEqual(bars, ['100', '50']);
      await accessible('the groups of a search');
      await field('Acked by').fill('');
      await field('Rejected by').fill('v2');
      await button('Search').click();
      await seen('1 message found');
      await showsGroups('south 1');
    });

    await step('names the nearest field for an unknown one', async () => {
      await field('Group by').fill('outcome.reslt');
      await button('Search').click();
      await seen(/outcome\.result/, region('Groups'));
    });

    await step('groups only the outcomes that a user may see', async () => {
      await logIn('clerk');
      await page.goto(`${url}/#/search?by=outcome.result`);
      await showsGroups('acked 5', 'rejected 1');
      await page.goto(`${url}/#/search?by=outcome.consumer_tag`);
      await showsGroups('(none) 6');
    });
  } finally {
    clients.at(-1)?.close();
    await page.goto('about:blank');
    await broker.stop();
  }
}
