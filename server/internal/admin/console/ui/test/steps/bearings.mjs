// A page, a plan or a notice says where it applies, and what to do next. These steps need a login, and a broker of their own.
import assert from 'node:assert/strict';

export default async function ({ step, page, api, dialog, button, field, region, row, heading, open, seen, logIn, accessible }) {
  const plan = region('Plan');
  const picker = field('Virtual host', page.locator('header'));
  const all = { configure: '.*', write: '.*', read: '.*' };
  const cancel = async () => {
    await button('Cancel', dialog).click();
    await dialog.waitFor({ state: 'detached' });
  };
  for (const host of ['live', 'trial']) {
    await api('PUT', `/api/vhosts/${host}`, {});
    await api('PUT', `/api/permissions/${host}/guest`, all);
    await api('PUT', `/api/queues/${host}/letters`, { durable: true });
    for (const routing_key of ['letters', 'nowhere']) {
      const message = { properties: { delivery_mode: 2 }, routing_key, payload: 'hello', payload_encoding: 'string' };
      await api('POST', `/api/exchanges/${host}/amq.default/publish`, message);
    }
  }
  await page.reload();

  await step('a list over several virtual hosts names that of each message', async () => {
    for (const address of ['search?q=hello&queue=letters', 'search?kind=unroutable']) {
      await open(address);
      for (const host of ['live', 'trial']) await row(new RegExp(`(letters|unroutable) in ${host}`)).waitFor();
    }
  });

  await step('a rescue that would deliver nothing says what is missing', async () => {
    await open('search?kind=unroutable&vhost=live');
    await button('Rescue…').click();
    await seen('left unroutable', plan);
    await seen('bind a queue first', dialog);
    await cancel();
  });

  await step('the header never names another virtual host than that of the page', async () => {
    for (const address of ['exchanges/live/amq.topic', 'queues/live/letters/messages', 'queues/live/letters']) {
      await open(address);
      await heading(address.split('/')[2]);
      await seen('in live', page.locator('.head'));
    }
    await picker.selectOption('trial');
    await heading('Queues');
    await page.goBack();
    await heading('letters');
    assert.equal(await picker.inputValue(), 'live');
    await picker.selectOption('');
  });

  await step('a built-in exchange has no button to delete it', async () => {
    await open('exchanges/live/amq.topic');
    await heading('amq.topic');
    assert.equal(await button('Delete…').count(), 0);
  });

  await step('a plan lists only the filters that are set', async () => {
    await open('queues/live/letters/messages?text=hello');
    await button('Discard all…').click();
    await seen('1 message would be discarded', plan);
    assert.deepEqual(await plan.locator('dl p').allInnerTexts(), ['text "hello"']);
    await cancel();
  });

  await step("a result names its queue and virtual host, and its undo has the browser's time", async () => {
    await open('queues/trial/letters');
    await button('Purge…').click();
    await button('Purge 1 message', dialog).click();
    await seen('Purge queue "letters" · virtual host trial', page.locator('.notice'));
    await accessible('a result');
    await button('Undo…').click();
    await seen('1 message would be restored', plan);
    assert.match(await dialog.locator('h2').textContent(), /\(record \d+, (\d+ \w+ )?\d\d:\d\d:\d\d\)$/);
    await cancel();
  });

  await step('an outdated form says how to go on', async () => {
    const set = (limit) => api('PUT', '/api/policies/live/cap', { pattern: '^letters$', definition: { 'max-length': limit } });
    await set(10);
    await open('policies');
    await button(/^Edit/, row(/^cap/)).click();
    await field('Pattern', dialog).waitFor();
    await set(20);
    await button('Save', dialog).click();
    await seen('open the form again', dialog);
    await cancel();
  });

  await step('a search says that it leaves out what is older than the permission', async () => {
    await api('PUT', '/api/users/newcomer', { password: 'guest', tags: 'management' });
    await api('PUT', '/api/permissions/live/newcomer', all);
    await button('Log out').click();
    await logIn('newcomer');
    await open('search?q=hello');
    await seen('older than your permission', region('Results'));
  });
}
