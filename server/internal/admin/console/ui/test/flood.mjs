// Plays a dead-letter incident as a user with rights on two queues, while a neighbour's flood keeps the history short.
// Usage: node test/flood.mjs PROGRAM
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { startBroker } from './broker.mjs';
import { amqpClient } from './clients.mjs';
import { openConsole } from './page.mjs';

const [program] = process.argv.slice(2);
if (!program) throw new Error('usage: node test/flood.mjs PROGRAM');
const flags = ['--segment-size=1MiB', '--retain-bytes=4MiB', '--checkpoint-every=250ms', '--stream=127.0.0.1:0'];
const test = await openConsole(program, (path) => startBroker(path, flags));
const { broker, api, page, step, eventually, button, press, field, dialog, region, row, open, seen, accessible } = test;

const orders = Array.from({ length: 100 }, (_, n) => `{"order":${n}}`);
const hasLength = (queue, n) => eventually(async () => (await api('GET', `/api/queues/%2F/${queue}`)).messages === n);

async function contents(queue) {
  const all = await api('POST', `/api/queues/%2F/${queue}/get`, { count: 1000, ackmode: 'ack_requeue_true', encoding: 'auto' });
  return all.map(({ payload }) => payload);
}

/** outliveHistory waits until the flood has pushed the present out of the history. */
function outliveHistory() {
  const now = Date.now();
  return eventually(
    async () => Date.parse((await api('GET', '/api/log/stat?by=kind&key=none')).history_gap?.complete_since) > now,
  );
}

async function fill() {
  await api('PUT', '/api/users/on-call', { password: 'guest', tags: 'management' });
  await api('PUT', '/api/permissions/%2F/on-call', { configure: '', write: '^(work|dead)$', read: '^(work|dead)$' });
  await api('PUT', '/api/queues/%2F/dead', {});
  await api('PUT', '/api/queues/%2F/work', { arguments: { 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'dead' } });
  const client = await amqpClient(broker.amqp, 'broken');
  await client.consume('work', { rejects: true });
  for (const body of orders) client.publish('', 'work', body);
  await hasLength('dead', orders.length);
  client.close();
}

/** startFlood sends 4 MB a second through another virtual host, and returns the function that stops it. */
async function startFlood() {
  await api('PUT', '/api/vhosts/neighbour', {});
  await api('PUT', '/api/queues/neighbour/flood', {});
  const client = await amqpClient(broker.amqp, 'flood', { vhost: 'neighbour' });
  await client.consume('flood');
  const timer = setInterval(() => client.publish('', 'flood', randomBytes(100_000)), 25);
  return () => {
    clearInterval(timer);
    client.close();
  };
}

