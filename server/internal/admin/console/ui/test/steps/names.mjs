// The names that frameworks generate are long and often differ only at the end. All of each must be readable.
import assert from 'node:assert/strict';
import { amqp1Client, amqpClient, mqttClient } from '../clients.mjs';
import { cutNames, overflows, resize, survey } from '../survey.mjs';

const widths = [390, 1280, 1920];
const uuid = '6f1c2a9e-41d7-4b0c-9a53-7e8d20c4f5b1';
const vhost = 'production-eu';
const user = 'svc-order-fulfilment';
const exchange = 'Contoso.Ordering.Contracts.IntegrationEvents:OrderSubmitted';
const queue = 'Contoso.Ordering.Consumers.SubmitOrderConsumer';
const key = 'order.submitted.eu-central-1.priority';
const queues = [
  queue,
  `${queue}_error`,
  `${queue}_skipped`,
  'celery',
  'celery@worker-default-7d9f8b6c5d-x2x4k.celery.pidbox',
  `celeryev.${uuid}`,
  'orderEvents-in-0.anonymous.Xq3rT8vLQ0m2bHk9sWzA1g',
  'q-agent-notifier-security_group-update_fanout_6f1c2a9e41d74b0c9a537e8d20c4f5b1',
];

/** populate fills every list, and returns the clients that it has connected. */
async function populate({ broker, api }) {
  await api('PUT', `/api/vhosts/${vhost}`, { description: 'Orders and payments in Frankfurt' });
  await api('PUT', `/api/users/${user}`, { password: 'secret', tags: 'monitoring' });
  await api('PUT', `/api/permissions/${vhost}/${user}`, { configure: '^(amq\\.gen.*|Contoso\\..*)$', write: '.*', read: '.*' });
  await api('PUT', `/api/exchanges/${vhost}/${exchange}`, { type: 'topic' });
  for (const name of queues) {
    await api('PUT', `/api/queues/${vhost}/${name}`, { arguments: { 'x-message-ttl': 3_600_000 } });
    await api('POST', `/api/bindings/${vhost}/e/${exchange}/q/${name}`, { routing_key: name === queue ? key : 'order.#' });
  }
  const definition = { 'dead-letter-exchange': 'Contoso.Ordering.DeadLetters', 'max-length': 100_000 };
  await api('PUT', `/api/policies/${vhost}/ordering-dead-letters-and-limits`, {
    pattern: '^Contoso\\.Ordering\\.',
    definition,
    'apply-to': 'queues',
  });
  const uri = `amqp://${broker.amqp}/${vhost}`;
  const value = { 'src-uri': uri, 'src-queue': `${queue}_skipped`, 'dest-uri': uri, 'dest-queue': `${queue}_error` };
  await api('PUT', `/api/parameters/shovel/${vhost}/skipped-orders-to-error-queue`, { value });
  for (const headers of [
    {},
    {},
    { 'x-opt-delivery-delay': 3_600_000 },
    { 'x-transaction-id': uuid, 'x-transaction-check': queue },
  ]) {
    const message = {
      properties: { message_id: uuid, delivery_mode: 2, headers },
      routing_key: key,
      payload: '{"order":4711}',
      payload_encoding: 'string',
    };
    await api('POST', `/api/exchanges/${vhost}/${exchange}/publish`, message);
  }
  const worker = await amqpClient(broker.amqp, `neutron-server:2817:${uuid}`, { user, password: 'secret', vhost });
  await worker.declareTemporaryQueue();
  await worker.consume(queue, { prefetch: 1, perSecond: 0 });
  worker.publish(exchange, 'refund.requested.eu-central-1', '{}');
  const device = await mqttClient(await broker.mqttPort(), `gateway-${uuid}`, 0);
  device.subscribe('spBv1.0/plant-hamburg/DCMD/line-4/#');
  device.retain('homeassistant/sensor/0x00158d0001a2b3c4/config', '{"unit":"°C"}');
  return [worker, device, amqp1Client(broker.amqp, `ID:${uuid}:1`, 'jms.queue.InvoiceRequests')];
}

