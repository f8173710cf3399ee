import { count } from '../format';
import { href, searchFor } from '../route';
import type { Consumer } from '../types';
import { Chip, Empty, Panel } from './panel';
import { Rows } from './rows';
import { Name } from './text';

/** Consumers lists the consumers of a queue with their connections, or those of a channel with their queues. */
export function Consumers({ of, beside }: { of: Consumer[]; beside: 'Connection' | 'Queue' }) {
  return (
    <Panel title="Consumers" note={count(of.length)}>
      {of.length === 0 ? (
        <Empty>No consumers.</Empty>
      ) : (
        <Rows
          of={of}
          id={(consumer) => `${consumer.channel_details.name} ${consumer.consumer_tag}`}
          columns={[
            {
              title: beside,
              wraps: true,
              cell: (consumer) => (
                <>
                  <span class="named">
                    {beside === 'Queue' ? <QueueLink of={consumer} /> : <ConnectionLink of={consumer} />}
                    {consumer.activity_status === 'waiting' && <Chip>waiting</Chip>}
                    {consumer.activity_status === 'paused' && <Chip>paused</Chip>}
                  </span>
                  <span class="hint">
                    <Name of={consumer.consumer_tag} /> · <HandledLink of={consumer} how="acked" /> ·{' '}
                    <HandledLink of={consumer} how="rejected" />
                  </span>
                </>
              ),
            },
            { title: 'Unacked', num: true, cell: (consumer) => count(consumer.messages_unacknowledged) },
            { title: 'Prefetch', num: true, cell: (consumer) => consumer.prefetch_count || 'no limit' },
          ]}
        />
      )}
    </Panel>
  );
}

const QueueLink = ({ of: { queue } }: { of: Consumer }) => (
  <a class="name" href={href('queues', queue.vhost, queue.name)}>
    <Name of={queue.name} />
  </a>
);

const ConnectionLink = ({ of: { channel_details: channel } }: { of: Consumer }) => (
  <a class="name" href={href('connections', channel.connection_name)}>
    <Name of={channel.user_provided_name || `${channel.peer_host}:${channel.peer_port}`} />
  </a>
);

/** HandledLink leads to the messages that a consumer has acked or rejected in its queue. */
const HandledLink = ({ of: { queue, consumer_tag: tag }, how }: { of: Consumer; how: 'acked' | 'rejected' }) => (
  <a
    class="underlined"
    aria-label={`Messages ${how} by ${tag}`}
    href={searchFor({ vhost: queue.vhost, queue: queue.name, [`${how}-by`]: tag })}
  >
    {how}
  </a>
);
