// Long names must not push anything out of view.
import assert from 'node:assert/strict';
import { amqpClient, mqttClient } from '../clients.mjs';
import { hiddenEnds, overflows, survey } from '../survey.mjs';

export default async function (test) {
  const { step, page, broker, api, button, region, eventually } = test;
  const name = (kind) => kind.padEnd(255, 'W');
  const [vhost, queue, exchange, user, policy, key] = ['vhost', 'queue', 'exchange', 'user', 'policy', 'key'].map(name);

  await step('fits names of 255 characters on every page, on a phone too', async () => {
    await api('PUT', `/api/vhosts/${vhost}`, { description: name('description') });
    await api('PUT', `/api/users/${user}`, { password: 'secret', tags: name('tag') });
    await api('PUT', `/api/permissions/${vhost}/${user}`, { configure: `${queue}|.*`, write: '.*', read: '.*' });
    await api('PUT', `/api/exchanges/${vhost}/${exchange}`, { type: 'topic', arguments: { [name('argument')]: name('value') } });
    await api('PUT', `/api/queues/${vhost}/${queue}`, { arguments: { 'x-dead-letter-exchange': exchange } });
    await api('POST', `/api/bindings/${vhost}/e/${exchange}/q/${queue}`, { routing_key: key });
    await api('PUT', `/api/policies/${vhost}/${policy}`, { pattern: queue, definition: { 'dead-letter-routing-key': key } });
    await api('PUT', `/api/operator-policies/${vhost}/${policy}`, { pattern: queue, definition: { 'max-length': 10 } });
    const upstream = { uri: `amqp://${broker.amqp}/${vhost}` };
    await api('PUT', `/api/parameters/federation-upstream/${vhost}/${name('upstream')}`, { value: upstream });
    const client = await amqpClient(broker.amqp, name('connection'), { user, password: 'secret', vhost });
    await client.consume(queue, { tag: name('tag'), prefetch: 1, perSecond: 0 });
    for (const routingKey of [key, key, name('unroutable')]) client.publish(exchange, routingKey, name('body'));
    const device = await mqttClient(await broker.mqttPort(), name('device').slice(0, 200), 0);
    device.subscribe(name('filter'));
    device.retain(name('topic'), name('payload'));
    const { name: connection } = await eventually(async () => (await api('GET', `/api/vhosts/${vhost}/connections`))[0]);
    const browse = async () => {
      await button(/^Browse the first/).click();
      await region('Messages').locator('summary').first().click();
    };
    const queuePage = `queues/${vhost}/${queue}`;
    const views = [
      ['', 'unroutableWWW'],
      ['queues', 'queueWWW'],
      [queuePage, 'connectionWWW', browse, 'Replay…'],
      [`${queuePage}?at=${new Date().toISOString()}`, 'exchangeWWW'],
      ['exchanges', 'exchangeWWW'],
      [`exchanges/${vhost}/${exchange}?try=key&key=${key}`, 'Routes to 1 queue'],
      ['connections', 'connectionWWW'],
      [`connections/${encodeURIComponent(connection)}`, 'userWWW'],
      ['channels', 'connectionWWW'],
      [`channels/${encodeURIComponent(`${connection} (1)`)}`, 'tagWWW'],
      ['mqtt/sessions', 'deviceWWW'],
      ['mqtt/subscriptions', 'filterWWW'],
      ['mqtt/retained', 'payloadWWW', /^payloadWWW/],
      [`log?queue=${queue}`, 'keyWWW'],
      [`search?text=${name('body')}`, 'queueWWW'],
      ['users', 'vhostWWW', /^Add permissions for userWWW/],
      ['policies', 'max-length: 10'],
      ['bridges', 'upstreamWWW', 'New shovel'],
      ['nodes', 'vhostWWW', /^Delete vhostWWW/],
    ];
    try {
      assert.deepEqual(await survey(test, views, [390, 1000], [overflows, hiddenEnds]), []);
    } finally {
      client.close();
      device.close();
      await page.setViewportSize({ width: 1440, height: 1000 });
    }
  });
}
