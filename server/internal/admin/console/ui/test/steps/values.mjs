// Times, integers and the order of lists mean what the page shows.
import assert from 'node:assert/strict';
import { amqpClient, mqttClient } from '../clients.mjs';

export default async function (test) {
  await times(test);
  await integers(test);
  await orders(test);
}

async function times({ step, page, context, broker, api, button, field, row, open, seen }) {
  const browser = await context.newCDPSession(page);
  for (const timeZone of ['Europe/Berlin', 'America/St_Johns'])
    await step(`reads times in the browser's zone, ${timeZone}`, async () => {
      await browser.send('Emulation.setTimezoneOverride', { timezoneId: '' });
      await browser.send('Emulation.setTimezoneOverride', { timezoneId: timeZone });
      const local = (minutes) => new Date(Date.now() + minutes * 60_000).toLocaleString('sv', { timeZone });
      const name = timeZone.split('/')[1];
      await api('PUT', `/api/queues/%2F/${name}`, { durable: true });
      await broker.publish('', name, 1);
      await api('PUT', `/api/users/${name}`, { password: 'secret', tags: '' });
      const [before, after] = [local(-5).slice(0, -3), local(5).slice(0, -3)];
      const [day, clock] = before.split(' ');
      await open(`audit?name=${name}`);
      for (const since of [before, day, local(0).startsWith(day) ? clock : `yesterday ${clock}`]) {
        await field('Since').fill(after);
        await button('Show').click();
        await seen('No change matches.');
        await field('Since').fill(since);
        await button('Show').click();
        await row(name).waitFor();
      }
      await open(`search?queue=${name}&since=${after}`);
      await seen('No records match');
      await open(`search?queue=${name}&since=${before}`);
      await row(name).waitFor();
      const asked = page.waitForRequest((request) => new URL(request.url()).searchParams.has('at'));
      const at = local(0).replace(' ', 'T');
      await open(`queues/%2F/${name}?at=${at}`);
      const sent = new URL((await asked).url()).searchParams.get('at');
      assert.ok(Math.abs(Date.parse(sent) - Date.now()) < 60_000, sent);
      await open('');
      await api('DELETE', `/api/queues/%2F/${name}`);
    });
  await browser.send('Emulation.setTimezoneOverride', { timezoneId: '' });
  await browser.detach();
}

async function integers({ step, context, url, api, dialog, button, field, region, open, heading, seen }) {
  const large = '9007199254740993';
  const stored = async (address) => (await context.request.get(`${url}/api/${address}`)).text();
  const submit = async (label, values) => {
    for (const [name, value] of Object.entries(values)) await field(name, dialog).fill(value);
    await button(label, dialog).click();
    await dialog.waitFor({ state: 'detached' });
  };

  await step('keeps large integers in arguments', async () => {
    await open('exchanges');
    await button('New exchange').click();
    await submit('Create', { Name: 'exact', 'Other arguments': `{"x-id": ${large}}` });
    await seen(large, region('Settings'));
    await open('queues');
    await button('New queue').click();
    await submit('Create', { Name: 'exact', 'Max length (messages)': large, 'Other arguments': `{"x-id": -${large}}` });
    await heading('exact');
    await seen(`-${large}`);
    assert.match(await stored('queues/%2F/exact'), new RegExp(`"x-id":-${large},"x-max-length":${large}`));
    await button('Bind…').click();
    await submit('Bind', { 'From exchange': 'amq.headers', Arguments: `{"id": ${large}}` });
    await seen(`{"id":${large}}`);
    await open(`exchanges/%2F/amq.headers?try=key&headers={"id":${large}}`);
    await seen('Routes to 1 queue');
    await open('search?kind=topology');
    await region(/records$/)
      .getByRole('row', { name: /bind/ })
      .getByRole('button')
      .first()
      .click();
    await seen(`"id": ${large}`);
  });

  await step('keeps large integers in policies, parameters and definitions', async () => {
    await open('policies');
    await button('New policy').click();
    await submit('Create', { Name: 'exact', Pattern: '^none$', Priority: large, Definition: `{"max-length": ${large}}` });
    await seen(`max-length: ${large}`);
    await region('User policies').getByRole('cell', { name: large, exact: true }).waitFor();
    await button('Edit exact').click();
    await field('Pattern', dialog).fill('^nothing$');
    await button('Save', dialog).click();
    await seen('would be changed', dialog);
    await submit('Save', {});
    const policy = await stored('policies/%2F/exact');
    assert.equal(policy.split(large).length, 3, policy);
    await open('bridges');
    await button('New upstream').click();
    await submit('Create', { Name: 'exact', 'Upstream URI': 'amqp://', 'Other settings': `{"expires": ${large}}` });
    await button('Edit exact').click();
    await submit('Save', {});
    assert.match(await stored('parameters/federation-upstream/%2F/exact'), new RegExp(`"expires":${large}`));
    await api('DELETE', '/api/parameters/federation-upstream/%2F/exact');
    const buffer = Buffer.from(await stored('definitions/%2F'));
    for (const kind of ['policies', 'queues', 'exchanges']) await api('DELETE', `/api/${kind}/%2F/exact`);
    await open('nodes');
    await field('Import…').setInputFiles({ name: 'exact.json', mimeType: 'application/json', buffer });
    await submit('Import', {});
    assert.equal(await stored('definitions/%2F'), `${buffer}`);
    for (const kind of ['policies', 'queues', 'exchanges']) await api('DELETE', `/api/${kind}/%2F/exact`);
  });
}

