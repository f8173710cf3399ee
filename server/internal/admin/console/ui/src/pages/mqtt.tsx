import { useState } from 'preact/hooks';
import { path, send } from '../api';
import { type Decoded, decodeAs, decodeHint } from '../decoding';
import { count, dateTime, duration, size } from '../format';
import { useAnswer } from '../log';
import { type Column, vhostColumn } from '../parts/columns';
import { HostChoice } from '../parts/destination';
import { Dialog, Field } from '../parts/dialog';
import { Input } from '../parts/input';
import { Body, maxBodyBytes, previewOf } from '../parts/messages';
import { Chip, Head } from '../parts/panel';
import { openPlan, PlanDialog } from '../parts/plan';
import { Action } from '../parts/rows';
import { Filter, LiveTable } from '../parts/table';
import { Name, visible } from '../parts/text';
import { href } from '../route';
import { hostsOf, listOf, mayReadLog, useScope } from '../scope';
import { filterExpression } from '../topic';

/** Row is a session, a subscription or a retained message. Each has the fields that its list asks for. */
interface Row {
  vhost: string;
  client_id: string;
  connected: boolean;
  connection?: string; // only for users with the monitoring tag
  queue: string;
  messages: number;
  subscriptions: number;
  expires_in_seconds?: number;
  filter: string;
  qos: number;
  topic: string;
  bytes: number;
  record: number;
  published_at: number;
  payload?: string; // truncated; absent without read permission
  payload_encoding?: 'string' | 'base64';
  payload_decoded?: Decoded;
}

const client: Column<Row> = { title: 'Client ID', sort: 'client_id', cell: (row) => <Name of={row.client_id} /> };

/** Deletion describes how the rows of a list are deleted. */
interface Deletion {
  item: string;
  name: (row: Row) => string;
  parameter: string; // takes a name in the API
  choices: [parameter: string, label: string][]; // ways to select many rows
}

interface List {
  title: string;
  fields: string;
  columns: Column<Row>[];
  deletion?: Deletion;
}

const lists: Record<string, List> = {
  sessions: {
    title: 'Sessions',
    deletion: {
      item: 'session',
      name: (row) => row.client_id,
      parameter: 'client_id',
      choices: [
        ['prefix', 'Client ID prefix'],
        ['client_id', 'Client ID'],
      ],
    },
    fields: 'vhost,client_id,connected,connection,queue,messages,subscriptions,expires_in_seconds',
    columns: [
      client,
      vhostColumn,
      { title: 'State', width: 92, sort: 'connected', inverse: true, cell: (row) => <SessionState of={row} /> },
      {
        title: 'Subscriptions',
        num: true,
        width: 130,
        rank: 3,
        sort: 'subscriptions',
        cell: (row) => count(row.subscriptions),
      },
      {
        title: 'Queued',
        num: true,
        rank: 2,
        width: 110,
        sort: 'messages',
        cell: (row) => row.queue && <a href={href('queues', row.vhost, row.queue)}>{count(row.messages)}</a>,
      },
      {
        title: 'Expires in',
        num: true,
        width: 120,
        rank: 4,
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
      vhostColumn,
      { title: 'Topic filter', width: 180, grows: true, sort: 'filter', cell: (row) => <Name of={row.filter} mono /> },
      { title: 'QoS', num: true, width: 64, rank: 2, sort: 'qos', cell: (row) => row.qos },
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
        ['prefix', 'Topic prefix'],
      ],
    },
    fields: 'vhost,topic,bytes,record,payload,payload_encoding,payload_decoded,qos,published_at',
    columns: [
      { title: 'Topic', sort: 'topic', cell: (row) => <Name of={row.topic} mono /> },
      vhostColumn,
      { title: 'Payload', width: 92, grows: true, cell: (row) => <Payload of={row} /> },
      { title: 'Size', num: true, rank: 2, width: 100, cell: (row) => size(row.bytes) },
      { title: 'QoS', num: true, width: 56, rank: 3, sort: 'qos', cell: (row) => row.qos },
      { title: 'Published', num: true, width: 140, rank: 4, sort: 'published_at', cell: (row) => dateTime(row.published_at) },
      {
        title: 'Record',
        num: true,
        rank: 5,
        width: 130,
        sort: 'record',
        cell: (row) => <RecordLink of={row.record} vhost={row.vhost} />,
      },
    ],
  },
};

function SessionState({ of: { connected, connection } }: { of: Row }) {
  if (!connected) return <Chip>offline</Chip>;
  return connection ? <a href={href('connections', connection)}>connected</a> : 'connected';
}

/** Payload previews a retained message, and opens it on a click. */
function Payload({ of }: { of: Row }) {
  const [open, setOpen] = useState(false);
  if (of.payload === undefined) return <span class="dim">no permission</span>;
  return (
    <>
      <button type="button" class="link mono payload" onClick={() => setOpen(true)}>
        {previewOf(of)}
      </button>
      {open && <PayloadDialog of={of} onClose={() => setOpen(false)} />}
    </>
  );
}

