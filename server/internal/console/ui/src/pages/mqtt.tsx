import { count, duration, size } from '../format';
import { Chip, Head } from '../parts/panel';
import { type Column, Filter, LiveTable } from '../parts/table';
import { Name } from '../parts/text';
import { href } from '../route';
import { listOf, mayReadLog, useScope } from '../scope';

/** Row is a session, a subscription or a retained message. Each has the fields that its list asks for. */
interface Row {
  vhost: string;
  client_id: string;
  connected: boolean;
  queue: string;
  messages: number;
  subscriptions: number;
  expires_in_seconds?: number;
  filter: string;
  qos: number;
  topic: string;
  bytes: number;
  record: number;
}

const client: Column<Row> = { title: 'Client', sort: 'client_id', cell: (row) => <Name of={row.client_id} /> };
const host: Column<Row> = {
  title: 'Virtual host',
  width: '130px',
  wide: true,
  sort: 'vhost',
  cell: (row) => <Name of={row.vhost} />,
};

const lists: Record<string, { title: string; fields: string; columns: Column<Row>[] }> = {
  sessions: {
    title: 'Sessions',
    fields: 'vhost,client_id,connected,queue,messages,subscriptions,expires_in_seconds',
    columns: [
      client,
      host,
      { title: 'State', width: '110px', sort: 'connected', cell: (row) => (row.connected ? 'connected' : <Chip>away</Chip>) },
      {
        title: 'Subscriptions',
        num: true,
        width: '130px',
        wide: true,
        sort: 'subscriptions',
        cell: (row) => count(row.subscriptions),
      },
      {
        title: 'Messages',
        num: true,
        width: '110px',
        sort: 'messages',
        cell: (row) => row.queue && <a href={href('queues', row.vhost, row.queue)}>{count(row.messages)}</a>,
      },
      {
        title: 'Expires in',
        num: true,
        width: '120px',
        wide: true,
        sort: 'expires_in_seconds',
        cell: (row) => (row.expires_in_seconds === undefined ? '' : duration(row.expires_in_seconds)),
      },
    ],
  },
  subscriptions: {
    title: 'Subscriptions',
    fields: 'vhost,client_id,filter,qos',
    columns: [
      client,
      host,
      { title: 'Filter', sort: 'filter', cell: (row) => <Name of={row.filter} mono /> },
      { title: 'QoS', num: true, width: '80px', sort: 'qos', cell: (row) => row.qos },
    ],
  },
  retained: {
    title: 'Retained messages',
    fields: 'vhost,topic,bytes,record',
    columns: [
      { title: 'Topic', sort: 'topic', cell: (row) => <Name of={row.topic} mono /> },
      host,
      { title: 'Size', num: true, width: '100px', cell: (row) => size(row.bytes) },
      { title: 'Record', num: true, width: '130px', sort: 'record', cell: (row) => <RecordLink of={row.record} /> },
    ],
  },
};

function RecordLink({ of }: { of: number }) {
  return mayReadLog(useScope()) ? <a href={`${href('log')}?record=${of}`}>{count(of)}</a> : count(of);
}

/** MQTTPage shows one of the lists. */
export function MQTTPage({ list }: { list: string }) {
  const scope = useScope();
  const shown = Object.hasOwn(lists, list) ? lists[list] : undefined;
  return (
    <>
      <Head title="MQTT">
        {Object.entries(lists).map(([name, { title }]) => (
          <a key={name} class={name === list ? 'btn primary' : 'btn'} aria-current={name === list} href={href('mqtt', name)}>
            {title}
          </a>
        ))}
        <Filter label="Filter by client or topic" />
      </Head>
      {shown && (
        <div class="panel">
          <LiveTable
            key={list}
            from={listOf(`mqtt-${list}`, scope)}
            fields={shown.fields}
            columns={shown.columns}
            id={(row) => JSON.stringify([row.vhost, row.client_id, row.filter, row.topic])}
            label={shown.title}
            empty="There are none."
          />
        </div>
      )}
    </>
  );
}
