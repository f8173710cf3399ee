import { path } from '../api';
import { count, perSecond } from '../format';
import { useLive } from '../live';
import { type Column, vhostColumn } from '../parts/columns';
import { Consumers } from '../parts/consumers';
import { Chip, Facts, Head, Missing, Panel } from '../parts/panel';
import { Filter, LiveTable } from '../parts/table';
import { Name } from '../parts/text';
import { href } from '../route';
import { useScope } from '../scope';
import type { Channel, Consumer } from '../types';

const fields = [
  'name,number,connection_details,user,vhost,confirm,transactional,consumer_count,prefetch_count',
  'messages_unacknowledged,messages_unconfirmed,message_stats',
].join();

type RateField = 'publish_details' | 'confirm_details' | 'deliver_get_details' | 'redeliver_details' | 'ack_details';

export const channelRate = (channel: Channel, field: RateField) => perSecond(channel.message_stats?.[field]?.rate);

const connectionName = ({ connection_details: of }: Channel) => of.user_provided_name || `${of.peer_host}:${of.peer_port}`;

export const ChannelMode = ({ of }: { of: Channel }) => (
  <>
    {of.confirm && <Chip title="Publisher confirms">confirm</Chip>}
    {of.transactional && <Chip title="Transactional">tx</Chip>}
  </>
);

const rateColumn = (title: string, field: RateField): Column<Channel> => ({
  title,
  num: true,
  width: 90,
  sort: `message_stats.${field}.rate`,
  cell: (channel) => channelRate(channel, field),
});

const countColumn = (
  title: string,
  field: 'consumer_count' | 'messages_unacknowledged' | 'messages_unconfirmed',
  width: number,
) => ({
  title,
  num: true,
  width,
  sort: field,
  cell: (channel: Channel) => count(channel[field]),
});

const columns: Column<Channel>[] = [
  {
    title: 'Channel',
    sort: 'by_client_name',
    cell: (channel) => (
      <span class="named">
        <a class="name" href={href('channels', channel.name)}>
          <Name of={connectionName(channel)} />
        </a>
        <span class="dim">({channel.number})</span>
        <span class="wide">
          <ChannelMode of={channel} />
        </span>
      </span>
    ),
  },
  { title: 'User', width: 124, rank: 6, sort: 'user', cell: ({ user }) => <Name of={user} /> },
  vhostColumn,
  { ...countColumn('Consumers', 'consumer_count', 100), rank: 5 },
  { ...countColumn('Unconfirmed', 'messages_unconfirmed', 110), rank: 7 },
  countColumn('Unacked', 'messages_unacknowledged', 88),
  { ...rateColumn('Publish/s', 'publish_details'), rank: 3 },
  { ...rateColumn('Deliver/s', 'deliver_get_details'), rank: 3 },
  { ...rateColumn('Ack/s', 'ack_details'), rank: 4 },
];

export function Channels() {
  const { vhost } = useScope();
  return (
    <>
      <Head title="Channels">
        <Filter label="Filter channels by name" />
      </Head>
      <div class="panel">
        <LiveTable
          from={vhost ? `/api/vhosts${path(vhost)}/channels` : '/api/channels'}
          fields={fields}
          columns={columns}
          id={({ name }) => name}
          nameOf={connectionName}
          label="Channels"
          empty="No open channels."
        />
      </div>
    </>
  );
}

export function ChannelPage({ name }: { name: string }) {
  const { body: channel, failure } = useLive<Channel & { consumer_details: Consumer[] }>(`/api/channels${path(name)}`);
  if (!channel || failure) return <Missing what="Channel" failure={failure} />;
  const rate = (field: RateField) => `${channelRate(channel, field)}/s`;
  return (
    <>
      <Head title={<Name of={`${connectionName(channel)} (${channel.number})`} />} chips={<ChannelMode of={channel} />} />
      <div class="grid two">
        <Consumers of={channel.consumer_details} beside="Queue" />
        <div class="grid">
          <Panel title="Rates">
            <Facts
              of={[
                ['Publish', rate('publish_details')],
                ['Confirm', rate('confirm_details')],
                ['Deliver', rate('deliver_get_details')],
                ['Redeliver', rate('redeliver_details')],
                ['Ack', rate('ack_details')],
              ]}
            />
          </Panel>
          <Panel title="Details" note={<a href={href('connections', channel.connection_details.name)}>Open the connection</a>}>
            <Facts
              of={[
                ['User', <Name key="user" of={channel.user} />],
                ['Virtual host', <Name key="vhost" of={channel.vhost} />],
                ['Prefetch', channel.prefetch_count || 'no limit'],
                ['Unacked', count(channel.messages_unacknowledged)],
                ['Unconfirmed', count(channel.messages_unconfirmed)],
              ]}
            />
          </Panel>
        </div>
      </div>
    </>
  );
}
