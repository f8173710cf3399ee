// A stopped broker, and a cluster without a leader.
import assert from 'node:assert/strict';
import { cutNames, overflows, survey } from '../survey.mjs';

export default async function (test) {
  const { step, page, broker, api, open, heading, seen, accessible, logIn, faults, button, field, dialog, region } = test;
  await step('reports a stopped broker, and resumes when it is back', async () => {
    await open('queues/%2F/orders');
    await heading('orders');
    await button('Publish').click();
    await broker.restart(async () => {
      await seen('Outage: cannot reach the broker');
      await field('Body', dialog).fill('an open dialog stays usable');
      assert.doesNotMatch(await page.getByRole('main').innerText(), /\d ready/);
    });
    await logIn(); // a restart ends the session
    await heading('orders');
    await seen(/^[1-9]\d* ready, 0 unacked$/);
    faults.length = 0; // the browser logs each failed request
  });

  await step('shows no numbers without a leader', async () => {
    await page.route('**/api/live?*', (route) => route.fulfill({ status: 503, json: { reason: 'this node has no leader' } }));
    await open('');
    await seen('Outage: this node has no leader');
    for (const address of [
      '',
      'queues',
      'exchanges',
      'connections',
      'mqtt',
      'transactions',
      'search',
      'audit',
      'policies',
      'nodes',
    ]) {
      await open(address);
      assert.match(await page.getByRole('main').innerText(), /^Outage\D+unknown\D+$/);
    }
    await accessible('an outage');
    await page.unroute('**/api/live?*');
    await seen('Uptime');
    faults.length = 0;
  });

  await step('shows totals and empty lists as unknown while a group is missing', async () => {
    await page.route('**/api/live?*', async (route) => {
      const gets = new URL(route.request().url()).searchParams.getAll('get');
      const bodies = await Promise.all(gets.map((get) => (get === '/api/attention' ? [] : api('GET', get))));
      const events = bodies.map((body, get) => `data: ${JSON.stringify({ get, status: 200, body, missing_groups: [1] })}\n\n`);
      await route.fulfill({ body: events.join('') });
    });
    await open('');
    await seen('Outage: no answer from group 1');
    await seen('unknown', region('Ready'));
    await seen('Unknown until', region('Needs attention'));
    await open('queues?name=elsewhere');
    await heading('Queues');
    await seen('Unknown until');
    await page.unrouteAll({ behavior: 'wait' });
  });

  await step('shows the nodes of a cluster, and that it has lost its leader', async () => {
    const single = await api('GET', '/api/cluster');
    const member = (name, more) => ({ ...single.members[0], name, id: name, role: 'follower', ...more });
    const members = [member('a'), member('b', { role: 'leader' }), member('c', { caught_up: false, lag: 12_345 })];
    let status = { ...single, cluster: '0123', node: 'a', role: 'follower', leader: 'b', may_fail: 1, members };
    await page.route('**/api/cluster', (route) => route.fulfill({ json: status }));
    await open('nodes');
    await seen('can lose 1 node');
    await page.getByRole('row', { name: /^c follower catching up 12,345/ }).waitFor();
    await accessible('the nodes of a cluster');
    const stalled = member('b', { role: 'leader', stalled: 'no follower answers' });
    status = { ...status, members: [member('a'), stalled, member('c', { relay_fault: 'cannot relay clients to b: refused' })] };
    await page.getByRole('row', { name: /^b leader cannot commit/ }).waitFor();
    await page.getByRole('row', { name: /^c follower cannot relay/ }).waitFor();
    await seen('Node c cannot relay clients to b: refused.');
    const alone = [member('a'), member('b', { up: false }), member('c', { up: false })];
    status = { ...status, leader: '', may_fail: -1, waiting: 'b and c do not answer', members: alone };
    await seen('no leader');
    await seen(status.waiting);
    await page.getByRole('row', { name: /^b follower down/ }).waitFor();
    const pods = [0, 1, 2].map((n) => member(`millrace-${n}.millrace-headless.messaging.svc.cluster.local`));
    status = {
      ...status,
      members: pods,
      groups: [{ group: 0, leader: pods[0].name, members: pods, vhosts: ['production-eu'], may_fail: 1 }],
    };
    assert.deepEqual(await survey(test, [['nodes', 'Group 0']], [390, 1280, 1440], [overflows, cutNames]), []);
    await open('queues');
    await page.unroute('**/api/cluster');
  });
}
