// AMQP 1.0 connections, with their sessions and links.
import { amqp1Client } from '../clients.mjs';

export default async function ({ step, broker, api, region, row, open, heading, seen, accessible }) {
  await step('shows the sessions and links of an AMQP 1.0 connection', async () => {
    const client = amqp1Client(broker.amqp, '<i>billing', 'invoices');
    try {
      await open('connections');
      await row(/^<i>billing .* AMQP 1\.0 /)
        .getByRole('link')
        .click();
      await region('Sessions').getByRole('link', { name: 'Session 0' }).waitFor();
      await region('Publishing links')
        .getByRole('row', { name: /^<b>sender 0 0 invoices mixed 0 2,000$/ })
        .waitFor();
      await seen("jms-selector: region = 'eu'", region('Consuming links'));
      await accessible('an AMQP 1.0 connection');
      await region('Consuming links').getByRole('link', { name: 'invoices' }).click();
      await heading('invoices');
      await region('Consumers').getByRole('link', { name: '<i>billing' }).waitFor();
    } finally {
      client.close();
    }
    await open('connections');
    await api('DELETE', '/api/queues/%2F/invoices');
  });
}
