// MQTT connections, sessions, subscriptions and retained messages.
import assert from 'node:assert/strict';
import { mqttClient } from '../clients.mjs';

export default async function ({ step, page, broker, api, dialog, button, field, region, row, open, heading, seen, accessible }) {
  await step('shows the client ID, version and keep-alive of an MQTT connection', async () => {
    const device = await mqttClient(await broker.mqttPort(), 'meter-7', 300);
    device.subscribe('plant/#');
    for (const topic of ['old/1', 'old/2']) device.retain(topic, 'off');
    device.retain('<b>state', '{"valve":"<open>"}');
    await open('connections');
    await row(/^meter-7 .* MQTT 3\.1\.1 5m/)
      .getByRole('link')
      .click();
    await seen('5m', region('Client'));
    await seen('plant/#', region('Subscriptions'));
    device.close();
  });

  await step('shows sessions, subscriptions, and retained messages with their payload', async () => {
    for (const [list, text] of Object.entries({ sessions: 'meter-7', subscriptions: 'plant/#', retained: '<b>state' })) {
      await open(`mqtt/${list}`);
      await seen(text);
      await accessible(list);
    }
    await button('{"valve":"<open>"}').click();
    await seen('"valve": "<open>"', dialog);
    await button('Close', dialog).click();
    await field('Filter by client ID or topic').fill('+/2');
    await row(/^old\/1/).waitFor({ state: 'detached' });
    await row(/^old\/2 .*off/).waitFor();
  });

  await step('takes topics with slashes to bind, test and publish', async () => {
    await api('PUT', '/api/queues/%2F/readings', {});
    await open('exchanges/%2F/amq.topic');
    await button('Bind…').click();
    await field('Name', dialog).fill('readings');
    await field('Routing key', dialog).fill('spBv1.0/+/NCMD');
    await button('Bind', dialog).click();
    await seen('spBv1.0/+/NCMD', region('Outgoing bindings'));
    await field('Routing key to test').fill('spBv1.0/plant/NCMD');
    await button('Test routing').click();
    await seen(/^Routes to .*readings/);
    await button('Publish').click();
    await button('Publish', dialog).click();
    await seen('Message published.');
    await open('queues/%2F/readings');
    await seen('1 ready');
  });

  await step('drops an open dialog when the browser goes back to another list', async () => {
    await open('mqtt/sessions');
    for (const opener of ['Delete old/1', 'Delete many…']) {
      await open('mqtt/retained');
      await button('Delete old/1').waitFor();
      await button(opener).click();
      await dialog.waitFor();
      await page.goBack();
      await button('Delete meter-7').waitFor();
      await dialog.waitFor({ state: 'detached' });
    }
  });

  await step('keeps the focus on the link to another list', async () => {
    await page.getByRole('link', { name: 'Retained messages' }).press('Enter');
    await button('Delete old/1').waitFor();
    assert.equal(await page.evaluate(() => document.activeElement.textContent), 'Retained messages');
  });

  await step('does not offer to close another connection when the browser goes back', async () => {
    const names = ['meter-8', 'meter-9'];
    const port = await broker.mqttPort();
    const devices = await Promise.all(names.map((name) => mqttClient(port, name, 300)));
    const connections = await api('GET', '/api/connections');
    for (const name of names) {
      const connection = connections.find(({ client_properties }) => client_properties.client_id === name);
      await open(`connections/${encodeURIComponent(connection.name)}`);
      await heading(name);
    }
    await button('Close…').click();
    await dialog.waitFor();
    await page.goBack();
    await heading('meter-8');
    await dialog.waitFor({ state: 'detached' });
    for (const device of devices) device.close();
    await api('DELETE', '/api/mqtt-sessions/%2F?client_id=meter-8');
    await api('DELETE', '/api/mqtt-sessions/%2F?client_id=meter-9');
  });

  await step('deletes retained messages and sessions of MQTT', async () => {
    const confirm = async (notice) => {
      await button('Delete', dialog).click();
      await seen(notice);
      await dialog.waitFor({ state: 'detached' });
    };
    await open('mqtt/retained');
    await button('Delete many…').click();
    await dialog.getByLabel('Virtual host').selectOption('/');
    await dialog.getByLabel('Value', { exact: true }).fill('old/+');
    await confirm(/^2 retained messages.* deleted/);
    await button('Delete <b>state').click();
    await confirm(/^1 retained message.* deleted/);
    await open('mqtt/sessions');
    await button('Delete meter-7').click();
    await confirm(/^1 (MQTT )?session.* deleted/);
    assert.deepEqual([await api('GET', '/api/mqtt-retained'), await api('GET', '/api/mqtt-sessions')], [[], []]);
  });
}