function PayloadDialog({ of: { vhost, topic }, onClose }: { of: Row; onClose: () => void }) {
  const [decode_as, setFormat] = useState(decodeAs() ?? '');
  const address = `/api/mqtt-retained${path(vhost)}?${new URLSearchParams({ topic, decode_as, truncate: `${maxBodyBytes}` })}`;
  const { body, fault } = useAnswer(address, () => send<Row[]>('GET', address));
  const [message] = body ?? [];
  return (
    <Dialog title={visible(topic)} onClose={onClose}>
      {fault && <p class="fault">{fault}</p>}
      {body && !message && <p>The message is no longer retained.</p>}
      {message && (
        <Body
          payload={message.payload ?? ''}
          isBase64={message.payload_encoding === 'base64'}
          bytes={message.bytes}
          decoded={message.payload_decoded}
        />
      )}
      <div class="query">
        <Input label="Decode as" placeholder={decodeHint} value="" onInput={(as) => setFormat(as.trim() || 'auto')} />
      </div>
    </Dialog>
  );
}

function RecordLink({ of, vhost }: { of: number; vhost: string }) {
  const scope = useScope();
  const inGroup = scope.groups > 1 ? `&vhost=${encodeURIComponent(vhost)}` : '';
  return mayReadLog(scope) ? <a href={`${href('search')}?record=${of}${inGroup}`}>{count(of)}</a> : count(of);
}

/** removal deletes the rows of a list that a query selects. */
const removal = (list: string, vhost: string, query: Record<string, string>) => ({
  method: 'DELETE',
  path: `/api/mqtt-${list}${path(vhost)}?${new URLSearchParams(query)}`,
});

const deleteColumn = (list: string, { name, parameter }: Deletion): Column<Row> => ({
  title: 'Action',
  width: 80,
  num: true,
  cell: (row) => (
    <Action
      label={`Delete ${visible(name(row))}`}
      does={() => openPlan(removal(list, row.vhost, { [parameter]: name(row) }), 'Delete')}
      bad
    >
      Delete
    </Action>
  ),
});

function DeleteMany({ list, deletion }: { list: string; deletion: Deletion }) {
  const scope = useScope();
  const [open, setOpen] = useState(false);
  const remove = ({ vhost, by = '', text = '' }: Record<string, string>) =>
    vhost && (text || by === 'all') ? removal(list, vhost, by === 'all' ? { prefix: '' } : { [by]: text }) : undefined;
  return (
    <>
      <button type="button" class="btn danger" onClick={() => setOpen(true)}>
        Delete many…
      </button>
      {open && (
        <PlanDialog live title={`Delete ${deletion.item}s`} action={remove} submit="Delete" onClose={() => setOpen(false)}>
          <HostChoice of={hostsOf(scope, scope.vhost)} />
          <Field label="Select by" name="by" options={[...deletion.choices, ['all', 'All in the virtual host']]} />
          <Field label="Value" name="text" mono />
        </PlanDialog>
      )}
    </>
  );
}

function Rows({ list, of: { title, fields, columns, deletion } }: { list: string; of: List }) {
  const scope = useScope();
  return (
    <div class="panel">
      <LiveTable
        from={listOf(`mqtt-${list}`, scope)}
        fields={fields}
        parameters={{ decode_as: decodeAs() ?? '' }}
        expressionOf={list === 'retained' ? filterExpression : undefined}
        columns={deletion ? [...columns, deleteColumn(list, deletion)] : columns}
        id={(row) => JSON.stringify([row.vhost, row.client_id, row.filter, row.topic])}
        nameOf={(row) => row.topic ?? row.client_id}
        label={title}
        empty={`No ${title.toLowerCase()}.`}
      />
    </div>
  );
}

/** MQTTPage shows one of the lists. Only the parts with dialogs have a key, so the links between the lists keep the focus. */
export function MQTTPage({ list }: { list: string }) {
  const shown = Object.hasOwn(lists, list) ? lists[list] : undefined;
  return (
    <>
      <Head title="MQTT">
        {Object.entries(lists).map(([name, { title }]) => (
          <a key={name} class={name === list ? 'btn primary' : 'btn'} aria-current={name === list} href={href('mqtt', name)}>
            {title}
          </a>
        ))}
        <Filter
          label="Filter by client ID or topic"
          placeholder={list === 'retained' ? 'Topic or filter' : 'Client ID or topic'}
        />
        {shown?.deletion && <DeleteMany key={list} list={list} deletion={shown.deletion} />}
      </Head>
      {shown && <Rows key={list} list={list} of={shown} />}
    </>
  );
}
