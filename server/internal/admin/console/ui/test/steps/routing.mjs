// Exchanges, the past, and replay.
import assert from 'node:assert/strict';

export default async function ({ step, broker, page, api, dialog, button, field, region, open, heading, seen, accessible }) {
  await step('shows where a key leads', async () => {
    await open('exchanges/%2F/shop');
    await field('Routing key to test').fill('order.created');
    await button('Test routing').click();
    await seen('Routes to 1 queue');
    await field('Routing key to test').fill('refund');
    await button('Test routing').click();
    await seen('Unroutable: no binding matches');
  });

  await step('links an unroutable key to the exchange that had it', async () => {
    await api('POST', '/api/exchanges/%2F/shop/publish', {
      properties: {},
      routing_key: 'refund & more?',
      payload: '',
      payload_encoding: 'string',
    });
    await open('');
    await page.getByRole('link', { name: 'Test key refund & more?' }).click();
    await heading('shop');
    await seen('Unroutable: no binding matches');
    assert.equal(await field('Routing key to test').inputValue(), 'refund & more?');
  });

  await step('shows the past of a queue and of an exchange', async () => {
    const past = page.getByLabel('As of', { exact: true });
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
    await field('Routing key to test').fill('then.3');
    await button('Test routing').click();
    await seen('Unroutable: no binding matches');
    await past.fill(then);
    await seen('Routed to 1 queue: past');
    await page.getByRole('group', { name: 'Bindings of shop' }).getByText('then.#').waitFor();
    await accessible('an exchange as it was');
    await button('Back to now').click();
    await seen('Unroutable: no binding matches');

    await open('queues/%2F/past');
    await seen('0 ready');
    await past.fill(then);
    await seen('2 messages', region('Depth'));
    await seen('then.#', region('Bindings'));
    await seen('then.2', region('Messages'));
    await accessible('a queue as it was');
    await api('DELETE', '/api/queues/%2F/past'); // the log still has it
    await page.reload();
    await seen('2 messages', region('Depth'));
    await page.getByLabel('Depth range').selectOption('1d');
    await page.locator('.bars g').last().waitFor({ state: 'attached' });
  });

  await step('replays messages elsewhere, at a pace, and stops', async () => {
    await api('PUT', '/api/queues/%2F/copy', {});
    await open('log?queue=past');
    await seen('2 records');
    await button('Replay…').click();
    await field('Queue', dialog).fill('copy');
    await seen('then.1', dialog); // an example in the plan
    await button('Replay 2 messages', dialog).click();
    await seen('2 messages replayed');
    await open('queues/%2F/copy');
    await seen('2 ready');
    await broker.publish('', 'copy', 98); // the replay must still run when Stop is clicked
    await button('Replay…').click();
    await dialog.getByLabel('An exchange').check();
    await field('Exchange', dialog).fill('shop');
    await field('Routing key', dialog).fill('order.again');
    await field('Messages per second', dialog).fill('1');
    await button('Replay 100 messages', dialog).click();
    await seen('of 100 messages replayed');
    await button('Stop').click();
    await seen(/^Stopped\./);
    await button('Dismiss').click();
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
      return (await drawn.getByText(/\d\/s$/).count()) === 3; // of the exchange, the queue, and unroutable messages
    };
    const until = Date.now() + 20_000;
    while (!(await published())) assert.ok(Date.now() < until, 'no rates');
    await drawn.getByRole('link', { name: /^order\.# orders .*\/s$/ }).waitFor();
    await drawn.getByText('no binding').waitFor();
  });
}
