// The end of a session.
import assert from 'node:assert/strict';

export default async function ({ step, context, url, button }) {
  await step('logs out', async () => {
    await button('Log out').click();
    await button('Log in').waitFor();
    assert.equal((await context.request.get(`${url}/api/whoami`)).status(), 401);
  });
}
