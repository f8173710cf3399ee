import { useState } from 'preact/hooks';
import { ifNew, path, send } from '../api';
import { exactNumber, parseObject } from '../exact';
import { count, outRate, perSecond } from '../format';
import { parseDuration, parseSize } from '../parse';
import { type Column, vhostColumn } from '../parts/columns';
import { Checkbox, Dialog, Field, HostField } from '../parts/dialog';
import { QueueFeatures, StateChip } from '../parts/features';
import { Head } from '../parts/panel';
import { Spark } from '../parts/spark';
import { Filter, LiveTable } from '../parts/table';
import { Name } from '../parts/text';
import { waitingIn, waitingTexts } from '../parts/waiting';
import { go, href, setQuery, useRoute } from '../route';
import { listOf, useScope } from '../scope';
import type { QueueRow } from '../types';

const fields = [
  'name,vhost,type,state,durable,auto_delete,exclusive,arguments,policy,operator_policy',
  'consumers,messages,messages_ready,messages_unacknowledged,messages_details,message_stats',
  'messages_scheduled,messages_retrying,messages_parked',
].join();

const trendSeconds = 600;

function Trend({ of }: { of: QueueRow }) {
  const samples = of.messages_details.samples?.toReversed() ?? [];
  const times = samples.map(({ timestamp }) => timestamp);
  return <Spark times={times} values={samples.map(({ sample }) => sample)} from={(times.at(-1) ?? 0) - trendSeconds * 1000} />;
}

const columns: Column<QueueRow>[] = [
  {
    title: 'Name',
    sort: 'name',
    cell: (queue) => (
      <span class="named">
        <a class="name" href={href('queues', queue.vhost, queue.name)}>
          <Name of={queue.name} />
        </a>
        <StateChip of={queue} />
      </span>
    ),
  },
  vhostColumn,
  { title: 'Type', width: 76, rank: 5, sort: 'type', cell: ({ type }) => type },
  { title: 'Features', width: 170, grows: true, rank: 7, cell: (queue) => <QueueFeatures of={queue} /> },
  { title: 'Ready', num: true, width: 100, sort: 'messages_ready', cell: (queue) => count(queue.messages_ready) },
  {
    title: 'Unacked',
    num: true,
    width: 88,
    rank: 3,
    sort: 'messages_unacknowledged',
    cell: (queue) => count(queue.messages_unacknowledged),
  },
  {
    title: 'Waiting',
    num: true,
    width: 84,
    rank: 8,
    cell: (queue) => <span title={waitingTexts(queue).join(', ')}>{count(waitingIn(queue))}</span>,
  },
  { title: 'Last 10m', width: 88, rank: 6, cell: (queue) => <Trend of={queue} /> },
  {
    title: 'In/s',
    num: true,
    width: 74,
    rank: 4,
    sort: 'message_stats.publish_details.rate',
    cell: (queue) => perSecond(queue.message_stats?.publish_details?.rate),
  },
  {
    title: 'Out/s',
    num: true,
    width: 74,
    rank: 4,
    sort: 'by_out_rate',
    cell: (queue) => perSecond(outRate(queue.message_stats)),
  },
  { title: 'Consumers', num: true, width: 108, rank: 2, sort: 'consumers', cell: (queue) => count(queue.consumers) },
];

const orders: [order: string, text: string][] = [
  ['messages_details.rate', 'Fastest growing'],
  ['messages_ready', 'Most ready'],
  ['messages_unacknowledged', 'Most unacked'],
  ['messages_scheduled', 'Most scheduled'],
  ['messages_retrying', 'Most retrying'],
  ['messages_parked', 'Most parked'],
  ['message_stats.publish_details.rate', 'Highest publish rate'],
];

/** OrderMenu offers the usual orders. It also names one that was chosen in the table's header. */
function OrderMenu() {
  const { vhost, hosts } = useScope();
  const { query } = useRoute();
  const sort = query.get('sort') ?? '';
  const offered = !sort || (!!query.get('reverse') && orders.some(([order]) => order === sort));
  return (
    <select
      class="pick"
      aria-label="Sort order"
      value={offered ? sort : 'other'}
      onChange={(event) => setQuery({ sort: event.currentTarget.value, reverse: event.currentTarget.value && 'true' })}
    >
      <option value="">{!vhost && hosts.length > 1 ? 'Sort by virtual host' : 'Sort by name'}</option>
      {orders.map(([order, text]) => (
        <option key={order} value={order}>
          {text}
        </option>
      ))}
      {!offered && (
        <option value="other" disabled>
          Sorted by {columns.find((column) => column.sort === sort)?.title ?? sort}
        </option>
      )}
    </select>
  );
}

