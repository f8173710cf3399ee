// Many queues.
import assert from 'node:assert/strict';

export default async function ({ step, page, context, broker, url, api, open, measured }) {
  await step('scrolls through 10,000 queues', async () => {
    const queues = Array.from({ length: 10_000 }, (_, i) => ({
      name: `many.${`${i}`.padStart(5, '0')}`,
      vhost: '/',
      durable: true,
      auto_delete: false,
      arguments: {},
    }));
    await api('POST', '/api/definitions', { queues });
    const fresh = await context.newPage();
    await fresh.addInitScript(() => {
      const look = () => {
        if (document.querySelector('.long a')) performance.mark('rows');
        else requestAnimationFrame(look);
      };
      look();
    });
    await fresh.goto(`${url}/#/queues?name=many`);
    await fresh.getByRole('link', { name: 'many.00000' }).waitFor();
    const times = await fresh.evaluate(() => ({
      paint: performance.getEntriesByName('first-contentful-paint')[0]?.startTime ?? 0,
      rows: performance.getEntriesByName('rows')[0]?.startTime ?? 0,
    }));
    measured.push(
      ['first paint', `${times.paint.toFixed(0)} ms`],
      ['first rows of 10,000 queues', `${times.rows.toFixed(0)} ms`],
    );
    const frames = await fresh.evaluate(async () => {
      const times = [];
      let last = performance.now();
      for (let i = 0; i < 120; i++) {
        scrollBy(0, 400);
        await new Promise(requestAnimationFrame);
        const now = performance.now();
        times.push(now - last);
        last = now;
      }
      return times.sort((a, b) => a - b);
    });
    measured.push([
      'frame time while scrolling, median and worst of 120',
      `${frames[60].toFixed(0)} ms, ${frames[119].toFixed(0)} ms`,
    ]);
    await fresh.evaluate(() => scrollTo(0, document.documentElement.scrollHeight));
    await fresh.getByRole('link', { name: 'many.09999' }).waitFor();
    await fresh.close();
  });

  await step('costs little when nothing happens', async () => {
    await open('queues');
    await page.waitForTimeout(2000);
    const before = broker.processorTime();
    await page.waitForTimeout(10_000);
    const percent = ((broker.processorTime() - before) / 10) * 100;
    measured.push(['idle broker with that list open', `${percent.toFixed(2)} % of a CPU`]);
    assert.ok(percent < 20, `the idle broker used ${percent} % of a CPU`);
  });
}
