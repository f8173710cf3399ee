import { useState } from 'preact/hooks';
import { ifNew, path, send } from '../api';
import { parseObject } from '../exact';
import { perSecond } from '../format';
import { type Column, vhostColumn } from '../parts/columns';
import { Dialog, Field, HostField } from '../parts/dialog';
import { ExchangeFeatures } from '../parts/features';
import { Head } from '../parts/panel';
import { Filter, LiveTable } from '../parts/table';
import { Name } from '../parts/text';
import { go, href } from '../route';
import { listOf, useScope } from '../scope';
import type { Exchange } from '../types';

const rateColumn = (title: string, field: 'publish_in_details' | 'publish_out_details'): Column<Exchange> => ({
  title,
  num: true,
  width: 84,
  sort: `message_stats.${field}.rate`,
  cell: (exchange) => perSecond(exchange.message_stats?.[field]?.rate),
});

const columns: Column<Exchange>[] = [
  {
    title: 'Name',
    sort: 'name',
    cell: ({ vhost, name }) => (
      <a class="name" href={href('exchanges', vhost, name || 'amq.default')}>
        <Name of={name} empty="(default)" />
      </a>
    ),
  },
  vhostColumn,
  { title: 'Type', sort: 'type', width: 160, rank: 2, cell: ({ type }) => type },
  { title: 'Features', width: 120, grows: true, rank: 4, cell: (exchange) => <ExchangeFeatures of={exchange} /> },
  rateColumn('In/s', 'publish_in_details'),
  { ...rateColumn('Out/s', 'publish_out_details'), rank: 3 },
];

export function Exchanges() {
  const scope = useScope();
  const [creating, setCreating] = useState(false);
  return (
    <>
      <Head title="Exchanges">
        <Filter label="Filter exchanges by name" />
        <button type="button" class="btn primary" onClick={() => setCreating(true)}>
          New exchange
        </button>
      </Head>
      <div class="panel">
        <LiveTable
          from={listOf('exchanges', scope)}
          fields="name,vhost,type,durable,internal,auto_delete,arguments,policy,message_stats"
          columns={columns}
          id={({ vhost, name }) => path(vhost, name)}
          nameOf={({ name }) => name}
          label="Exchanges"
          empty="No exchanges."
        />
      </div>
      {creating && <NewExchange onClose={() => setCreating(false)} />}
    </>
  );
}

function NewExchange({ onClose }: { onClose: () => void }) {
  const act = async ({ name = '', vhost = '/', type, alternate, more }: Record<string, string>) => {
    const all = { ...parseObject(more, 'Arguments'), ...(alternate && { 'alternate-exchange': alternate }) };
    await send('PUT', `/api/exchanges${path(vhost, name)}`, { type, durable: true, arguments: all }, ifNew);
    go(href('exchanges', vhost, name));
    return 'Exchange created.';
  };
  return (
    <Dialog title="New exchange" submit="Create" act={act} onClose={onClose}>
      <Field label="Name" name="name" required />
      <div class="fields">
        <HostField />
        <Field
          label="Type"
          name="type"
          value="topic"
          options={['direct', 'fanout', 'topic', 'headers', 'x-consistent-hash', 'x-random', 'x-selector']}
        />
      </div>
      <Field label="Alternate exchange" name="alternate" hint="Receives the messages that match no binding." />
      <Field label="Other arguments" name="more" rows={2} mono hint="JSON" />
    </Dialog>
  );
}
