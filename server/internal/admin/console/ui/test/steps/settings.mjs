// Changes of policies, definitions, bindings and rights show their plan, and overwrite nothing unseen.
import assert from 'node:assert/strict';
import { amqpClient } from '../clients.mjs';

const cap = { pattern: '^q$', 'apply-to': 'queues', definition: { 'max-length': 10 } };

export default async function (test) {
  const { broker, api, dialog, field, open, eventually } = test;
  const depth = async (vhost = '%2F') => (await api('GET', `/api/queues/${vhost}/q`)).messages;
  const own = {
    ...test,
    depth,
    /** grow publishes to the queue q until it has so many messages. */
    async grow(total, vhost = '%2F') {
      await api('PUT', `/api/queues/${vhost}/q`, { durable: true });
      const client = await amqpClient(broker.amqp, 'filler', { vhost: decodeURIComponent(vhost) });
      for (let n = await depth(vhost); n < total; n++) client.publish('', 'q', '{}');
      await eventually(async () => (await depth(vhost)) === total);
      client.close();
    },
    async fill(values) {
      for (const [label, value] of Object.entries(values)) await field(label, dialog).fill(value);
    },
    async chooseFile(definitions) {
      await open('nodes');
      const buffer = Buffer.from(JSON.stringify(definitions));
      await field('Import…').setInputFiles({ name: 'saved.json', mimeType: 'application/json', buffer });
    },
  };
  for (const steps of [policies, imports, topology, rights]) await steps(own);
}

async function policies({ step, page, api, dialog, button, field, open, seen, eventually, accessible, depth, grow, fill }) {
  const newCap = async () => {
    await open('policies');
    await button('New policy').click();
    await fill({ Name: 'cap', Definition: JSON.stringify(cap.definition), Pattern: cap.pattern });
  };

  await step('takes no second Enter as consent to a policy that drops messages', async () => {
    await grow(100);
    await newCap();
    await page.keyboard.press('Enter');
    await seen('90 of 100 messages', dialog);
    await page.keyboard.press('Enter');
    await eventually(() => button('Create', dialog).isEnabled());
    await page.keyboard.press('Enter');
    await field('Pattern', dialog).press('Enter');
    await accessible('the plan of a policy');
    await button('Cancel', dialog).click();
    assert.deepEqual([await depth(), await api('GET', '/api/policies')], [100, []]);
  });

  await step('warns again when the deletion of a stronger policy is reopened', async () => {
    await api('PUT', '/api/policies/%2F/roomy', { ...cap, priority: 1, definition: { 'max-length': 1000 } });
    await api('PUT', '/api/policies/%2F/cap', cap);
    for (const answer of ['Cancel', 'Cancel', 'Delete']) {
      await button('Delete roomy').click();
      await seen('90 of 100 messages', dialog);
      assert.equal(await depth(), 100);
      await button(answer, dialog).click();
    }
    await eventually(async () => (await depth()) === 10);
    await api('DELETE', '/api/policies/%2F/cap');
  });

  await step('asks again if a loss has grown since its plan', async () => {
    await grow(11);
    await newCap();
    await button('Create', dialog).click();
    await seen(/\b1 of 11 messages/, dialog);
    await grow(5011);
    await button('Create', dialog).click();
    await seen(/5,?001 of 5,?011 messages/, dialog);
    assert.equal(await depth(), 5011);
    await button('Create', dialog).click();
    await seen(/Policy created.*5,?001 of 5,?011 messages/s);
    assert.equal(await depth(), 10);
  });

  await step('refuses to save a policy that has changed since its form opened', async () => {
    await button('Edit cap').click();
    await fill({ Priority: '5' });
    const definition = { ...cap.definition, 'dead-letter-exchange': 'letters' };
    await api('PUT', '/api/policies/%2F/cap', { ...cap, definition });
    await button('Save', dialog).click();
    await seen(/changed/, dialog.getByRole('alert'));
    await button('Cancel', dialog).click();
    await button('Edit cap').click();
    await fill({ Priority: '5' });
    await button('Save', dialog).click();
    await seen('would be changed', dialog);
    await button('Save', dialog).click();
    await seen('Policy saved.');
    const saved = await api('GET', '/api/policies/%2F/cap');
    assert.deepEqual([saved.priority, saved.definition], [5, definition]);
    await api('DELETE', '/api/policies/%2F/cap');
  });
}

