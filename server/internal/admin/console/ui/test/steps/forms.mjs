// Binding, publishing, filtering and the readings of the search box.
import assert from 'node:assert/strict';
import { mqttClient } from '../clients.mjs';

export default async function ({
  step,
  page,
  broker,
  api,
  dialog,
  button,
  field,
  region,
  row,
  open,
  heading,
  seen,
  accessible,
  eventually,
}) {
  const search = async (text) => {
    await field('Search for').fill(text);
    await page.keyboard.press('Enter');
  };

  await step('binds a queue from its page, by keyboard', async () => {
    await api('PUT', '/api/queues/%2F/invoices', { durable: true });
    await open('queues/%2F/invoices');
    await button('Bind…').press('Enter');
    await dialog.waitFor();
    await page.keyboard.type('amq.direct');
    await page.keyboard.press('Tab');
    await page.keyboard.type('invoice.due\n');
    await seen('invoice.due', region('Bindings'));
  });

  await step('publishes with every property', async () => {
    const properties = {
      message_id: "it's-7",
      correlation_id: 'c',
      reply_to: 'r',
      type: 't',
      priority: 0,
      expiration: '600000',
      timestamp: 1767366245,
      content_type: 'text/plain',
      content_encoding: 'identity',
      user_id: 'guest',
      app_id: 'billing',
      cluster_id: 'eu',
    };
    await button('Publish').click();
    await dialog.getByText('More properties').press('Enter');
    for (const [name, value] of Object.entries(properties)) await dialog.locator(`[name=${name}]`).fill(`${value}`);
    await field('Body', dialog).fill(btoa('overdue'));
    await field('Body is', dialog).selectOption('base64');
    await accessible('all properties');
    await button('Publish', dialog).click();
    await seen('1 ready');
    const [message] = await api('POST', '/api/queues/%2F/invoices/get', {
      count: 1,
      ackmode: 'ack_requeue_true',
      encoding: 'auto',
    });
    assert.equal(message.payload, 'overdue');
    for (const [name, value] of Object.entries(properties)) assert.equal(message.properties[name], value);
  });

  await step('filters a list by a regular expression', async () => {
    await open('queues?name=^inv.*s$');
    await seen('No matches');
    await field('Regex').press('Space');
    await row(/invoices/).waitFor();
    await field('Filter queues by name').fill('(');
    await seen('not a valid regular expression');
  });

  await step('follows an address that changes before the page is painted', async () => {
    await open('users');
    await heading('Users');
    await page.evaluate(() => {
      new MutationObserver((_, observer) => {
        observer.disconnect();
        history.replaceState(null, '', '#/queues?name=invoices');
        dispatchEvent(new HashChangeEvent('hashchange'));
      }).observe(document.querySelector('.page'), { childList: true });
      location.hash = '#/queues';
    });
    await eventually(async () => (await field('Filter queues by name').inputValue()) === 'invoices');
  });

  await step('keeps what is typed before a search is painted', async () => {
    await open('search');
    await field('Search for').evaluate((input) => {
      new MutationObserver((_, observer) => {
        observer.disconnect();
        input.value = 'second';
      }).observe(input.form, { childList: true, subtree: true });
    });
    await search('first');
    await seen('No message matches');
    assert.equal(await field('Search for').inputValue(), 'second');
  });

  await step('says how it read the search box', async () => {
    await open('search');
    for (const [words, selector] of [
      ['payment in progress', "type IN ('t')"],
      ['dGVzdA==', 'body[1].total>=70'],
      ['"a = 1"', '"x-tenant" IS NOT NULL'],
      ['/pay?order=1', "NOT (type LIKE 'a%')"],
      ['<total>5</total>', 'priority BETWEEN 1 AND 2'],
      ['4711', "app_id='billing'"],
    ]) {
      await search(words);
      await seen('Read as words');
      await search(selector);
      await seen('Read as a selector');
    }
    await seen('1 message found');
    await accessible('the readings');
  });

  await step('reads the search box another way on request', async () => {
    await button('words').press('Enter');
    await seen('No message matches');
    await search("it's-7");
    await seen('1 message found');
    await button('message id').press('Enter');
    await seen('Read as a message id');
    await seen('overdue', region('Results'));
    await page.getByRole('link', { name: 'Open in the log' }).press('Enter');
    await seen('Read as a record number');
    await button('Publish again…').waitFor();
    const record = (await field('Search for').inputValue()).slice(1);
    await search(record);
    await seen('Read as words');
    await button('record number').press('Enter');
    await seen('overdue', region(`Record ${record}`));
    await open("search?text=overdue&selector=type = 'other'");
    await seen('No message matches');
    await open(`log?record=${record}`);
    await seen('overdue', region(`Record ${record}`));
  });

  await step('searches by a publisher alone', async () => {
    await Promise.all([page.waitForRequest(/api\/search\?publisher=shop&decode-as=auto$/), open('search?publisher=shop')]);
    await eventually(async () => (await field('Publisher').inputValue()) === 'shop');
  });

  await step('asks no attention for an MQTT message without subscribers', async () => {
    const device = await mqttClient(await broker.mqttPort(), 'sensor', 0);
    device.publish('unheard', '21');
    device.retain('afterwards', '22');
    await eventually(async () => JSON.stringify(await api('GET', '/api/mqtt-retained')).includes('afterwards'));
    device.close();
    await broker.publish('amq.topic', 'forgotten', 1);
    await open('');
    await seen('forgotten', region('Needs attention'));
    assert.doesNotMatch(await region('Needs attention').innerText(), /unheard/);
  });
}