async function orders({ step, page, broker, api, button, field, open, eventually }) {
  /** sortBy clicks a column's header, and waits for its direction and for the names in that order. */
  const sortBy = async (title, direction, names) => {
    await button(new RegExp(`^${title}\\W*$`), page.locator('thead')).click();
    await page.locator(`th[aria-sort=${direction}]`, { hasText: title }).waitFor();
    await eventually(async () => {
      const cells = await page.locator('tbody td:first-child').allInnerTexts();
      return `${cells.flatMap((text) => names.filter((name) => text.startsWith(name)))}` === `${names}`;
    });
  };

  await step('sorts connections, channels and sessions by the values shown', async () => {
    const clients = [];
    for (const name of ['zeta', 'alpha', 'mid']) clients.push(await amqpClient(broker.amqp, name));
    await open('connections');
    await sortBy('Name or client ID', 'ascending', ['alpha', 'mid', 'zeta']);
    await sortBy('Name or client ID', 'descending', ['zeta', 'mid', 'alpha']);
    await sortBy('Connected', 'descending', ['zeta', 'alpha', 'mid']);
    await sortBy('Connected', 'ascending', ['mid', 'alpha', 'zeta']);
    await open('channels');
    await sortBy('Channel', 'ascending', ['alpha', 'mid', 'zeta']);
    (await mqttClient(await broker.mqttPort(), 'away', 0)).close();
    clients.push(await mqttClient(await broker.mqttPort(), 'here', 0));
    await open('mqtt');
    await sortBy('State', 'ascending', ['here', 'away']);
    for (const client of clients) client.close();
  });

  await step('sorts queues by all acks, and names the order in the menu', async () => {
    const client = await amqpClient(broker.amqp, 'rates');
    for (const name of ['acked', 'unacked']) await api('PUT', `/api/queues/%2F/${name}`, { durable: true });
    await client.consume('unacked', { autoAck: true });
    const other = await amqpClient(broker.amqp, 'acks');
    await other.consume('acked');
    const publisher = setInterval(() => {
      for (let n = 0; n <= 20; n++) client.publish('', n ? 'unacked' : 'acked', '{}');
    }, 100);
    try {
      await eventually(async () => (await api('GET', '/api/queues/%2F/acked')).message_stats?.ack_details.rate > 0);
      await open('queues');
      await sortBy('Out/s', 'descending', ['unacked', 'acked']);
      assert.equal(await field('Sort order').locator(':checked').innerText(), 'Sorted by Out/s');
      await field('Sort order').selectOption('');
      await page.locator('th[aria-sort]').waitFor({ state: 'detached' });
    } finally {
      clearInterval(publisher);
      client.close();
      other.close();
    }
  });
}