let stopFlood;
try {
  await fill();
  stopFlood = await startFlood();
  await outliveHistory();
  await open('queues/%2F/dead/messages');
  await test.logIn('on-call');

  await step('a discard is found and undone in another tab, after the history has moved on', async () => {
    await row(/rejected work 100/).waitFor();
    await press('Discard all…');
    await press('Discard 100 messages', dialog);
    await seen('100 messages', region('Your changes'));
    await outliveHistory();
    const other = await test.context.newPage();
    await other.goto(`${test.url}/`);
    await other.getByRole('link', { name: 'Audit trail' }).click();
    await press('Undo: queue.discard, dead, 100 messages', other);
    await press('Restore 100 messages', other);
    await seen('undone', other);
    await other.close();
    assert.deepEqual(await contents('dead'), orders);
  });

  await step('a filter that is probably misread is named, and a time range narrows the choice', async () => {
    await field('Selector').fill('tenant-id IS NULL');
    await press('Show');
    await press('Discard all…');
    await dialog.locator('.warning', { hasText: 'tenant-id' }).first().waitFor();
    await press('Cancel', dialog);
    await field('Selector').fill('');
    await field('Arrived until').fill('2020-01-01T00:00');
    await press('Show');
    await seen('No message matches.');
    await field('Arrived until').fill('');
    await press('Show');
  });

  await step('a few are retried slowly, and the undo leaves finished work alone', async () => {
    await press('Retry rejected, work');
    await field('Limit').fill('10');
    await field('Messages per second').fill('5');
    await seen('10 messages would be routed to queue "work".', dialog);
    await accessible('a limited retry');
    await press('Retry 10 messages', dialog);
    await seen('10 messages retried.');
    await api('POST', '/api/queues/%2F/work/get', { count: 3, ackmode: 'ack_requeue_false', encoding: 'auto' });
    await outliveHistory();
    await press(/^Undo: queue.retry, dead, 10 messages/);
    await seen('3 messages would be skipped because consumers have finished', dialog);
    await dialog.getByRole('checkbox').check();
    await button('Restore 10 messages', dialog).waitFor();
    await dialog.getByRole('checkbox').uncheck();
    await press('Restore 7 messages', dialog);
    await hasLength('work', 0);
  });

  await step('the rest is retried, and each order arrives once', async () => {
    await row(/rejected work 97/).waitFor();
    await press('Retry all…');
    await press('Retry 97 messages', dialog);
    await seen('The queue is empty.');
    assert.deepEqual(await contents('work'), orders.slice(3));
  });

  await step('the audit trail has only the own changes', async () => {
    await open('audit');
    await row(/queue.discard dead .* undone/).waitFor();
    assert.equal(await row(/guest|neighbour/).count(), 0);
    await accessible('the audit trail');
    for (const width of [390, 1440]) {
      await page.setViewportSize({ width, height: 1000 });
      await eventually(() => page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
    }
  });

  await step('pages say how far back the history reaches', async () => {
    await open('search?q=order');
    await seen('The history reaches back only to');
    await accessible('an incomplete search');
    await open('queues/%2F/work');
    await seen('History reaches back');
    await open('');
    await seen(/^undo .*, audit trail /);
  });

  await step('a user undoes their own purge; an administrator sees all changes, and undoes one there', async () => {
    const purge = () => api('DELETE', '/api/queues/%2F/work/contents', undefined, 'on-call:guest');
    await purge();
    await open('queues/%2F/work');
    await press('Undo last loss…');
    await press('Restore 97 messages', dialog);
    await hasLength('work', 97);
    await purge();
    await open('audit');
    await button(/^Undo: queue.purge, work/).waitFor();
    await press('Log out');
    await test.logIn();
    await row(/user.put on-call/).waitFor();
    await press(/^Undo: queue.purge, work/);
    await press('Restore 97 messages', dialog);
    await row(/queue.purge work .* undone/)
      .nth(1)
      .waitFor();
  });

  await step('one message of a bundle is ticked and downloaded alone', async () => {
    const { port } = (await api('GET', '/api/overview')).listeners.find(({ protocol }) => protocol === 'stream');
    await broker.bench('--protocol=stream', `--stream-address=127.0.0.1:${port}`, '--publish-only', '--messages=20', '--size=20');
    const { name } = (await api('GET', '/api/queues')).find(({ type }) => type === 'stream');
    await open(`queues/%2F/${name}/messages`);
    const box = page.getByRole('checkbox', { name: /offset 5$/ });
    await box.check();
    const [record] = (await box.getAttribute('aria-label')).match(/record \d+,/);
    assert.ok((await page.getByRole('checkbox', { name: record }).count()) > 1, 'the messages share no record');
    assert.equal(await page.getByRole('checkbox', { checked: true }).count(), 1);
    await press('Download 1 selected…');
    await button('Download 1 message', dialog).waitFor();
    const saved = page.waitForEvent('download');
    await press('Download 1 message', dialog);
    assert.equal(JSON.parse(readFileSync(await (await saved).path(), 'utf8')).offset, 5);
  });
} finally {
  stopFlood?.();
  await test.close();
}
