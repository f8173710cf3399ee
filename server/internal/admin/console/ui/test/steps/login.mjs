// The login form.
import assert from 'node:assert/strict';

export default async function ({ step, page, url, button, field, heading, seen, accessible }) {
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
