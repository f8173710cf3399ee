// An action keeps to the list that the page shows. These steps need a login, and a broker without other unroutable messages.
import assert from 'node:assert/strict';
import { mqttClient } from '../clients.mjs';

export default async function ({ step, page, broker, api, dialog, button, field, region, row, open, seen }) {
  const plan = region('Plan');
  const hosts = ['%2F', 'prod'];
  const depths = (queue) => Promise.all(hosts.map(async (host) => (await api('GET', `/api/queues/${host}/${queue}`)).messages));
  const publish = (host, exchange, routing_key, count, payload = 'test') => {
    const message = { properties: { delivery_mode: 2 }, routing_key, payload, payload_encoding: 'string' };
    return Promise.all(Array.from({ length: count }, () => api('POST', `/api/exchanges/${host}/${exchange}/publish`, message)));
  };
  const confirm = async (name) => {
    await button(name, dialog).click();
    await dialog.waitFor({ state: 'detached' });
  };
  await api('PUT', '/api/vhosts/prod', {});
  await api('PUT', '/api/permissions/prod/guest', { configure: '.*', write: '.*', read: '.*' });
  for (const host of hosts) {
    await api('PUT', `/api/exchanges/${host}/events`, { type: 'topic', durable: true });
    for (const queue of ['in', 'out', 'rescued', 'people']) await api('PUT', `/api/queues/${host}/${queue}`, { durable: true });
  }
  await page.reload();

  await step("a rescue keeps to the list's filters, and leaves what has arrived since", async () => {
    await publish('%2F', 'events', 'order.new', 50);
    await publish('%2F', 'events', 'refund.new', 30);
    await open('search?kind=unroutable&key=order.new');
    await seen('50 records');
    await publish('%2F', 'events', 'order.new', 1);
    await api('POST', '/api/bindings/%2F/e/events/q/rescued', { routing_key: '#' });
    await button('Rescue…').click();
    await seen('order.new', plan.locator('dl'));
    await confirm('Deliver 50 messages');
    assert.deepEqual(await depths('rescued'), [50, 0]);
  });

  await step('a rescue of a list over two virtual hosts asks which', async () => {
    await publish('prod', 'amq.direct', 'late', 20);
    await publish('%2F', 'amq.direct', 'late', 3);
    for (const host of hosts) await api('POST', `/api/bindings/${host}/e/amq.direct/q/rescued`, { routing_key: 'late' });
    await open('search?kind=unroutable&key=late');
    await seen('23 records');
    for (const [host, label, after] of [
      ['prod', 'Deliver 20 messages', [50, 20]],
      ['/', 'Deliver 3 messages', [53, 20]],
    ]) {
      await button('Rescue…').click();
      assert.equal(await field('Virtual host', dialog).inputValue(), '');
      assert.ok(await button('Deliver', dialog).isDisabled());
      await field('Virtual host', dialog).selectOption(host);
      await confirm(label);
      assert.deepEqual(await depths('rescued'), after);
    }
  });

  await step("a queue's link to the log, and the replay there, keep to its virtual host", async () => {
    await publish('%2F', 'amq.default', 'in', 3);
    await publish('prod', 'amq.default', 'in', 20);
    await open('queues/prod/in');
    await page.getByRole('link', { name: 'Show in the log' }).click();
    await seen('20 records');
    await button('Replay…').click();
    await field('Queue', dialog).fill('out');
    await seen(/^prod$/, plan);
    await confirm('Replay 20 messages');
    assert.deepEqual(await depths('out'), [0, 20]);
  });

  await step('an erasure says what it selects by, and keeps to that', async () => {
    for (const host of hosts) await publish(host, 'amq.default', 'people', 5, 'dear alice');
    await open('search?q=alice&queue=people&vhost=prod&since=1h');
    await seen('5 messages found');
    await button('Erase…', region('Results')).click();
    for (const text of [/^prod$/, 'alice', 'people', /since|from/]) await seen(text, plan.locator('dl'));
    await seen(/^5 messages /, plan);
    await button('Erase', dialog).click();
    await seen('Erased 5 messages', dialog);
    await confirm('Close');
    assert.deepEqual(await depths('people'), [5, 0]);
  });

  await step('many MQTT sessions and retained messages are named before they are deleted', async () => {
    const names = ['dev-1', 'dev-10', 'dev-11', 'dev-2'];
    const devices = [];
    for (const name of names) devices.push(await mqttClient(await broker.mqttPort(), name, 300));
    for (const topic of ['r/1', 'r/2', 's/1']) devices[0].retain(topic, 'on');
    const left = async (list, name) => (await api('GET', `/api/mqtt-${list}`)).map((one) => one[name]).sort();
    const select = async (list, last, value) => {
      await open(`mqtt/${list}`);
      await row(last).waitFor();
      await button('Delete many…').click();
      assert.equal(await field('Virtual host', dialog).inputValue(), '');
      await field('Virtual host', dialog).selectOption('/');
      await field('Value', dialog).fill(value);
    };
    await select('retained', /^s\/1/, 'r/#');
    for (const text of ['r/1', 'r/2', /can be undone/]) await seen(text, plan);
    assert.equal((await left('retained', 'topic')).length, 3);
    await confirm('Delete');
    assert.deepEqual(await left('retained', 'topic'), ['s/1']);
    await button('Undo…').click();
    await confirm(/^(Undo|Restore)/);
    await row(/^r\/2/).waitFor();

    for (const device of devices) device.close();
    await select('sessions', /^dev-2/, 'dev-1');
    for (const text of ['3 sessions', 'dev-10', 'dev-11']) await seen(text, plan);
    assert.deepEqual(await left('sessions', 'client_id'), names);
    await confirm('Delete');
    assert.deepEqual(await left('sessions', 'client_id'), ['dev-2']);
  });
}
