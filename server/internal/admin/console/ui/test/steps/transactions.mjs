// Transactional messages.
import assert from 'node:assert/strict';

export default async function ({ step, api, dialog, button, region, open, seen, accessible }) {
  const address = '/api/queues/%2F/invoices';

  await step('commits one transaction and rolls back another', async () => {
    await api('PUT', address, {});
    for (const id of ['<b>paid</b>', 'unpaid']) {
      await api('POST', '/api/exchanges/%2F/amq.default/publish', {
        properties: { headers: { 'x-transaction-id': id, 'x-transaction-check': 'invoices' } },
        routing_key: 'invoices',
        payload: id,
        payload_encoding: 'string',
      });
    }
    await open('transactions');
    await seen('<b>paid</b>', region('Prepared transactions'));
    await accessible('the list of transactions');
    await button('Commit <b>paid</b>').click();
    await button('Commit', dialog).click();
    await button('Roll back unpaid').click();
    await button('Roll back', dialog).click();
    await seen('No transactions found.');
    assert.equal((await api('GET', address)).messages, 1);
    await api('DELETE', address);
  });
}
