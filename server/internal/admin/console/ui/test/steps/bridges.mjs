// Shovels and federation. The remote ends are this broker's own port.
import assert from 'node:assert/strict';

export default async function ({ step, page, broker, api, dialog, button, field, region, open, seen, eventually, accessible }) {
  const password = 'p@ss/w0rd:1';
  const remote = `amqp://linker@${broker.amqp}/%2F`;
  const fill = async (values) => {
    for (const [label, value] of Object.entries(values)) await field(label, dialog).fill(value);
  };
  const remove = async (name) => {
    await button(`Delete ${name}`).click();
    await button('Delete', dialog).click();
  };

  await step('adds a shovel, shows why it is down, restarts it and deletes it', async () => {
    await api('PUT', '/api/queues/%2F/outbox', {});
    await broker.publish('', 'outbox', 3);
    await open('bridges');
    await button('New shovel').click();
    await fill({
      Name: '<b>out</b>',
      'Source name': 'outbox',
      'Destination name': 'shovelled',
      'Destination URI': remote,
      'Destination password': password,
      'Other settings': '{"reconect-delay": 600}',
    });
    await accessible('the dialog for a shovel');
    await button('Create', dialog).click();
    await seen('reconect-delay', dialog.getByRole('alert'));
    await fill({ 'Other settings': '{"reconnect-delay": 600}' });
    await button('Create', dialog).click();
    await seen(/^down$/, region('Shovels'));
    await seen(/refused/i, region('Shovels'));
    await region('Shovels').getByRole('cell', { name: '3', exact: true }).waitFor();
    await accessible('the list of bridges');
    await api('PUT', '/api/users/linker', { password, tags: '' });
    await api('PUT', '/api/permissions/%2F/linker', { configure: '.*', write: '.*', read: '.*' });
    await button('Restart <b>out</b>').click();
    await seen(/^running$/, region('Shovels'));
    await eventually(async () => (await api('GET', '/api/queues/%2F/shovelled')).messages === 3);
    assert.doesNotMatch(await page.content(), /w0rd/);
    await remove('<b>out</b>');
    await seen('No shovels.');
    for (const queue of ['outbox', 'shovelled']) await api('DELETE', `/api/queues/%2F/${queue}`);
  });

  await step('adds an upstream with its policy, and deletes both', async () => {
    await api('PUT', '/api/exchanges/%2F/federated', { type: 'fanout' });
    await api('PUT', '/api/policies/%2F/weaker', {
      pattern: '^federated$',
      priority: -1,
      definition: { 'alternate-exchange': 'x' },
    });
    await button('New upstream').click();
    await fill({
      Name: 'near',
      'Upstream URI': remote,
      'Upstream password': password,
      'Federate exchanges': '^federated(',
      'Other settings': '{"exchange": "amq.fanout"}',
    });
    await button('Create', dialog).click();
    await seen('Policy "federate-near-exchanges" was refused', dialog);
    await fill({ 'Federate exchanges': '^federated$' });
    await button('Create', dialog).click();
    await seen('exchange federated', region('Federation'));
    assert.equal((await api('GET', '/api/exchanges/%2F/federated')).policy, 'weaker');
    await api('DELETE', '/api/policies/%2F/weaker');
    await seen(/^running$/, region('Federation'));
    await remove('near');
    await seen('No upstreams.');
    assert.doesNotMatch(JSON.stringify(await api('GET', '/api/policies')), /federate-near/);
    await api('DELETE', '/api/exchanges/%2F/federated');
    await api('DELETE', '/api/users/linker');
  });
}
