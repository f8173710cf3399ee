// What the console says about consumed transient messages, and about a time of which the log lacks the acks.
import assert from 'node:assert/strict';

export default async function ({ page, step, api, region, open, seen, eventually }) {
  const queue = '/api/queues/%2F/fleeting';
  const asOfNow = () => open(`queues/%2F/fleeting?at=${new Date().toISOString()}`);
  const openJourney = async () => {
    await open('search?text=fleeting-job');
    await page.getByRole('table', { name: 'Results' }).getByRole('button').first().click();
  };
  /** rewrite changes the next answer to a request. */
  const rewrite = (url, change) =>
    page.route(url, async (route) => route.fulfill({ body: change(await (await route.fetch()).text()) }), { times: 1 });

  await step('shows a consumed transient message as gone', async () => {
    await api('PUT', queue, { durable: true });
    const message = { routing_key: 'fleeting', properties: {}, payload: 'fleeting-job', payload_encoding: 'string' };
    await api('POST', '/api/exchanges/%2F/amq.default/publish', message);
    await api('POST', `${queue}/get`, { count: 1, ackmode: 'ack_requeue_false', encoding: 'auto' });
    await eventually(async () => /ack/.test(JSON.stringify(await api('GET', '/api/log/queue?name=fleeting&counts=true'))));
    await asOfNow();
    await seen('The queue was empty.');
    await openJourney();
    await seen(/fleeting: (acked|delivered with auto-ack)/);
    assert.equal(await page.getByText('still in the queue').count(), 0);
  });

  await step('calls a depth and an outcome unknown if the log cannot tell', async () => {
    await rewrite('**/api/log/queue?*', (lines) => lines.replace('"messages":0', '"messages":5,"unknown":3'));
    await asOfNow();
    await seen('The depth is unknown.');
    await seen('2 to 5 messages', region('Depth'));
    const event = { kind: 'event', lsn: 1, queue: 'fleeting', event: 'unknown', time: new Date().toISOString() };
    await rewrite('**/api/log-commands/explain?*', () => `${JSON.stringify({ out: btoa(JSON.stringify(event)), end: 'ok' })}\n`);
    await openJourney();
    await seen('fleeting: outcome unknown');
  });
}
