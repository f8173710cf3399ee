// Scheduled and parked messages.
import assert from 'node:assert/strict';

export default async function ({ step, api, dialog, button, field, region, open, heading, seen, accessible, eventually }) {
  const address = '/api/queues/%2F/jobs';
  const panel = region('Waiting messages');
  const publish = (id, headers) =>
    api('POST', '/api/exchanges/%2F/amq.default/publish', {
      properties: { message_id: id, headers },
      routing_key: 'jobs',
      payload: `body of ${id}`,
      payload_encoding: 'string',
    });

  await step('creates a work queue and shows a parked message', async () => {
    await open('queues');
    await button('New queue').click();
    await field('Name', dialog).fill('jobs');
    await field('Retry delays', dialog).fill('1ms');
    await dialog.getByLabel(/^Message groups/).check();
    await button('Create', dialog).click();
    await heading('jobs');
    assert.deepEqual((await api('GET', address)).arguments, {
      'x-queue-type': 'classic',
      'x-retry-delays': '1ms',
      'x-message-groups': true,
    });
    await publish('<b>failing</b>', {});
    await eventually(async () => {
      await api('POST', `${address}/get`, { count: 1, ackmode: 'reject_requeue_false', encoding: 'auto' });
      return (await api('GET', address)).messages_parked === 1;
    });
    for (const id of ['first', 'second', 'third']) await publish(id, { 'x-opt-delivery-delay': 3_600_000 });
    await seen('0 ready, 0 unacked, 3 scheduled, 1 parked');
    await seen('<b>failing</b>', panel);
    await accessible('a queue with waiting messages');
  });

  await step('releases and cancels waiting messages', async () => {
    await field('Message ID', panel).fill('second');
    await field('Message ID', panel).press('Enter');
    await eventually(async () => (await button(/^Show record/, panel).count()) === 1);
    await button(/^Show record/, panel).click();
    await seen('body of second', dialog);
    await button('Close', dialog).click();
    await button(/^Release record/, panel).click();
    await button('Release 1 message', dialog).click();
    await seen('1 ready, 0 unacked, 2 scheduled, 1 parked');
    await field('Message ID', panel).fill('');
    await field('Message ID', panel).press('Enter');
    await field('State', panel).selectOption('scheduled');
    await button('Cancel all…').click();
    await button('Delete 2 messages', dialog).click();
    await seen('1 ready, 0 unacked, 1 parked');
    await open('queues');
    await api('DELETE', address);
  });
}
