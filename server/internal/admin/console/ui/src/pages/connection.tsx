import { useState } from 'preact/hooks';
import { path } from '../api';
import { count, duration, size } from '../format';
import { useLive } from '../live';
import { Field } from '../parts/dialog';
import { Chip, Empty, type Fact, Facts, Head, Missing, Panel } from '../parts/panel';
import { PlanDialog } from '../parts/plan';
import { Rows } from '../parts/rows';
import { Name, visible } from '../parts/text';
import { go, href } from '../route';
import type { Channel, Connection, Subscription } from '../types';
import { ChannelMode, channelRate } from './channels';
import { Links } from './connection_links';
import { ConnectionState, clientID, displayName, isAMQP1, isMQTT, keepAliveOf, protocolOf } from './connections';

export function ConnectionPage({ name }: { name: string }) {
  const address = `/api/connections${path(name)}`;
  const { body: connection, failure } = useLive<Connection>(address);
  const [closing, setClosing] = useState(false);
  if (!connection || failure) return <Missing what="Connection" failure={failure} />;
  const action = ({ reason = '' }: Record<string, string>) => ({
    method: 'DELETE',
    path: address,
    headers: { 'X-Reason': reason.replace(/[^\x20-\x7e]/g, '?') },
  });
  return (
    <>
      <Head
        title={<Name of={displayName(connection)} />}
        chips={
          <>
            {connection.ssl && <Chip>TLS</Chip>}
            <ConnectionState of={connection} />
          </>
        }
      >
        <button type="button" class="btn danger" onClick={() => setClosing(true)}>
          Close…
        </button>
      </Head>
      <div class="grid two">
        {isMQTT(connection) ? (
          <Subscriptions of={connection} />
        ) : (
          <ChannelList from={`${address}/channels`} noun={isAMQP1(connection) ? 'Session' : 'Channel'} />
        )}
        <Panel title="Client">
          <Facts of={factsOf(connection)} />
        </Panel>
      </div>
      {isAMQP1(connection) && <Links from={`${address}/sessions`} vhost={connection.vhost} />}
      {closing && (
        <PlanDialog
          submit="Close connection"
          title="Close the connection"
          action={action}
          live
          onDone={() => go(href('connections'))}
          onClose={() => setClosing(false)}
        >
          <Field label="Reason" name="reason" hint="Sent to the client, if its protocol allows that." />
        </PlanDialog>
      )}
    </>
  );
}

function factsOf(connection: Connection): Fact[] {
  const properties = Object.entries(connection.client_properties ?? {}).filter(
    ([name, value]) => typeof value === 'string' && !(name === 'client_id' && isMQTT(connection)),
  );
  return [
    ['Client ID', visible(clientID(connection))],
    ['Container ID', visible(connection.container_id ?? '')],
    ['Protocol', protocolOf(connection)],
    [isMQTT(connection) ? 'Keep-alive' : 'Heartbeat', keepAliveOf(connection)],
    ['From', `${connection.peer_host}:${connection.peer_port}`],
    ['User', <Name key="user" of={connection.user} />],
    ['Virtual host', <Name key="vhost" of={connection.vhost} />],
    ['Connected for', duration((Date.now() - connection.connected_at) / 1000)],
    ['In', `${size(connection.recv_oct_details.rate)}/s`],
    ['Out', `${size(connection.send_oct_details.rate)}/s`],
    ...properties.map(([name, value]): Fact => [visible(name), visible(`${value}`)]),
  ];
}

function ChannelList({ from, noun }: { from: string; noun: 'Channel' | 'Session' }) {
  const { body: channels } = useLive<Channel[]>(from);
  return (
    <Panel title={`${noun}s`} note={channels?.length}>
      {channels?.length === 0 ? (
        <Empty>No open {noun.toLowerCase()}s.</Empty>
      ) : (
        <Rows
          stacks
          of={channels ?? []}
          id={({ number }) => number}
          columns={[
            {
              title: noun,
              cell: (channel) => (
                <span class="named">
                  <a class="name" href={href('channels', channel.name)} aria-label={`${noun} ${channel.number}`}>
                    {channel.number}
                  </a>
                  <ChannelMode of={channel} />
                </span>
              ),
            },
            { title: 'Consumers', num: true, cell: (channel) => count(channel.consumer_count) },
            { title: 'Unacked', num: true, cell: (channel) => count(channel.messages_unacknowledged) },
            { title: 'Publish/s', num: true, cell: (channel) => channelRate(channel, 'publish_details') },
            { title: 'Deliver/s', num: true, cell: (channel) => channelRate(channel, 'deliver_get_details') },
            { title: 'Ack/s', num: true, cell: (channel) => channelRate(channel, 'ack_details') },
          ]}
        />
      )}
    </Panel>
  );
}

function Subscriptions({ of }: { of: Connection }) {
  const id = clientID(of);
  // The API matches part of "CLIENT FILTER", so it can return other clients too.
  const { body } = useLive<Subscription[]>(`/api/mqtt-subscriptions${path(of.vhost)}?${new URLSearchParams({ name: `${id} ` })}`);
  const own = body?.filter(({ client_id }) => client_id === id);
  return (
    <Panel title="Subscriptions" note={own?.length}>
      {own?.length === 0 ? (
        <Empty>No subscriptions.</Empty>
      ) : (
        <Rows
          of={own ?? []}
          id={({ filter }) => filter}
          columns={[
            { title: 'Topic filter', wraps: true, cell: ({ filter }) => <Name of={filter} mono /> },
            { title: 'QoS', num: true, cell: ({ qos }) => qos },
          ]}
        />
      )}
    </Panel>
  );
}
