import { path } from '../api';
import { count, duration, size } from '../format';
import { type Column, vhostColumn } from '../parts/columns';
import { Chip, Head } from '../parts/panel';
import { Filter, LiveTable } from '../parts/table';
import { Name } from '../parts/text';
import { href } from '../route';
import { useScope } from '../scope';
import type { Connection } from '../types';

const fields = [
  'name,user_provided_name,client_properties.client_id,container_id,state,protocol,timeout,peer_host,user,vhost,channels',
  'recv_oct_details,send_oct_details,connected_at',
].join();

export const isMQTT = ({ protocol }: Connection) => protocol.includes('MQTT');

export const isAMQP1 = ({ protocol }: Connection) => protocol === 'AMQP 1-0';

export const clientID = (connection: Connection) =>
  isMQTT(connection) ? `${connection.client_properties?.client_id ?? ''}` : '';

/** displayName prefers the name that the client chose to the broker's "host:port -> host:port". */
export const displayName = (connection: Connection) =>
  clientID(connection) || connection.user_provided_name || connection.container_id || connection.name;

/** protocolOf writes versions as their users do: the API's "MQTT 3-1-1" becomes "MQTT 3.1.1". */
export const protocolOf = (connection: Connection) =>
  isMQTT(connection) || isAMQP1(connection) ? connection.protocol.replaceAll('-', '.') : connection.protocol;

/** keepAliveOf is the MQTT keep-alive or the AMQP heartbeat. */
export const keepAliveOf = ({ timeout }: Connection) => (timeout ? duration(timeout) : 'off');

export const ConnectionState = ({ of: { state } }: { of: Connection }) =>
  state === 'blocked' || state === 'flow' ? <Chip kind="warn">{state}</Chip> : null;

const trafficColumn = (title: string, field: 'recv_oct_details' | 'send_oct_details'): Column<Connection> => ({
  title,
  num: true,
  width: 100,
  rank: 3,
  sort: `${field}.rate`,
  cell: (connection) => `${size(connection[field].rate)}/s`,
});

const columns: Column<Connection>[] = [
  {
    title: 'Name or client ID',
    sort: 'by_client_name',
    cell: (connection) => (
      <span class="named">
        <a class="name" href={href('connections', connection.name)}>
          <Name of={displayName(connection)} />
        </a>
        <ConnectionState of={connection} />
      </span>
    ),
  },
  { title: 'From', width: 120, rank: 4, sort: 'peer_host', cell: ({ peer_host }) => <Name of={peer_host} /> },
  { title: 'User', width: 124, rank: 2, sort: 'user', cell: ({ user }) => <Name of={user} /> },
  vhostColumn,
  { title: 'Protocol', width: 116, sort: 'protocol', cell: protocolOf },
  { title: 'Keep-alive', num: true, width: 94, rank: 7, sort: 'timeout', cell: keepAliveOf },
  {
    title: 'Channels',
    num: true,
    width: 84,
    rank: 6,
    sort: 'channels',
    cell: (connection) => count(connection.channels),
  },
  trafficColumn('In', 'recv_oct_details'),
  trafficColumn('Out', 'send_oct_details'),
  {
    title: 'Connected',
    num: true,
    width: 100,
    rank: 5,
    sort: 'connected_at',
    inverse: true,
    cell: (connection) => duration((Date.now() - connection.connected_at) / 1000),
  },
];

export function Connections() {
  const { vhost } = useScope();
  return (
    <>
      <Head title="Connections">
        <Filter label="Filter connections by name" />
      </Head>
      <div class="panel">
        <LiveTable
          from={vhost ? `/api/vhosts${path(vhost)}/connections` : '/api/connections'}
          fields={fields}
          columns={columns}
          id={({ name }) => name}
          nameOf={displayName}
          label="Connections"
          empty="No open connections."
        />
      </div>
    </>
  );
}
