// Charts of the broker's history. The queue grows in two stages with other steps between them, so no step waits for time to pass.
import assert from 'node:assert/strict';
import { amqpClient } from '../clients.mjs';

const queue = '/api/queues/%2F/growing';

/** beginGrowth publishes the first 100 messages. */
export async function beginGrowth({ api, broker }) {
  await api('PUT', queue, {});
  await broker.publish('', 'growing', 100);
}

/** continueGrowth publishes 200 more and adds a policy. The broker must restart between this and the steps. */
export async function continueGrowth({ api, broker }) {
  await broker.publish('', 'growing', 200);
  await api('PUT', '/api/policies/%2F/growing', { pattern: '^growing$', definition: { 'max-length': 5000 } });
}

/** markFirstChart runs in a new page. It records when the first line of a chart is rendered, and its shape. */
function markFirstChart() {
  new MutationObserver((_, observer) => {
    const line = document.querySelector('.chart g:has(.area) .line');
    if (!line) return;
    globalThis.firstChart = { elapsed: performance.now(), path: line.getAttribute('d') };
    observer.disconnect();
  }).observe(document, { childList: true, subtree: true });
}

export default async function ({
  step,
  page,
  context,
  broker,
  url,
  api,
  button,
  region,
  open,
  heading,
  seen,
  eventually,
  accessible,
  measured,
}) {
  const chart = region('History').getByRole('slider');
  /** pointAt returns the position of a time within the chart. */
  const pointAt = async (at, { from, to }) => ({ x: ((at - from) / (to - from)) * (await chart.boundingBox()).width, y: 100 });
  const samples = () => api('GET', '/api/charts/%2F/growing?age=600');

  await step('shows growth from before the page was opened, and before a restart, at once', async () => {
    const fresh = await context.newPage();
    await fresh.addInitScript(markFirstChart);
    const answered = fresh.waitForResponse(/\/api\/charts\//);
    await fresh.goto(`${url}/#/queues/%2F/growing`);
    const { times, ready, marks } = await (await answered).json();
    const restart = marks.findLast(({ kind }) => kind === 'start').at;
    assert.ok(times[ready.indexOf(100)] < restart, `no depth of 100 before the restart: ${ready}`);
    assert.equal(ready.at(-1), 300);

    await fresh.getByRole('slider').waitFor();
    const { elapsed, path } = await fresh.evaluate(() => globalThis.firstChart);
    const heights = [...path.matchAll(/,([\d.]+)/g)].map(([, y]) => 100 - Number(y));
    const drawn = heights.map((height) => Math.round((height / heights.at(-1)) * 300));
    assert.deepEqual(drawn, ready, 'the first render must show the first response');
    measured.push(["a queue's history after a restart, from navigation to chart", `${elapsed.toFixed(0)} ms`]);
    await fresh.close();
  });

  await step('marks purges, consumers and policy changes while the page is open', async () => {
    await open('queues/%2F/growing');
    await chart.waitFor();
    await api('DELETE', `${queue}/contents`);
    const client = await amqpClient(broker.amqp, 'worker');
    await client.consume('growing');
    await region('History')
      .getByText(/^Events/)
      .click();
    for (const text of ['Purged 300 messages', '1 consumer started', 'Policy changed', 'Broker started'])
      await seen(text, region('History').getByRole('list'));
    client.close();
    await eventually(async () => {
      await chart.locator('.glyph.purge').hover({ force: true }); // the mark moves as time passes
      return page.getByRole('tooltip').getByText('Purged 300 messages').isVisible();
    });
    await accessible('a chart');
    await button(/^Open just before: .*300 messages/).click();
    await seen('300 messages', region('Depth'));
  });

  await step('opens a queue as of a click on its chart, or on that of the overview', async () => {
    const now = await samples();
    const when = now.times[Math.round((now.ready.indexOf(100) + now.ready.lastIndexOf(100)) / 2)];
    await open('queues/%2F/growing');
    await seen('0 ready', region('Now'));
    await chart.click({ position: await pointAt(when, await samples()) });
    await seen('100 messages', region('Depth'));

    await open('');
    await heading('Overview');
    await chart.click({ position: await pointAt(when, await samples()) });
    await region(/^Deepest queues/)
      .getByRole('row', { name: 'growing 100 0' })
      .getByRole('link')
      .click();
    await seen('100 messages', region('Depth'));
  });

  await step('remembers the time range, and says when the log does not reach that far', async () => {
    await button('7d').click();
    const asked = page.waitForRequest(/\/api\/charts\/.*age=604800/);
    await open('queues/%2F/growing?at=2020-01-01T00:00:00Z');
    await page.reload();
    await asked;
    await seen('The log does not go back to');
    assert.equal(await button('7d').getAttribute('aria-pressed'), 'true');
    await button('10m').click();
  });
}