async function imports({ step, page, api, dialog, button, field, seen, logIn, depth, grow, chooseFile }) {
  const queue = { vhost: '/', durable: true, auto_delete: false, arguments: {} };
  let saved;

  await step('names the target and the loss of an import, each time', async () => {
    for (const vhost of ['prod', 'staging']) await api('PUT', `/api/vhosts/${vhost}`, {});
    await grow(0, 'prod');
    await api('PUT', '/api/policies/prod/cap', cap);
    saved = await api('GET', '/api/definitions/prod');
    await api('DELETE', '/api/policies/prod/cap');
    await grow(100, 'prod');
    await field('Virtual host').selectOption('staging');
    for (const answer of ['Cancel', 'Cancel', 'Import']) {
      await chooseFile(saved);
      await seen('90 of 100 messages', dialog);
      await seen(/^prod$/, dialog.getByRole('region', { name: 'Plan' }));
      assert.equal(await depth('prod'), 100);
      await button(answer, dialog).click();
    }
    await seen(/Definitions imported.*90 of 100 messages/s);
    assert.equal(await depth('prod'), 10);
    await api('DELETE', '/api/policies/prod/cap');
    await grow(100, 'prod');
  });

  await step('imports into a chosen virtual host', async () => {
    await chooseFile(saved);
    await field('Import into', dialog).selectOption('staging');
    await seen(/^staging$/, dialog.getByRole('region', { name: 'Plan' }));
    await button('Import', dialog).click();
    await dialog.waitFor({ state: 'detached' });
    assert.deepEqual([await depth('staging'), await depth('prod')], [0, 100]);
    await field('Virtual host').selectOption('');
  });

  await step('names each part of a file that cannot be imported, and imports none', async () => {
    const before = await api('GET', '/api/definitions');
    await chooseFile({
      queues: [
        { ...queue, name: 'q', arguments: { 'x-max-length': 5 } },
        { ...queue, name: 'imported' },
      ],
      bindings: [{ vhost: '/', source: 'absent', destination: 'q', destination_type: 'queue', routing_key: '', arguments: {} }],
      permissions: [{ vhost: '/', user: 'nobody', configure: '', write: '', read: '' }],
    });
    for (const text of ["no exchange 'absent'", '"nobody" not found', "queue 'q' exists"])
      await seen(text, dialog.getByRole('alert'));
    assert.equal(await button('Import', dialog).count(), 0);
    await button('Cancel', dialog).click();
    assert.deepEqual(await api('GET', '/api/definitions'), before);
  });

  await step('lists what an import skips, before and after', async () => {
    await chooseFile({ queues: [{ ...queue, name: 'imported' }], users: [{ name: 'skipped', password: 'secret', tags: '' }] });
    await field('Import into', dialog).selectOption('staging');
    await seen('Not done: The list "users" would be skipped', dialog);
    await button('Import', dialog).click();
    await seen(/Definitions imported.*"users" skipped/s, page.locator('.notices'));
    await button('Dismiss').click();
  });

  await step('shows the loss of an import to an administrator without permissions there', async () => {
    await api('PUT', '/api/users/outsider', { password: 'guest', tags: 'administrator' });
    await button('Log out').click();
    await logIn('outsider');
    await chooseFile(saved);
    await seen('90 of 100 messages', dialog);
    await button('Cancel', dialog).click();
    assert.equal(await depth('prod'), 100);
    await button('Log out').click();
    await logIn();
    await api('DELETE', '/api/users/outsider');
  });
}

