// The steps of the browser test for the timeline of related messages. They have their own broker.
import assert from 'node:assert/strict';
import { resolve } from 'node:path';
import { startBroker } from '../broker.mjs';

const trace = '4bf92f3577b34da6a3ce929d0e0e4736';

export default async function ({ page, step, accessible, button, field }, program) {
  const broker = await startBroker(resolve(program));
  const { url, api } = broker;
  const seen = (text) => page.getByRole('main').getByText(text).first().waitFor();
  const timeline = page.getByRole('region', { name: 'Timeline' });
  const publish = (queue, message_id, correlation_id, span) =>
    api('POST', '/api/exchanges/%2F/amq.default/publish', {
      routing_key: queue,
      properties: {
        delivery_mode: 2,
        message_id,
        correlation_id,
        headers: span ? { traceparent: `00-${trace}-${span.repeat(16)}-01` } : {},
      },
      payload: '{}',
      payload_encoding: 'string',
    });
  const logIn = async (user) => {
    await page.goto('about:blank');
    await page.context().clearCookies();
    await page.goto(url);
    await field('Username').fill(user);
    await field('Password').fill(user);
    await button('Log in').click();
  };
  const find = async (text) => {
    const box = page.getByRole('combobox', { name: /^Find a message/ });
    await box.fill(text);
    await box.press('Enter');
  };
  try {
    // A user sees no history from before their permissions.
    await api('PUT', '/api/users/clerk', { password: 'clerk', tags: 'management' });
    await api('PUT', '/api/permissions/%2F/clerk', { configure: '', write: '', read: '^billing$' });
    await step('shows the messages of a typed correlation id on one timeline', async () => {
      for (const queue of ['orders', 'billing', 'payroll']) await api('PUT', `/api/queues/%2F/${queue}`, { durable: true });
      await publish('orders', 'order-1', 'req&7', 'a');
      await api('POST', '/api/queues/%2F/orders/get', { count: 1, ackmode: 'reject_requeue_false', encoding: 'auto' });
      await publish('billing', 'invoice-1', 'req&7', 'b');
      await publish('payroll', 'bonus-1', 'other', 'c');
      await publish('orders', 'order-2', 'req&70');
      await logIn('guest');
      await find('req&7');
      await button('correlation id').click();
      await seen('2 related messages');
      const text = await timeline.innerText();
      assert.match(text, /order-1.*invoice-1/s);
      assert.match(text, /orders: rejected/);
      assert.doesNotMatch(text, /order-2|bonus-1/);
      await accessible('a timeline');
    });

    await step('leads from a timeline to a message, and on to its trace', async () => {
      await timeline
        .getByRole('link', { name: /invoice-1/ })
        .first()
        .click();
      await page.getByRole('link', { name: 'Timeline of this trace id' }).click();
      await seen('3 related messages');
      assert.match(await timeline.innerText(), /order-1.*invoice-1.*bonus-1/s);
    });

    await step('says that no message has an id', async () => {
      await find(`00-${'1'.repeat(32)}-${'2'.repeat(16)}-01`);
      await seen('No message has this id');
    });

    await step('keeps unreadable queues off a timeline', async () => {
      await logIn('clerk');
      await find(`00-${trace}-${'f'.repeat(16)}-01`);
      await seen('1 related message');
      assert.doesNotMatch(await timeline.innerText(), /order|payroll|bonus/);
      await timeline
        .getByRole('link', { name: /invoice-1/ })
        .first()
        .click();
      await page.getByRole('link', { name: 'Timeline of this correlation id' }).click();
      await seen('1 related message');
    });
  } finally {
    await page.goto('about:blank');
    await broker.stop();
  }
}
