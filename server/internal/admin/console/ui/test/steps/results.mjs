// The result of an action says what was done, and leads to its undo and to the rest. These steps need nothing but a login.
import assert from 'node:assert/strict';

export default async function ({ step, page, api, dialog, button, field, region, row, open, seen, heading, eventually }) {
  const plan = region('Plan');
  const notice = page.getByRole('status').locator('.notice');
  const address = (queue) => `/api/queues/%2F/${queue}`;
  const declare = (queue, rules = {}) => api('PUT', address(queue), { durable: true, arguments: rules });
  const depths = (...queues) => Promise.all(queues.map(async (queue) => (await api('GET', address(queue))).messages));
  const confirm = async (name) => {
    await button(name, dialog).click();
    await dialog.waitFor({ state: 'detached' });
  };
  const fill = async (queue) => {
    await declare(queue);
    const message = (n) => ({
      properties: { delivery_mode: 2 },
      routing_key: queue,
      payload: `${n}`,
      payload_encoding: 'string',
    });
    await Promise.all(Array.from({ length: 100 }, (_, n) => api('POST', '/api/exchanges/%2F/amq.default/publish', message(n))));
    await open(`queues/%2F/${queue}`);
    await heading(queue);
  };
  const take = async (queue) =>
    (await api('POST', `${address(queue)}/get`, { count: 200, ackmode: 'ack_requeue_false', encoding: 'auto' })).map(
      ({ payload }) => Number(payload),
    );
  const assertEachOnce = (numbers) =>
    assert.deepEqual(
      numbers.toSorted((a, b) => a - b),
      [...Array(100).keys()],
    );
  const replayTo = async (queue, rules) => {
    await declare(queue, rules);
    await button('Replay…').click();
    await field('Queue', dialog).fill(queue);
  };

  await step('each of two moves has its own undo in the audit trail', async () => {
    await fill('mover');
    for (const [to, limit] of Object.entries({ first: '10', second: '20' })) {
      await declare(to);
      await button('Move…').click();
      await field('Queue', dialog).fill(to);
      await field('Limit', dialog).fill(limit);
      await confirm('Move');
    }
    await open('audit');
    await button(/^Undo/, row(/queue.move mover .*20 messages/)).click();
    await confirm('Restore 20 messages');
    assert.deepEqual(await depths('mover', 'first', 'second'), [90, 10, 0]);
    await row(/queue.move mover .*20 messages.* undone/).waitFor();
    await button(/^Undo/, row(/queue.move mover .*10 messages/)).click();
    await confirm('Restore 10 messages');
    assert.deepEqual(await depths('mover', 'first', 'second'), [100, 0, 0]);
  });

  await step("the audit trail undoes a policy's loss", async () => {
    await fill('capped');
    await api('PUT', '/api/policies/%2F/cap', { pattern: '^capped$', definition: { 'max-length': 10 } });
    await seen('10 ready');
    await open('audit');
    await button(/^Undo/, row(/policy.put cap /)).click();
    await confirm('Restore 90 messages');
    assert.deepEqual(await depths('capped'), [100]);
  });

  await step('a replay stops at a length limit, and says so before and after', async () => {
    await fill('source');
    await replayTo('short', { 'x-max-length': 30 });
    await seen(/70 messages would be left out/, plan);
    await confirm('Replay 30 messages');
    await seen(/30 messages replayed.*70 messages left out/s, notice);
    assert.deepEqual(await depths('short'), [30]);
  });

  await step('a replay into a full queue says how many arrived, and the rest has no duplicates', async () => {
    await replayTo('full', { 'x-max-length': 60, 'x-overflow': 'reject-publish' });
    await confirm(/^Replay \d+/);
    await seen(/Not all was done.*60 messages/s, notice);
    const arrived = await take('full');
    await button('Do the rest…').click();
    await confirm('Replay 40 messages');
    assertEachOnce([...arrived, ...(await take('full'))]);
  });

  await step('a replay whose answer is lost in the background can be confirmed again, and sends no duplicates', async () => {
    const { promise: left, resolve: leave } = Promise.withResolvers();
    const loseAnswer = async (route) => {
      await Promise.all([route.fetch().then((answer) => answer.text()), left]);
      await route.fulfill({ body: '' });
    };
    await page.route('**/api/plans/apply/**', loseAnswer, { times: 1 });
    await replayTo('unanswered');
    await button('Replay 100 messages', dialog).click();
    await confirm('Continue in the background');
    leave();
    await seen('the result is unknown', notice);
    await button('Show the plan…').click();
    await confirm('Replay 100 messages');
    await seen('100 messages skipped: already sent there', notice);
    assertEachOnce(await take('unanswered'));
  });

  await step('a stopped replay has the exact count, and the rest follows', async () => {
    await replayTo('slow');
    await field('Messages per second', dialog).fill('10');
    await confirm('Replay 100 messages');
    await button('Stop').click();
    await seen(/^Stopped\./, notice);
    const arrived = await take('slow');
    assert.match(await notice.innerText(), new RegExp(`^${arrived.length} messages? `, 'm'));
    await button('Do the rest…').click();
    await confirm(`Replay ${100 - arrived.length} messages`);
    await eventually(async () => (await depths('slow'))[0] === 100 - arrived.length);
    await button('Stop').waitFor({ state: 'detached' });
    assertEachOnce([...arrived, ...(await take('slow'))]);
  });
}
