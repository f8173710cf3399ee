// Rates, and the clients behind them.
import { amqpClient } from '../clients.mjs';

export default async function ({ step, page, broker, api, region, row, open, heading, seen, accessible }) {
  await step('shows the rates of the broker, exchanges and channels, and names consumers', async () => {
    await api('PUT', '/api/queues/%2F/busy', {});
    await api('POST', '/api/bindings/%2F/e/amq.direct/q/busy', { routing_key: 'busy' });
    const publisher = await amqpClient(broker.amqp, 'checkout');
    const consumer = await amqpClient(broker.amqp, 'billing-worker');
    await consumer.consume('busy', { tag: 'worker-1' });
    const timer = setInterval(() => publisher.publish('amq.direct', 'busy', 'x'), 10);
    try {
      await open('');
      await region('Publish rate')
        .getByText(/^[1-9][\d.,]* \/s$/)
        .waitFor();
      await accessible('the overview');
      await open('exchanges');
      await row(/^amq\.direct .* [1-9][\d.]* [1-9][\d.]*$/).waitFor();
      await open('channels');
      await row(/^checkout \(1\) .* [1-9][\d.]* 0 0$/).waitFor();
      await row(/^billing-worker \(1\) .* 0 [1-9][\d.]* [1-9][\d.]*$/).waitFor();
      await accessible('the channels');
      await page.getByRole('link', { name: 'billing-worker' }).click();
      await region('Consumers').getByRole('link', { name: 'busy' }).click();
      await heading('busy');
      await seen('worker-1', region('Consumers'));
      await region('Consumers').getByRole('link', { name: 'billing-worker' }).click();
      await region('Channels')
        .getByRole('row', { name: / 0 [1-9][\d.]* [1-9][\d.]*$/ })
        .waitFor();
      await accessible('a connection');
    } finally {
      clearInterval(timer);
      publisher.close();
      consumer.close();
    }
  });
}
