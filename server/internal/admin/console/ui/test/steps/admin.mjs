// Users, permissions, policies and virtual hosts.
import assert from 'node:assert/strict';

export default async function ({ step, page, api, dialog, button, field, region, row, open, seen }) {
  await step('changes users, permissions, policies and virtual hosts', async () => {
    await open('nodes');
    await button('New virtual host').click();
    await field('Name', dialog).fill('shop');
    await button('Create', dialog).click();
    await button('Delete shop').waitFor();
    await open('users');
    await button('New user').click();
    await field('Name', dialog).fill('ann');
    await field('Password', dialog).fill('secret');
    await field('Tags', dialog).fill('monitoring');
    await button('Create', dialog).click();
    await button('Add permissions for ann').click();
    await field('Virtual host', dialog).selectOption('shop');
    await button('Save', dialog).click();
    await button('Edit permissions of ann in shop').waitFor();
    await open('policies');
    await button('New policy').click();
    await field('Name', dialog).fill('short');
    await field('Pattern', dialog).fill('^others$');
    await button('Create', dialog).click();
    await button('Edit short').waitFor();
  });

  await step('lists and creates operator policies', async () => {
    await region('Operator policies')
      .getByRole('row', { name: /^ceiling .*max-length: 1000/ })
      .waitFor();
    await button('New operator policy').click();
    await field('Name', dialog).fill('short'); // a policy has this name too
    await field('Virtual host', dialog).selectOption('/');
    await field('Pattern', dialog).fill('^nothing$');
    await button('Create', dialog).click();
    await button('Delete short', region('Operator policies')).click();
    await button('Delete', dialog).click();
    await button('Delete short', region('Operator policies')).waitFor({ state: 'detached' });
    await button('Delete short', region('User policies')).waitFor();
  });

  await step('names what a policy would remove before it is set', async () => {
    const queue = '/api/queues/%2F/precious';
    const message = { properties: { delivery_mode: 2 }, routing_key: 'precious', payload_encoding: 'string' };
    await api('PUT', queue, { durable: true });
    for (let n = 0; n < 3; n++)
      await api('POST', '/api/exchanges/%2F/amq.default/publish', { ...message, payload: 'x'.repeat(300_000) });
    await open('');
    await button('Show usage').click();
    await region('Log files')
      .getByRole('row', { name: /Queued messages.*precious/ })
      .waitFor();
    await open('policies');
    await button('New policy').click();
    await field('Name', dialog).fill('cap');
    await field('Virtual host', dialog).selectOption('/');
    await field('Pattern', dialog).fill('^precious$');
    await field('Definition', dialog).fill('{"max-length": 1}');
    await button('Create', dialog).click();
    await seen(/2 of 3 messages .*"precious"/, dialog);
    assert.equal((await api('GET', queue)).messages, 3);
    await button('Create', dialog).click();
    await button('Edit cap').waitFor();
    await api('DELETE', '/api/policies/%2F/cap');
    await api('DELETE', queue);
  });

  await step('never overwrites from a dialog that creates', async () => {
    const before = await api('GET', '/api/definitions');
    for (const [address, opener, values] of [
      ['users', 'New user', { Name: 'ann', Password: 'another' }],
      ['users', 'Add permissions for app', { Read: 'nothing' }],
      ['policies', 'New policy', { Name: 'short', Pattern: 'another' }],
      ['policies', 'New operator policy', { Name: 'ceiling', Pattern: 'another' }],
      ['queues', 'New queue', { Name: 'others' }],
      ['exchanges', 'New exchange', { Name: 'shop' }],
      ['nodes', 'New virtual host', { Name: 'shop', Description: 'another' }],
    ]) {
      await open(address);
      await button(opener).click();
      for (const [label, value] of Object.entries(values)) await field(label, dialog).fill(value);
      await button(/^(Create|Save)$/, dialog).click();
      await seen('exists already', dialog);
      await button('Cancel').click();
    }
    assert.deepEqual(await api('GET', '/api/definitions'), before);
  });

  await step('shows a warning of the broker until it is dismissed', async () => {
    const warning = 'the definitions file "shop.json" will reset user "ann" at the next start or reload';
    await page.route('**/api/plans/apply/users/ann', async (route) =>
      route.fulfill({ response: await route.fetch(), headers: { 'X-Millrace-Warning': warning } }),
    );
    await open('users');
    await button('Edit ann').click();
    await button('Save', dialog).click();
    await seen(warning);
    await button('Dismiss').click();
    await page.getByText(warning).waitFor({ state: 'detached' });
    await page.unroute('**/api/plans/apply/users/ann');
  });

  await step('removes permissions', async () => {
    await open('users');
    await button('Edit permissions of ann in shop').click();
    await dialog.getByLabel('Remove all access').check();
    await button('Save', dialog).click();
    await dialog.getByRole('region', { name: 'Plan' }).waitFor();
    await button('Save', dialog).click();
    await row(/^ann monitoring no access/).waitFor();
  });
}
