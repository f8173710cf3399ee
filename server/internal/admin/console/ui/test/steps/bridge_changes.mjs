// Editing and deleting bridges that have a backlog. The other end is a second broker.
import assert from 'node:assert/strict';
import { resolve } from 'node:path';
import { startBroker } from '../broker.mjs';

const full = { durable: true, arguments: { 'x-max-length': 1, 'x-overflow': 'reject-publish' } };

export default async function (test, program) {
  const { api, dialog, field, row } = test;
  const far = await startBroker(resolve(program));
  const own = {
    ...test,
    far,
    farURI: `amqp://guest:guest@${far.amqp}/%2F`,
    hasBacklog: (name) =>
      row(new RegExp(`^${name} `))
        .getByRole('cell', { name: '39', exact: true })
        .waitFor(),
    async fill(values) {
      for (const [label, value] of Object.entries(values)) await field(label, dialog).fill(value);
    },
  };
  try {
    for (const one of [api, far.api]) await one('PUT', '/api/exchanges/%2F/events', { type: 'fanout' });
    await shovels(own);
    await upstreams(own);
  } finally {
    await far.stop();
  }
}

async function shovels(test) {
  const { step, page, broker, api, dialog, button, field, region, open, seen, eventually, accessible, logIn } = test;
  const { far, farURI, hasBacklog, fill } = test;
  const address = '/api/parameters/shovel/%2F/out';
  const value = {
    'src-uri': 'amqp:///%2F',
    'src-exchange': 'events',
    'src-exchange-key': '#',
    'dest-uri': farURI,
    'dest-queue': 'full',
    'dest-predeclared': true,
    'reconnect-delay': 1,
  };
  const start = async () => {
    await far.api('DELETE', '/api/queues/%2F/full/contents');
    await api('PUT', address, { value });
    await seen(/^running$/, region('Shovels'));
    await broker.publish('events', '', 40);
    await hasBacklog('out');
  };

  await step('says that deleting a shovel deletes its backlog', async () => {
    await far.api('PUT', '/api/queues/%2F/full', full);
    await open('bridges');
    await start();
    await button('Delete out').click();
    await seen(/39 messages/, dialog);
    await button('Delete', dialog).click();
    await seen('No shovels.');
  });

  await step('edits a shovel, which keeps its backlog, password and other settings', async () => {
    await start();
    await far.api('PUT', '/api/queues/%2F/roomy', {});
    await button('Edit out').click();
    const labels = ['Source type', 'Source name', 'Source routing key', 'Source URI', 'Destination URI', 'Destination password'];
    const shown = await Promise.all(labels.map((label) => field(label, dialog).inputValue()));
    assert.deepEqual(shown, ['exchange', 'events', '#', '', farURI.replace(':guest', ''), '']);
    assert.doesNotMatch(await page.content(), /guest:guest/);
    await accessible('the form of a shovel');
    await fill({ 'Destination URI': `amqp://other@${far.amqp}/%2F` });
    await button('Save', dialog).click();
    await seen('Enter the password', dialog);
    await fill({ 'Destination URI': shown[4], 'Destination name': 'roomy' });
    await button('Save', dialog).click();
    await seen('would be changed', dialog);
    await button('Save', dialog).click();
    await seen('Shovel saved.');
    assert.deepEqual((await api('GET', address)).value, { ...value, 'dest-queue': 'roomy' });
    await eventually(async () => (await far.api('GET', '/api/queues/%2F/roomy')).messages === 39);
  });

  await step('refuses to save a shovel that has changed since its form opened', async () => {
    await button('Edit out').click();
    await fill({ 'Destination name': 'elsewhere' });
    await api('PUT', address, { value });
    await button('Save', dialog).click();
    await seen(/changed/, dialog.getByRole('alert'));
    await button('Cancel', dialog).click();
    assert.deepEqual((await api('GET', address)).value, value);
  });

  await step('asks for a password that the editing user may not see', async () => {
    await api('PUT', '/api/users/maker', { password: 'guest', tags: 'policymaker' });
    await api('PUT', '/api/permissions/%2F/maker', { configure: '.*', write: '.*', read: '.*' });
    await button('Log out').click();
    await logIn('maker');
    await button('Edit out').click();
    await fill({ 'Other settings': '{"reconnect-delay": 2, "dest-predeclared": true}' });
    await button('Save', dialog).click();
    await seen(/password/, dialog.getByRole('alert'));
    await fill({ 'Destination password': 'guest' });
    await button('Save', dialog).click();
    await seen('would be changed', dialog);
    await button('Save', dialog).click();
    await eventually(async () => (await api('GET', address)).value['reconnect-delay'] === 2);
    assert.equal((await api('GET', address)).value['dest-uri'], farURI);
    await button('Log out').click();
    await logIn();
    await api('DELETE', address);
  });
}

