// The steps of the browser test that erase messages. They have their own broker.
import assert from 'node:assert/strict';
import { resolve } from 'node:path';
import { startBroker } from '../broker.mjs';

export default async function ({ page, step, accessible, button, field, dialog, region, seen, logIn }, program) {
  const broker = await startBroker(resolve(program));
  const { url, api } = broker;
  const publish = (payload) =>
    api('POST', '/api/exchanges/%2F/amq.direct/publish', {
      routing_key: 'order',
      properties: { delivery_mode: 2 },
      payload,
      payload_encoding: 'string',
    });
  const queued = async () => {
    const got = await api('POST', '/api/queues/%2F/orders/get', { count: 10, ackmode: 'ack_requeue_true', encoding: 'auto' });
    return got.map(({ payload }) => payload);
  };
  const find = (text) => page.goto(`${url}/#/search?text=${text}`);
  const confirm = async () => {
    assert.ok(await button('Erase', dialog).isDisabled());
    await dialog.getByRole('checkbox').check();
    await button('Erase', dialog).click();
  };
  const changeAnswer = (changes) =>
    page.route(
      '**/api/erase',
      async (route) => route.fulfill({ json: { ...(await (await route.fetch()).json()), ...changes } }),
      { times: 1 },
    );
  try {
    // A user sees no history from before their permissions.
    await api('PUT', '/api/users/clerk', { password: 'guest', tags: 'management' });
    await api('PUT', '/api/permissions/%2F/clerk', { configure: '.*', write: '.*', read: '.*' });
    await step('erases one result after a dry run and a confirmation', async () => {
      await api('PUT', '/api/queues/%2F/orders', { durable: true });
      await api('POST', '/api/bindings/%2F/e/amq.direct/q/orders', { routing_key: 'order' });
      for (const payload of ['leaked one', 'harmless', 'leaked two', 'leaked three']) await publish(payload);
      await page.goto('about:blank');
      await page.context().clearCookies();
      await page.goto(url);
      await logIn();
      await find('leaked');
      await seen('3 messages found');
      await page.getByRole('table', { name: 'Results' }).getByRole('button').first().click();
      await button('Erase…', region('Message')).click();
      await seen('This erases 1 message', dialog);
      await seen('Routed to orders in virtual host /: 1', dialog);
      await accessible('the dry run of an erasure');
      assert.equal((await queued()).length, 4);
      await confirm();
      await seen('Erased 1 message. No node has their bytes.', dialog);
      await seen('Out of reach', dialog);
      await button('Close', dialog).click();
      await seen('2 messages found');
      assert.deepEqual(await queued(), ['leaked one', 'harmless', 'leaked two']);
    });

    await step('asks for the number of a large selection, and erases nothing if it has changed', async () => {
      await changeAnswer({ messages: 10_001 });
      await button('Erase…', region('Results')).click();
      await field('Number of messages', dialog).fill('10000');
      assert.ok(await button('Erase', dialog).isDisabled());
      await field('Number of messages', dialog).fill('10001');
      await button('Erase', dialog).click();
      await seen('the selection has 2 messages, not 10001', dialog);
      await button('Cancel', dialog).click();
    });

    await step('says "erased" only when no node has the bytes', async () => {
      const held = [{ group: 0, record: 1e9, holders: [{ node: 'mq-3', what: 'it is down' }] }];
      await page.route('**/api/erasures?group=0', (route) => route.fulfill({ json: held }));
      await button('Erase…', region('Results')).click();
      await seen('This erases 2 messages', dialog);
      await confirm();
      await seen('Still held by node mq-3: it is down.', dialog);
      assert.equal(await dialog.getByText('Erased').count(), 0);
      await page.unroute('**/api/erasures?group=0');
      await seen('Erased 2 messages.', dialog);
      await button('Close', dialog).click();
      await seen('No message matches.');
      assert.deepEqual(await queued(), ['harmless']);
    });

    await step('does not say "erased" after an incomplete search', async () => {
      await publish('doubtful');
      await find('doubtful');
      await button('Erase…', region('Results')).click();
      await seen('This erases 1 message', dialog);
      await changeAnswer({ doubts: ['1 body could not be read'] });
      await confirm();
      await seen('but others may remain', dialog);
      await seen('The search is not complete: 1 body could not be read.', dialog);
      await button('Close', dialog).click();
    });

    await step('offers the erasure only to administrators', async () => {
      await button('Log out').click();
      await logIn('clerk');
      await find('harmless');
      await region('Message').waitFor();
      assert.equal(await button('Erase…').count(), 0);
    });
  } finally {
    await page.goto('about:blank');
    await broker.stop();
  }
}
