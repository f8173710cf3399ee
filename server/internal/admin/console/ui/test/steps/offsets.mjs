// The stored offsets of a stream.
import assert from 'node:assert/strict';

export default async function ({ step, api, dialog, button, field, region, open, seen, accessible, eventually }) {
  const stored = async () => (await api('GET', '/api/stream/%2F/quotes/tracking')).offsets;

  await step('adds, sets and deletes a stored offset', async () => {
    await api('PUT', '/api/queues/%2F/quotes', { arguments: { 'x-queue-type': 'stream' } });
    for (const payload of ['one', 'two'])
      await api('POST', '/api/exchanges/%2F/amq.default/publish', {
        properties: {},
        routing_key: 'quotes',
        payload,
        payload_encoding: 'string',
      });
    await open('queues/%2F/quotes');
    await button('Add offset…').click();
    await field('Consumer', dialog).fill('a/b&c');
    await field('Offset', dialog).fill('0');
    await button('Set', dialog).click();
    await seen('a/b&c', region('Stored offsets'));
    await accessible('a stream with offsets');
    await button('Set the offset of a/b&c').click();
    await field('Offset', dialog).fill('1');
    await button('Set', dialog).click();
    await seen('from 0 to 1', region('Plan'));
    await button('Set', dialog).click();
    await eventually(async () => (await stored())['a/b&c'] === 1);
    await button('Delete the offset of a/b&c').click();
    await button('Delete', dialog).click();
    await seen('No stored offsets.');
    assert.deepEqual(await stored(), {});
    await open('queues');
    await api('DELETE', '/api/queues/%2F/quotes');
  });
}
