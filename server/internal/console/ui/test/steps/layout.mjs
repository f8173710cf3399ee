// Long names must not push anything out of view.
import assert from 'node:assert/strict';
import { amqpClient, mqttClient } from '../clients.mjs';

/** layoutProblems runs in the page. Only the routing diagram may scroll sideways. */
function layoutProblems() {
  const problems = [];
  for (const box of document.querySelectorAll('html, .panel, dialog[open], .scrolls:has(table)')) {
    const excess = box.scrollWidth - box.clientWidth;
    if (excess > 1) problems.push(`${box.tagName} ${box.ariaLabel ?? box.className} overflows by ${excess} px`);
  }
  for (const cell of document.querySelectorAll('.long td:first-child, td.clip')) {
    const { width } = cell.getBoundingClientRect();
    if (width > 0 && width < 60) problems.push(`a name has only ${width} px`);
  }
  return problems;
}

export default async function ({ step, page, broker, api, dialog, button, region, open, seen, eventually }) {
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
    const dialogOf = (opener) => async () => {
      await button(opener).first().click();
      await dialog.waitFor();
    };
    const browse = async () => {
      await button(/^Browse the first/).click();
      await region('Messages').locator('summary').first().click();
    };
    const queuePage = `queues/${vhost}/${queue}`;
    // The address, a text that shows that the page has loaded, and what to do then.
    const views = [
      ['', 'unroutableWWW'],
      ['queues', 'queueWWW'],
      [queuePage, 'connectionWWW', browse],
      [queuePage, 'keyWWW', dialogOf('Replay…')],
      [`${queuePage}?at=${new Date().toISOString()}`, 'exchangeWWW'],
      ['exchanges', 'exchangeWWW'],
      [`exchanges/${vhost}/${exchange}?try=key&key=${key}`, 'Routes to 1 queue'],
      ['connections', 'connectionWWW'],
      [`connections/${encodeURIComponent(connection)}`, 'userWWW'],
      ['channels', 'connectionWWW'],
      [`channels/${encodeURIComponent(`${connection} (1)`)}`, 'tagWWW'],
      ['mqtt/sessions', 'deviceWWW'],
      ['mqtt/subscriptions', 'filterWWW'],
      ['mqtt/retained', 'payloadWWW'],
      ['mqtt/retained', 'topicWWW', dialogOf(/^payloadWWW/)],
      [`log?queue=${queue}`, 'keyWWW'],
      [`search?text=${name('body')}`, 'queueWWW'],
      ['users', 'vhostWWW'],
      ['users', 'userWWW', dialogOf(/^Add permissions for userWWW/)],
      ['policies', 'max-length: 10'],
      ['bridges', 'upstreamWWW'],
      ['bridges', 'upstreamWWW', dialogOf('New shovel')],
      ['nodes', 'vhostWWW', dialogOf(/^Delete vhostWWW/)],
    ];
    const problems = [];
    try {
      for (const [address, text, then] of views) {
        await open(address);
        await seen(text, page.getByRole('main'));
        await then?.();
        for (const width of [390, 1000]) {
          await page.setViewportSize({ width, height: 1000 });
          for (const problem of await page.evaluate(layoutProblems))
            problems.push(`#/${address.slice(0, 20)} at ${width} px: ${problem}`);
        }
        await page.keyboard.press('Escape');
      }
    } finally {
      client.close();
      device.close();
      await page.setViewportSize({ width: 1440, height: 1000 });
    }
    assert.deepEqual(problems, []);
  });
}