async function upstreams({ step, api, dialog, button, region, seen, eventually, far, farURI, hasBacklog, fill }) {
  const create = async (patterns) => {
    await button('New upstream').click();
    await fill({ Name: 'hq', 'Upstream URI': farURI, ...patterns });
    await button('Create', dialog).click();
  };
  const farQueues = async () => (await far.api('GET', '/api/queues')).filter(({ name }) => name.startsWith('federation'));

  await step('overwrites no policy for a new upstream', async () => {
    const address = '/api/policies/%2F/federate-hq-queues';
    await api('PUT', address, { pattern: '^mine$', definition: { 'max-length': 5 } });
    const before = await api('GET', '/api/definitions');
    await create({ 'Federate exchanges': '^events$', 'Federate queues': '^jobs$' });
    await seen(/"federate-hq-queues" .*exists/, dialog);
    await button('Cancel', dialog).click();
    assert.deepEqual(await api('GET', '/api/definitions'), before);
    await api('DELETE', address);
    await api('PUT', '/api/queues/%2F/full', full);
    await api('POST', '/api/bindings/%2F/e/events/q/full', {});
  });

  for (const ownPolicy of [false, true])
    await step(
      `names the backlog that a deleted upstream leaves, and ${ownPolicy ? 'keeps another' : 'deletes its'} policy`,
      async () => {
        const definition = { 'federation-upstream': 'hq' };
        await api('DELETE', '/api/queues/%2F/full/contents');
        if (ownPolicy) await api('PUT', '/api/policies/%2F/mine', { pattern: '^events$', definition });
        await create(ownPolicy ? {} : { 'Federate exchanges': '^events$' });
        await seen(/^running$/, region('Federation'));
        await button('Edit hq').click();
        await fill({ 'Other settings': '{"reconnect-delay": 1}' });
        await button('Save', dialog).click();
        await dialog.waitFor({ state: 'detached' });
        assert.deepEqual((await api('GET', '/api/parameters/federation-upstream/%2F/hq')).value, {
          uri: farURI,
          'reconnect-delay': 1,
        });
        await eventually(async () => (await far.api('GET', '/api/exchanges/%2F/events/bindings/source')).length > 0);
        await far.publish('events', '', 40);
        await hasBacklog('hq');
        await button('Delete hq').click();
        await seen('39 messages would be left behind', dialog);
        assert.equal(await dialog.getByText(/^Policy "federate-hq-exchanges" would be/).count(), ownPolicy ? 0 : 1);
        await button('Delete', dialog).click();
        await seen('No upstreams.');
        const left = await eventually(async () => (await farQueues()).find(({ consumers }) => consumers === 0));
        assert.equal(left.messages, 39);
        await far.api('DELETE', `/api/queues/%2F/${encodeURIComponent(left.name)}`);
        const policies = (await api('GET', '/api/policies')).map(({ name }) => name);
        assert.deepEqual(policies, ownPolicy ? ['mine'] : []);
      },
    );
}