export function Queues() {
  const scope = useScope();
  const [creating, setCreating] = useState(false);
  return (
    <>
      <Head title="Queues">
        <Filter label="Filter queues by name" />
        <OrderMenu />
        <button type="button" class="btn primary" onClick={() => setCreating(true)}>
          New queue
        </button>
      </Head>
      <div class="panel">
        <LiveTable
          from={listOf('queues', scope)}
          fields={fields}
          parameters={{ lengths_age: `${trendSeconds}`, lengths_incr: '30' }}
          columns={columns}
          id={(queue) => path(queue.vhost, queue.name)}
          nameOf={({ name }) => name}
          label="Queues"
          empty="No queues yet. Declare one from a client, or click “New queue”."
        />
      </div>
      {creating && <NewQueue onClose={() => setCreating(false)} />}
    </>
  );
}

/** maxAgeOf keeps RabbitMQ's spelling, in which M is a month, and converts any other duration to it. */
const maxAgeOf = (text: string) => (/^\d+[YMDhms]$/.test(text) ? text : `${Math.ceil(parseDuration(text) / 1000)}s`);

/** argumentsOf turns the fields of the dialog into queue arguments. Empty fields are left out. */
function argumentsOf(fields: Record<string, string>) {
  const { type, ttl, maxLength, overflow, deadLetter, retryDelays, lastValue, ids, groups, maxAge, maxBytes, more } = fields;
  return {
    ...parseObject(more, 'Arguments'),
    ...(type && { 'x-queue-type': type }),
    ...(ttl && { 'x-message-ttl': parseDuration(ttl) }),
    ...(maxLength && { 'x-max-length': exactNumber(maxLength) }),
    ...(deadLetter && { 'x-dead-letter-exchange': deadLetter }),
    ...(overflow && { 'x-overflow': overflow }),
    ...(retryDelays && { 'x-retry-delays': retryDelays }),
    ...(lastValue && { 'x-last-value-key': lastValue }),
    ...(ids && { 'x-deduplicate-ids': ids }),
    ...(groups && { 'x-message-groups': true }),
    ...(maxAge && { 'x-max-age': maxAgeOf(maxAge) }),
    ...(maxBytes && { 'x-max-length-bytes': parseSize(maxBytes) }),
  };
}

const overflows: (string | [string, string])[] = [
  ['', 'default'],
  'drop-head',
  'drop-lowest-priority',
  'reject-publish',
  'reject-publish-dlx',
];

function NewQueue({ onClose }: { onClose: () => void }) {
  const [type, setType] = useState('');
  const act = async (fields: Record<string, string>) => {
    const { name = '', vhost = '/' } = fields;
    await send('PUT', `/api/queues${path(vhost, name)}`, { durable: true, arguments: argumentsOf(fields) }, ifNew);
    go(href('queues', vhost, name));
    return type === 'stream' ? 'Stream created.' : 'Queue created.';
  };
  return (
    <Dialog title="New queue" submit="Create" act={act} onClose={onClose}>
      <Field label="Name" name="name" required />
      <div class="fields">
        <HostField />
        <Field label="Type" name="type" options={[['', 'default'], 'classic', 'quorum', 'stream']} onInput={setType} />
      </div>
      {type === 'stream' ? (
        <div key="stream" class="fields">
          <Field label="Max age" name="maxAge" hint="For example 12h or 7d." />
          <Field label="Max size" name="maxBytes" hint="For example 20GB." />
        </div>
      ) : (
        <>
          <div class="fields">
            <Field label="Message TTL" name="ttl" hint="For example 30s or 1h." />
            <Field label="Max length (messages)" name="maxLength" type="number" />
          </div>
          <div class="fields">
            <Field label="Dead-letter exchange" name="deadLetter" />
            <Field label="Overflow" name="overflow" options={overflows} />
          </div>
          <div class="fields">
            <Field label="Retry delays" name="retryDelays" hint="For example 500ms,10s,1m." />
            <Field label="Deduplicate IDs for" name="ids" hint="For example 1h." />
          </div>
          <Field label="Last-value header" name="lastValue" hint="Keeps only the newest ready message for each value." />
          <Checkbox name="groups">Message groups: deliver messages with the same x-group-id one at a time</Checkbox>
        </>
      )}
      <Field label="Other arguments" name="more" rows={2} mono hint={'JSON, for example {"x-max-length-bytes": 1000000}'} />
    </Dialog>
  );
}
