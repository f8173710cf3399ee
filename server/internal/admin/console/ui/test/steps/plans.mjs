// The plan dialog confirms only what is on the screen. These steps need nothing but a login.
import assert from 'node:assert/strict';

export default async function ({
  step,
  page,
  broker,
  api,
  faults,
  dialog,
  button,
  field,
  region,
  heading,
  open,
  seen,
  accessible,
  eventually,
}) {
  const address = '/api/queues/%2F/planned';
  const depth = async (queue = 'planned') => (await api('GET', `/api/queues/%2F/${queue}`)).messages;
  const fill = async (n) => {
    await api('DELETE', `${address}/contents`);
    await broker.publish('', 'planned', n);
    await seen(`${n} ready`);
  };
  const ready = (name) => button(name, dialog).click({ trial: true });
  const closed = () => dialog.waitFor({ state: 'detached' });
  let applies = 0;
  const countApply = (request) => request.url().includes('/api/plans/apply/') && applies++;
  page.on('request', countApply);
  for (const queue of ['planned', 'planned-to']) await api('PUT', `/api/queues/%2F/${queue}`, { durable: true });
  await open('queues/%2F/planned');

  await step('a purge leaves the messages that arrive after its plan', async () => {
    await fill(3);
    await button('Purge…').click();
    await ready('Purge 3 messages');
    await accessible('a plan');
    await broker.publish('', 'planned', 2);
    await button('Purge 3 messages', dialog).click();
    await seen('3 messages purged');
    assert.equal(await depth(), 2);
  });

  await step('applies nothing if the loss has grown, and offers to accept further growth', async () => {
    await button('Delete…').click();
    await ready('Delete');
    await broker.publish('', 'planned', 3);
    await button('Delete', dialog).click();
    await seen('the plan no longer holds', dialog);
    await seen('5 messages', region('Plan'));
    await accessible('a changed plan');
    assert.equal(await depth(), 5);
    await dialog.getByLabel('Go ahead even if these counts grow further').check();
    await broker.publish('', 'planned', 2);
    await button('Delete', dialog).click();
    await seen('7 messages', page.locator('.notice'));
    await heading('Queues');
    await api('PUT', address, { durable: true });
    await open('queues/%2F/planned');
  });

  await step('a held key and further clicks do not confirm a plan that replaces another', async () => {
    await fill(1);
    await button('Delete…').click();
    await ready('Delete');
    await broker.publish('', 'planned', 1);
    applies = 0;
    await button('Delete', dialog).focus();
    await page.keyboard.down('Enter');
    await seen('the plan no longer holds', dialog);
    await ready('Delete');
    await button('Delete', dialog).focus();
    await page.keyboard.down('Enter'); // a repeat, since the key is still down
    await page.keyboard.up('Enter');
    await button('Delete', dialog).hover();
    await page.mouse.down({ clickCount: 2 });
    await page.mouse.up({ clickCount: 2 });
    await button('Cancel', dialog).click();
    await closed();
    assert.deepEqual([applies, await depth()], [1, 2]);
  });

  await step('a plan cannot be confirmed at the moment when it appears, nor by Enter in a field', async () => {
    applies = 0;
    await button('Move…').click();
    await dialog.evaluate((element) =>
      new MutationObserver((_, observer) => {
        if (!element.querySelector('.plan')) return;
        observer.disconnect();
        element.querySelector('[type=submit]').click();
      }).observe(element, { childList: true, subtree: true }),
    );
    await field('Queue', dialog).fill('planned-to');
    await ready('Move');
    await field('Queue', dialog).press('Enter');
    await button('Cancel', dialog).click();
    await closed();
    assert.deepEqual([applies, await depth()], [0, 2]);
  });

  await step('a changed field withdraws the plan', async () => {
    await button('Move…').click();
    await field('Queue', dialog).fill('planned-to');
    await ready('Move');
    await field('Limit', dialog).fill('0');
    assert.ok(!(await dialog.getByText('2 messages').count()));
    await seen('The limit must be at least 1.', dialog);
    await field('Limit', dialog).fill('1');
    await button('Move', dialog).click();
    await closed();
    assert.deepEqual([await depth(), await depth('planned-to')], [1, 1]);
  });

  await step('confirms nothing without a plan', async () => {
    applies = 0;
    await page.route('**/api/plans/**', (route) => route.fulfill({ status: 503, json: { reason: 'no leader' } }), { times: 1 });
    await button('Purge…').click();
    await seen('no leader', dialog);
    assert.equal(await button(/^Purge/, dialog).count(), 0);
    await button('Plan again', dialog).click();
    await ready('Purge 1 message');
    assert.equal(applies, 0);
    assert.match(await eventually(() => faults.pop()), /status of 503/);
  });

  await step('calls the result unknown if the connection is lost during an apply', async () => {
    await page.route('**/api/plans/apply/**', (route) => route.fulfill({ body: '{"progress":"half"}\n' }), { times: 1 });
    await button('Purge 1 message', dialog).click();
    await seen('the result is unknown', dialog);
    await button('Cancel', dialog).click();
  });

  page.off('request', countApply);
  await open('queues');
  for (const queue of ['planned', 'planned-to']) await api('DELETE', `/api/queues/%2F/${queue}`);
}
