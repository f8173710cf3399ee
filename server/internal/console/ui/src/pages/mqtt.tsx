import { useState } from 'preact/hooks';
import { path, send } from '../api';
import { count, counted, duration, size } from '../format';
import { DeleteDialog, Dialog, Field, HostField } from '../parts/dialog';
import { Chip, Head } from '../parts/panel';
import { type Column, Filter, LiveTable } from '../parts/table';
import { Name, visible } from '../parts/text';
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

/** Deletion describes how the rows of a list are deleted. */
interface Deletion {
  item: string;
  name: (row: Row) => string;
  parameter: string; // takes a name in the API
  choices: [parameter: string, label: string][]; // ways to select many rows
  warning: string;
}

const lists: Record<string, { title: string; fields: string; columns: Column<Row>[]; deletion?: Deletion }> = {
  sessions: {
    title: 'Sessions',
    deletion: {
      item: 'session',
      name: (row) => row.client_id,
      parameter: 'client_id',
      choices: [
        ['prefix', 'Start of the client identifier'],
        ['client_id', 'Client identifier'],
      ],
      warning: 'Subscriptions and waiting messages will be gone. A connected client is disconnected, and its will is published.',
    },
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
    deletion: {
      item: 'retained message',
      name: (row) => row.topic,
      parameter: 'filter',
      choices: [
        ['filter', 'Topic filter, with + and #'],
        ['prefix', 'Start of the topic'],
      ],
      warning: 'This cannot be undone. Subscribers are not told.',
    },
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

/** remove deletes the rows of a list that a query selects, and returns what to tell the user. */
async function remove(list: string, { item }: Deletion, vhost: string, query: Record<string, string>): Promise<string> {
  const address = `/api/mqtt-${list}${path(vhost)}?${new URLSearchParams(query)}`;
  const { deleted = 0, refused = 0 } = (await send<{ deleted: number; refused: number }>('DELETE', address)) ?? {};
  return `Deleted ${counted(deleted, item)}.${refused > 0 ? ` You have no permission to delete ${count(refused)} more.` : ''}`;
}

const deleteColumn = ({ name }: Deletion, ask: (row: Row) => void): Column<Row> => ({
  title: 'Action',
  width: '100px',
  cell: (row) => (
    <button type="button" class="btn small" aria-label={`Delete ${visible(name(row))}`} onClick={() => ask(row)}>
      Delete…
    </button>
  ),
});

interface AskProps {
  list: string;
  deletion: Deletion;
  asked: Row | 'many';
  onClose: () => void;
}

/** AskToDelete confirms the deletion of a row, or asks which rows to delete. */
function AskToDelete({ list, deletion, asked, onClose }: AskProps) {
  if (asked !== 'many') {
    const name = deletion.name(asked);
    return (
      <DeleteDialog
        name={name}
        onClose={onClose}
        remove={() => remove(list, deletion, asked.vhost, { [deletion.parameter]: name })}
      >
        <p>{deletion.warning}</p>
      </DeleteDialog>
    );
  }
  return (
    <Dialog
      title={`Delete ${deletion.item}s`}
      submit="Delete"
      danger
      onClose={onClose}
      act={async ({ vhost = '', by = '', text = '' }) => {
        if (by !== 'all' && !text) throw new Error('Enter the text to select by.');
        return remove(list, deletion, vhost, by === 'all' ? { prefix: '' } : { [by]: text });
      }}
    >
      <HostField />
      <Field label="Select by" name="by" options={[...deletion.choices, ['all', 'All in the virtual host']]} />
      <Field label="Text" name="text" mono />
      <p>{deletion.warning}</p>
    </Dialog>
  );
}

/** MQTTPage shows one of the lists. */
export function MQTTPage({ list }: { list: string }) {
  const scope = useScope();
  const shown = Object.hasOwn(lists, list) ? lists[list] : undefined;
  const deletion = shown?.deletion;
  const [asked, ask] = useState<Row | 'many'>();
  return (
    <>
      <Head title="MQTT">
        {Object.entries(lists).map(([name, { title }]) => (
          <a key={name} class={name === list ? 'btn primary' : 'btn'} aria-current={name === list} href={href('mqtt', name)}>
            {title}
          </a>
        ))}
        <Filter label="Filter by client or topic" />
        {deletion && (
          <button type="button" class="btn danger" onClick={() => ask('many')}>
            Delete many…
          </button>
        )}
      </Head>
      {deletion && asked && <AskToDelete list={list} deletion={deletion} asked={asked} onClose={() => ask(undefined)} />}
      {shown && (
        <div class="panel">
          <LiveTable
            key={list}
            from={listOf(`mqtt-${list}`, scope)}
            fields={shown.fields}
            columns={deletion ? [...shown.columns, deleteColumn(deletion, ask)] : shown.columns}
            id={(row) => JSON.stringify([row.vhost, row.client_id, row.filter, row.topic])}
            label={shown.title}
            empty="There are none."
          />
        </div>
      )}
    </>
  );
}