async function topology({ step, page, broker, api, dialog, button, open, heading, seen, eventually, fill }) {
  await step('unbinds one binding, however often its button is clicked', async () => {
    const bindings = '/api/bindings/%2F/e/shop/q/q';
    const keys = async () => (await api('GET', bindings)).map(({ routing_key }) => routing_key).join('');
    await api('PUT', '/api/exchanges/%2F/shop', { type: 'direct' });
    for (const routing_key of 'abcd') await api('POST', bindings, { routing_key });
    await open('queues/%2F/q');
    const unbind = button('Unbind q from shop, key a');
    for (const gap of [80, 400]) {
      await unbind.hover();
      for (const clickCount of [1, 2]) {
        await page.mouse.down({ clickCount });
        await page.mouse.up({ clickCount });
        await page.waitForTimeout(gap); // the pace of the clicks
      }
      await seen('with key "a"', dialog);
      assert.equal(await keys(), 'abcd');
      await button('Cancel', dialog).click();
    }
    await unbind.click();
    await button('Unbind', dialog).dblclick();
    await unbind.waitFor({ state: 'detached' });
    assert.equal(await keys(), 'bcd');
  });

  await step('deletes an exchange and a virtual host after their plans', async () => {
    await open('exchanges/%2F/shop');
    await button('Delete…').click();
    await seen('with key "d" would be deleted', dialog);
    await button('Delete', dialog).click();
    await heading('Exchanges');
    await assert.rejects(api('GET', '/api/exchanges/%2F/shop'), /404/);
    await open('nodes');
    await button('Delete prod').click();
    await seen(/100 messages/, dialog);
    await button('Delete', dialog).click();
    await button('Delete prod').waitFor({ state: 'detached' });
  });

  await step('names the queue that closing a connection deletes', async () => {
    const client = await amqpClient(broker.amqp, 'worker');
    await client.declareTemporaryQueue();
    const temporary = (await api('GET', '/api/queues')).find(({ exclusive }) => exclusive);
    await broker.publish('', temporary.name, 2);
    await open('connections');
    await page.getByRole('link', { name: 'worker' }).click();
    await button('Close…').click();
    await fill({ Reason: 'maintenance' });
    await seen(/exclusive queue .* 2 messages/i, dialog);
    await button('Close connection', dialog).click();
    await heading('Connections');
    await eventually(async () => (await api('GET', '/api/connections')).length === 0);
  });
}

async function rights({ step, api, dialog, button, open, seen, fill }) {
  await step('warns the last administrator who would lock everyone out', async () => {
    await open('users');
    await button('Delete guest').click();
    await seen('The last administrator would be removed', dialog);
    await button('Cancel', dialog).click();
    await button('Edit guest').click();
    await fill({ Tags: '' });
    await button('Save', dialog).click();
    await seen('The last administrator would be removed', dialog);
    await button('Cancel', dialog).click();
    assert.deepEqual((await api('GET', '/api/users/guest')).tags, ['administrator']);
  });

  await step('refuses to save a user or permission that has changed since its form opened', async () => {
    const permission = { configure: '', write: '', read: '' };
    await api('PUT', '/api/users/ann', { password: 'first', tags: 'management' });
    await api('PUT', '/api/permissions/%2F/ann', permission);
    for (const [opener, values, address, change] of [
      ['Edit ann', { Tags: 'management, policymaker' }, '/api/users/ann', { password: 'second', tags: 'management' }],
      ['Edit permissions of ann in /', { Write: '.*' }, '/api/permissions/%2F/ann', { ...permission, read: 'q' }],
    ]) {
      await button(opener).click();
      await fill(values);
      await api('PUT', address, change);
      const changed = await api('GET', address);
      await button('Save', dialog).click();
      await seen(/changed/, dialog.getByRole('alert'));
      await button('Cancel', dialog).click();
      assert.deepEqual(await api('GET', address), changed);
    }
    await button('Edit ann').click();
    await fill({ Tags: 'management, policymaker' });
    await button('Save', dialog).click();
    await seen('User saved.');
    assert.deepEqual((await api('GET', '/api/whoami', undefined, 'ann:second')).tags, ['management', 'policymaker']);
  });
}
