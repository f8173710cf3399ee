// Queues, streams and their messages. Later steps use the queues orders and others, and the exchange shop.
import assert from 'node:assert/strict';

const selector = "tenant = 'north' AND body.order > 1"; // the example in docs/console.md

export default async function ({ step, page, broker, api, dialog, button, field, region, row, open, heading, seen }) {
  await step('creates a queue and publishes to it', async () => {
    await open('queues');
    await seen('No queues yet');
    await button('New queue').click();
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

  await step('browses messages without consuming them', async () => {
    await button(/^Browse the first/).click();
    await page.locator('.messages summary').nth(2).click();
    await seen('"order": 3');
    await seen('3 ready');
  });

  await step('finds a message in the log and shows its journey', async () => {
    await open(`log?${new URLSearchParams({ where: 'headers["tenant"] == "north"' })}`);
    await seen('3 records');
    await field('Expression').fill('');
    await field('Search for').fill(selector);
    await field('Queue').fill('orders');
    await button('Search').click();
    await seen('2 messages found');
    await button('Replay…').click();
    await field('Queue', dialog).fill('orders');
    await button('Replay 2 messages', dialog).waitFor();
    await button('Cancel', dialog).click();
    await page.getByRole('table', { name: 'Results' }).getByRole('button').first().click();
    await seen('still in the queue');
  });

  await step('searches by a selector alone', async () => {
    await open('search');
    await heading('Search');
    await field('Search for').fill(selector);
    await button('Search').click();
    await seen('2 messages found');
    await seen('{"order":3}', region('Results'));
  });

  await step('marks a paused queue until it is resumed', async () => {
    const chip = page.getByText('paused', { exact: true });
    await open('queues/%2F/orders');
    await button('Pause').click();
    await chip.waitFor();
    await button('Resume').click();
    await chip.waitFor({ state: 'detached' });
  });

  await step('purges a queue and brings the messages back', async () => {
    await open('queues/%2F/orders');
    await button('Purge…').click();
    await button('Purge 3 messages').click();
    await seen('0 ready');
    await button('Undo…').click();
    await button('Restore 3 messages').click();
    await seen('3 messages restored');
    await seen('3 ready');
  });

  await step('deletes a queue and brings it back', async () => {
    await api('PUT', '/api/exchanges/%2F/shop', { type: 'topic' });
    await api('POST', '/api/bindings/%2F/e/shop/q/orders', { routing_key: 'order.#' });
    await seen('order.#');
    await button('Delete…').click();
    await button('Delete').click();
    await heading('Queues');
    await button('Undo…').click();
    await button('Restore 3 messages').click();
    await seen('3 messages restored');
    await open('queues/%2F/orders');
    await seen('3 ready');
    await seen('order.#');
  });

  await step('seeks in both directions, and undoes a seek', async () => {
    await api('PUT', '/api/queues/%2F/rewound', {});
    await broker.publish('', 'rewound', 2);
    await open('queues/%2F/rewound');
    await seen('2 ready');
    const seek = async (time, effect, result) => {
      await button('Seek…').click();
      await dialog.getByLabel('Move the queue to').fill(time);
      await seen(effect, dialog);
      await button('Seek', dialog).click();
      await seen(result);
    };
    await seek('2999-01-01T00:00:00.001', '2 older messages would be removed', '0 ready');
    await seek('2001-01-01T00:00:00.001', '2 messages would be restored', '2 ready');
    await button('Undo last loss…').click();
    await seen('2 messages would be removed again', dialog);
    await button('Undo', dialog).click();
    await seen('0 ready');
    await api('DELETE', '/api/queues/%2F/rewound');
  });

  await step('finds a message that reached no queue and rescues it', async () => {
    const message = { properties: {}, routing_key: 'early', payload: 'before its queue', payload_encoding: 'string' };
    await api('POST', '/api/exchanges/%2F/amq.default/publish', message);
    await api('PUT', '/api/queues/%2F/early', {});
    await open('log?kind=unroutable');
    await button('Rescue…').click();
    await seen('1 message would be rescued into queue "early"');
    await button('Deliver 1 message').click();
    await seen('1 message rescued');
    await api('DELETE', '/api/queues/%2F/early');
  });

  await step('moves, pauses and resumes', async () => {
    await open('queues/%2F/orders');
    await api('PUT', '/api/queues/%2F/others', {});
    await button('Move…').click();
    await field('Queue', dialog).fill('others');
    await field('Limit', dialog).fill('1');
    await button('Move', dialog).click();
    await seen('2 ready');
    await button('Pause').click();
    await button('Resume').click();
    await button('Pause').waitFor();
  });

  await step('lists the type and features of queues', async () => {
    await api('PUT', '/api/queues/%2F/featured', { arguments: { 'x-queue-type': 'quorum', 'x-dead-letter-exchange': 'shop' } });
    await api('PUT', '/api/policies/%2F/expiry', { pattern: '^featured$', definition: { 'message-ttl': 60_000 } });
    await api('PUT', '/api/operator-policies/%2F/ceiling', { pattern: '^featured$', definition: { 'max-length': 1000 } });
    await open('queues');
    await row(/^featured quorum D DLX expiry op: ceiling/).waitFor();
  });

  await step('creates a stream, which has no purge button and no warning', async () => {
    await button('New queue').click();
    await field('Name', dialog).fill('prices');
    await field('Type', dialog).selectOption('stream');
    await field('Max age', dialog).fill('1d 12h');
    await field('Max size', dialog).fill('2 gigs');
    await button('Create', dialog).click();
    await seen('is not a size', dialog);
    await field('Max size', dialog).fill('1.5GiB');
    await button('Create', dialog).click();
    await heading('prices');
    assert.deepEqual((await api('GET', '/api/queues/%2F/prices')).arguments, {
      'x-queue-type': 'stream',
      'x-max-age': '129600s',
      'x-max-length-bytes': 1.5 * 2 ** 30,
    });
    await broker.publish('', 'prices', 200);
    await seen('200 stored');
    assert.equal(await button(/^(Purge|Move)/).count(), 0);
    assert.equal(await page.getByText(/^(growing|no consumers)$/).count(), 0);
    await button(/^Browse the first/).click();
    await region('Messages').locator('summary').nth(19).waitFor();
  });

  await step('undoes with force if another user has taken the name', async () => {
    await api('PUT', '/api/queues/%2F/taken', {});
    await broker.publish('', 'taken', 2);
    await api('DELETE', '/api/queues/%2F/taken');
    await api('PUT', '/api/users/app', { password: 'app', tags: 'management' });
    await api('PUT', '/api/permissions/%2F/app', { configure: '.*', write: '.*', read: '.*' });
    await api('PUT', '/api/queues/%2F/taken', {}, 'app:app');
    await open('queues/%2F/taken?undo=delete');
    await seen('another user', dialog.locator('.fault'));
    await dialog.getByLabel(/^Force/).check();
    await button('Restore 2 messages').click();
    await seen('2 ready');
  });

  await step('reports an undo that skips a binding as partial', async () => {
    await api('PUT', '/api/exchanges/%2F/gone', { type: 'fanout' });
    await api('POST', '/api/bindings/%2F/e/gone/q/taken', {});
    await api('DELETE', '/api/queues/%2F/taken');
    await api('DELETE', '/api/exchanges/%2F/gone');
    await open('queues/%2F/taken?undo=delete');
    await button('Restore 2 messages').click();
    await seen(/^Not all was done.*2 messages restored.*1 binding skipped because one end no longer exists/s);
    await button('Dismiss').click();
    await seen('2 ready');
    await open('queues');
  });
}
