// The steps of the browser test that erase messages. They have their own broker.
import assert from 'node:assert/strict';
import { resolve } from 'node:path';
import { startBroker } from '../broker.mjs';

export default async function ({ page, step, accessible, button, dialog, region, seen, logIn }, program) {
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
  const confirm = () => button('Erase', dialog).click();
  const changeAnswer = (changes) =>
    page.route(
      '**/api/plans/apply/erase',
      async (route) => {
        const { result } = JSON.parse((await (await route.fetch()).text()).trimEnd().split('\n').at(-1));
        await route.fulfill({ json: { result: { ...result, answer: { ...result.answer, ...changes } } } });
      },
      { times: 1 },
    );
  try {
    // A user sees no history from before their permissions.
    await api('PUT', '/api/users/clerk', { password: 'guest', tags: 'management' });
    await api('PUT', '/api/permissions/%2F/clerk', { configure: '.*', write: '.*', read: '.*' });
    await step('erases one result after its plan', async () => {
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
      await seen('1 message would be erased', dialog);
      await seen('Routed to orders in virtual host /: 1', dialog);
      await accessible('the plan of an erasure');
      assert.equal((await queued()).length, 4);
      await confirm();
      await seen('Erased 1 message. No node has their bytes.', dialog);
      await seen('Out of reach', dialog);
      await button('Close', dialog).click();
      await seen('2 messages found');
      assert.deepEqual(await queued(), ['leaked one', 'harmless', 'leaked two']);
    });

    await step('erases nothing if the selection has changed since the plan', async () => {
      await button('Erase…', region('Results')).click();
      await seen('2 messages would be erased', dialog);
      await publish('leaked four');
      await confirm();
      await seen('the plan no longer holds', dialog);
      assert.equal((await queued()).length, 4);
      await button('Cancel', dialog).click();
    });

    await step('says "erased" only when no node has the bytes', async () => {
      const later = { group: 0, record: 2e9, holders: [{ node: 'mq-2', what: 'it is down' }] };
      let held = [{ group: 0, record: 1e9, holders: [{ node: 'mq-3', what: 'it is down' }] }, later];
      await page.route('**/api/erasures?group=0', (route) => route.fulfill({ json: held }));
      await button('Erase…', region('Results')).click();
      await seen('3 messages would be erased', dialog);
      await changeAnswer({ erasures: [{ group: 0, record: 1e9 }] });
      await confirm();
      await seen('Still held by node mq-3: it is down.', dialog);
      assert.equal(await page.getByText(/erased/i).count(), 0);
      held = [later];
      await seen('Erased 3 messages.', dialog);
      await page.unroute('**/api/erasures?group=0');
      await button('Close', dialog).click();
      await seen('No message matches.');
      assert.deepEqual(await queued(), ['harmless']);
    });

    await step('does not say "erased" after an incomplete search', async () => {
      await publish('doubtful');
      await find('doubtful');
      await button('Erase…', region('Results')).click();
      await seen('1 message would be erased', dialog);
      await changeAnswer({ doubts: ['1 body could not be read'], out_of_reach: ['the backups in --cold-from'] });
      await confirm();
      await seen('but others may remain', dialog);
      await seen('The search is not complete: 1 body could not be read.', dialog);
      await seen('Also out of reach: the backups in --cold-from.', dialog);
      await button('Close', dialog).click();
    });

    await step('shows the matches, and takes longer words only if asked', async () => {
      for (const payload of ['to ann@example.org.', 'to joann@example.org']) await publish(payload);
      await find('ann@example.org');
      await seen('2 messages found');
      await button('Erase…', region('Results')).click();
      await seen('1 message would be erased', dialog);
      await seen('body: to ann@example.org.', dialog);
      await seen('waits in orders', dialog);
      await seen('Near matches that stay: 1', dialog);
      await accessible('the matches of an erasure');
      await page.getByLabel('Also match inside longer words').check();
      await seen('2 messages would be erased', dialog);
      await confirm();
      await seen('Erased 2 messages.', dialog);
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
