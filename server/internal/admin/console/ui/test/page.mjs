// A broker, a browser page on its console, and the helpers that steps use. Chromium comes from CHROMIUM or the PATH.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { chromium } from 'playwright-core';
import { startBroker } from './broker.mjs';

const axe = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');
const timeout = 30_000; // ms

const launch = () =>
  chromium.launch({
    executablePath: process.env.CHROMIUM ?? execFileSync('which', ['chromium'], { encoding: 'utf8' }).trim(),
    args: [
      '--disable-gpu',
      '--disable-quic',
      '--no-first-run',
      '--disable-background-networking',
      '--disable-component-update',
      '--disable-sync',
    ],
  });

/** eventually polls until check returns a truthy value, and returns that. */
async function eventually(check) {
  for (const deadline = Date.now() + timeout; Date.now() < deadline; await pause(100)) {
    const result = await check();
    if (result) return result;
  }
  throw new Error(`timed out waiting for ${check}`);
}

export async function openConsole(program, start = startBroker) {
  const broker = await start(resolve(program));
  const { url, api } = broker;
  const browser = await launch();
  const context = await browser.newContext({ viewport: { width: 1440, height: 1000 }, locale: 'en-GB' });
  context.setDefaultTimeout(timeout);
  const page = await context.newPage();
  const measured = []; // pairs of a description and a value, printed at the end
  const faults = []; // errors in the page; each fails the current step
  page.on('pageerror', (fault) => faults.push(fault.stack));
  page.on('console', (message) => {
    if (message.type() === 'error' && !message.text().includes('status of 4')) faults.push(message.text());
  });
  page.on('dialog', (dialog) => faults.push(`a script in a name ran: ${dialog.message()}`));

  let failed = 0;
  async function step(name, run) {
    const began = performance.now();
    try {
      await run();
      assert.deepEqual(faults, []);
      console.log(`ok    ${name} (${((performance.now() - began) / 1000).toFixed(1)} s)`);
    } catch (fault) {
      failed++;
      faults.length = 0;
      const screenshot = join(tmpdir(), `console-failed-${failed}.png`);
      await page.screenshot({ path: screenshot });
      console.log(`FAIL  ${name}: ${fault.stack}\n      screenshot: ${screenshot}`);
      await page.keyboard.press('Escape'); // an open dialog would block the next step
    }
  }

  /** accessible checks the page with axe-core, in light and dark. */
  async function accessible(what) {
    // evaluate is not subject to the page's Content-Security-Policy
    if (!(await page.evaluate(() => 'axe' in globalThis))) await page.evaluate(axe);
    for (const colorScheme of ['light', 'dark']) {
      await page.emulateMedia({ colorScheme });
      const { violations } = await page.evaluate(() => globalThis.axe.run());
      const texts = violations.map(
        ({ id, nodes }) => `${id}: ${nodes.map((node) => `${node.html}\n  ${node.failureSummary}`).join('\n')}`,
      );
      assert.deepEqual(texts, [], `${what}, ${colorScheme}`);
    }
    await page.emulateMedia({ colorScheme: 'light' });
  }

  const button = (name, within = page) => within.getByRole('button', { name, exact: typeof name === 'string' });
  const field = (label, within = page) => within.getByLabel(label, { exact: true });
  return {
    broker,
    url,
    api,
    context,
    page,
    measured,
    faults,
    step,
    accessible,
    eventually,
    button,
    /** press uses a button by keyboard, once it is enabled. */
    async press(name, within) {
      await eventually(() => button(name, within).isEnabled());
      await button(name, within).press('Enter');
    },
    field,
    dialog: page.getByRole('dialog'),
    region: (name) => page.getByRole('region', { name, exact: typeof name === 'string' }),
    row: (name) => page.getByRole('row', { name }),
    open: (address) => page.goto(`${url}/#/${address}`),
    heading: (name) => page.getByRole('heading', { level: 1, name }).waitFor(),
    seen: (text, within = page) => within.getByText(text).filter({ visible: true }).first().waitFor(),
    async logIn(user = 'guest') {
      await field('Username').fill(user);
      await field('Password').fill('guest');
      await button('Log in').click();
      await button('Log out').waitFor();
    },
    async close() {
      await browser.close();
      measured.push(['broker shutdown', `${(await broker.stop()).toFixed(0)} ms`]);
      for (const [what, value] of measured) console.log(`${what}: ${value}`);
      if (failed) process.exitCode = 1;
    },
  };
}
