// Hostile names, the keyboard, labels and contrast.
import assert from 'node:assert/strict';

export default async function ({ step, page, api, dialog, button, field, open, heading, seen, accessible }) {
  await step('shows names and messages as text, whatever they are', async () => {
    const names = ['<img src=x onerror=alert(1)>', '\u202eevil\u0000\u001b[31m', '🐎'.repeat(63), 'a/b?c#d%2F', "'; --"];
    for (const name of names) {
      const address = `queues/%2F/${encodeURIComponent(name)}`;
      await api('PUT', `/api/${address}`, {});
      await open(address);
      await button('Publish').click();
      await field('Body', dialog).fill('</pre><script>alert(2)</script>\u202e');
      await button('Publish', dialog).click();
      await seen('1 ready');
      await button(/^Browse the first/).click();
      await page.locator('.messages summary').click();
      await seen('</pre><script>alert(2)</script>');
    }
    await open('queues');
    await seen('<img src=x onerror=alert(1)>');
    assert.equal(await page.locator('img, main script').count(), 0);
    for (const name of names) await api('DELETE', `/api/queues/%2F/${encodeURIComponent(name)}`);
  });

  await step('works with the keyboard alone', async () => {
    await open('');
    await heading('Overview');
    await page.keyboard.press('/');
    await page.keyboard.type('othe');
    await page.getByRole('option', { name: 'others' }).waitFor();
    await page.keyboard.press('Enter');
    await heading('others');
    await button('Publish').focus();
    await page.keyboard.press('Enter');
    await dialog.waitFor();
    await page.keyboard.press('Escape');
    await dialog.waitFor({ state: 'detached' });
    assert.equal(await page.evaluate(() => document.activeElement?.textContent), 'Publish');
  });

  await step('has labels and contrast on every page', async () => {
    for (const [address, title] of [
      ['queues', 'Queues'],
      ['queues/%2F/orders', 'orders'],
      ['exchanges', 'Exchanges'],
      ['exchanges/%2F/shop?try=key&key=order.x', 'shop'],
      ['connections', 'Connections'],
      ['log', 'Search'],
      ['users', 'Users'],
      ['policies', 'Policies'],
      ['nodes', 'millrace'],
    ]) {
      await open(address);
      await heading(title);
      await page.waitForTimeout(400); // the lists come a moment after the title
      await accessible(title);
    }
    await open('queues');
    await button('New queue').click();
    await accessible('a dialog');
    await page.keyboard.press('Escape');
  });
}
