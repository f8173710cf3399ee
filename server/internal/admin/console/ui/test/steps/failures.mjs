// A page that fails to render.
import assert from 'node:assert/strict';

export default async function ({ step, page, faults, button, open, heading, seen, accessible }) {
  await step('keeps the navigation when a page fails, and recovers', async () => {
    const fail = async () => {
      await page.route('**/api/audit?*', (route) => route.fulfill({ json: { changes: [{ lsn: 1, time: '', by: {} }] } }));
      await open('');
      await open('audit');
      await seen('The console cannot show this page.');
      await page.unroute('**/api/audit?*');
    };
    await fail();
    await accessible('a failed page');
    await page.getByRole('link', { name: /^Queues/ }).click();
    await heading('Queues');
    await fail();
    await button('Try again').click();
    await heading('Audit trail');
    await fail();
    await open('audit?name=other');
    await seen('No change matches.');
    assert.match(faults.splice(0).join(), /TypeError/);
  });
}
