// The login form.
import assert from 'node:assert/strict';

export default async function ({ step, page, url, api, context, button, field, heading, seen, accessible }) {
  await step('names the tag that a user lacks', async () => {
    await api('PUT', '/api/users/untagged', { password: 'right', tags: '' });
    await page.goto(url);
    await field('Username').fill('untagged');
    await field('Password').fill('right');
    await button('Log in').click();
    await seen('This user needs one of the tags management, policymaker, monitoring or administrator.');
    assert.deepEqual(await context.cookies(), []);
    await api('DELETE', '/api/users/untagged');
  });

  await step('logs in, and keeps no password in the page', async () => {
    await page.goto(url);
    await field('Username').fill('guest');
    await field('Password').fill('wrong');
    await accessible('the login');
    await button('Log in').click();
    await seen('Login failed');
    await field('Password').fill('guest');
    await button('Log in').click();
    await heading('Overview');
    assert.equal(await page.evaluate(() => document.cookie), '');
  });
}