export default async function (test) {
  const { step, page, api, button, region, open, seen, logIn, eventually } = test;
  const queuePage = `queues/${vhost}/${queue}`;
  const connectionOf = async (protocol, login = 'guest') => {
    const find = async () => (await api('GET', '/api/connections')).find((c) => c.protocol === protocol && c.user === login);
    return encodeURIComponent((await eventually(find)).name);
  };
  const browse = async () => {
    await button(/^Browse the first/).click();
    await region('Messages').locator('summary').first().click();
  };
  const journey = async () => {
    await page.getByRole('table').getByRole('button').last().click();
    await seen('still in the queue');
  };
  const suggest = async () => {
    await page.getByRole('combobox', { name: /^Find a message/ }).fill('Contoso');
    await seen('_error', page.getByRole('listbox'));
  };

  await step('shows generated names in full, on every page and at every width', async () => {
    assert.deepEqual(await survey(test, [['', 'Username']], widths, [overflows]), []);
    await logIn();
    const clients = await populate(test);
    try {
      const worker = await connectionOf('AMQP 0-9-1', user);
      const at = new Date().toISOString();
      const views = [
        [`connections/${await connectionOf('AMQP 1-0')}`, 'jms-selector'], // first, because this client sends no heartbeats
        ['queues', 'amq.gen-', 'New queue'],
        [
          queuePage,
          uuid,
          browse,
          'Publish',
          'Move…',
          'Replay…',
          'Seek…',
          'Undo last loss…',
          'Purge…',
          'Delete…',
          /^Show record/,
          'Cancel all…',
        ],
        [`${queuePage}?at=${at}`, exchange],
        [`${queuePage}/messages`, `in ${vhost}`],
        ['exchanges', 'amq.topic', 'New exchange'],
        [`exchanges/${vhost}/${exchange}?try=key&key=${key}`, 'Routes to', 'Bind…', 'Publish'],
        ['connections', 'neutron-server'],
        [`connections/${worker}`, 'Heartbeat', 'Close…'],
        [`connections/${await connectionOf('MQTT 3-1-1')}`, 'spBv1.0'],
        ['channels', 'neutron-server'],
        [`channels/${worker}%20(1)`, queue],
        ['mqtt/sessions', 'gateway-', 'Delete many…'],
        ['mqtt/subscriptions', 'spBv1.0'],
        ['mqtt/retained', 'homeassistant', /unit/],
        ['transactions', uuid, /^Commit/],
        ['search?text=4711', 'messages found', journey],
        [`log?queue=${queue}`, exchange, journey, 'Publish again…'],
        ['log?kind=unroutable', 'refund.requested', 'Rescue…'],
        ['users', vhost, 'New user', /^Edit permissions of svc/],
        ['policies', 'max-length', /^Edit/],
        ['bridges', 'skipped-orders', 'New shovel', 'New upstream'],
        ['nodes', 'Uptime', 'New virtual host'],
        [`?at=${at}`, 'Deepest queues', suggest],
      ];
      assert.deepEqual(await survey(test, views, widths, [overflows, cutNames]), []);
    } finally {
      for (const client of clients) client.close();
    }
  });

  await step('brings a chosen message into view on a phone', async () => {
    await page.setViewportSize({ width: 390, height: 600 });
    await open('search?text=4711');
    await seen('messages found');
    await journey();
    await eventually(async () => {
      const { y } = await region('Message').boundingBox();
      return y > -2 && y < 400;
    });
  });

  await step('keeps a chart and its purge visible among hundreds of marks', async () => {
    await page.route('**/api/charts/**', async (route) => {
      const chart = await api('GET', `/api/charts/${vhost}/${queue}`);
      const marks = Array.from({ length: 600 }, (_, i) => ({
        at: chart.from + i * 1000,
        kind: 'consumers',
        text: '1 consumer started',
      }));
      Object.assign(marks[100], { kind: 'purge', text: 'Purged 7 messages' });
      await route.fulfill({ json: { ...chart, marks } });
    });
    await open(queuePage);
    const plot = page.locator('.plot').first();
    await plot.locator('.glyph.purge').waitFor();
    for (const width of widths) {
      await resize(page, width);
      assert.equal(await plot.locator('.rule:not(.cursor)').count(), 1, 'only the purge has a line');
      const boxes = await plot.locator('.glyph').evaluateAll((all) => all.map((glyph) => glyph.getBoundingClientRect().toJSON()));
      boxes.sort((a, b) => a.left - b.left);
      assert.ok(
        boxes.slice(1).every(({ left }, i) => left >= boxes[i].right),
        `marks overlap at ${width} px`,
      );
    }
    await page.getByText('Events (600)').click();
    await seen('Purged 7 messages');
    await page.unrouteAll({ behavior: 'wait' });
  });
}
