import { useState } from 'preact/hooks';
import { path, send } from '../api';
import { count, counted, duration, perSecond, size } from '../format';
import { record } from '../history';
import { useLive } from '../live';
import { AsOf, goTo, useMoment } from '../parts/as_of';
import { Bindings } from '../parts/bindings';
import { Chart } from '../parts/chart';
import { DeleteDialog, Destination, Dialog, destinationOf, Field, type Way } from '../parts/dialog';
import { Messages } from '../parts/messages';
import { act, type Notice } from '../parts/notice';
import { Chip, Empty, Facts, Head, Missing, Panel } from '../parts/panel';
import { PublishDialog } from '../parts/publish';
import { ReplayDialog } from '../parts/replay';
import { lastLoss, UndoDialog } from '../parts/restore';
import { Rows } from '../parts/rows';
import { Name, visible } from '../parts/text';
import { go, href, setQuery, useRoute } from '../route';
import { mayReadLog, useScope } from '../scope';
import type { Consumer, Queue } from '../types';
import { QueueThen } from './queue_then';
import { depthOf, leaving, StateChip } from './queues';

type Asked = 'publish' | 'move' | 'replay' | 'purge' | 'delete';

/** QueuePage is a queue now, or as of a moment. */
export function QueuePage(props: { vhost: string; name: string }) {
  const at = useMoment();
  const undone = useRoute().query.get('undo'); // the kind of loss
  return (
    <>
      {at ? <QueueThen {...props} at={at} /> : <QueueNow {...props} />}
      {undone && <UndoDialog vhost={props.vhost} queue={props.name} kind={undone} onClose={() => setQuery({ undo: '' })} />}
    </>
  );
}

function QueueNow({ vhost, name }: { vhost: string; name: string }) {
  const address = `/api/queues${path(vhost, name)}`;
  const { body: queue, failure } = useLive<Queue>(address);
  const reads = mayReadLog(useScope());
  const undo = reads && (
    <button type="button" class="btn" onClick={() => setQuery({ undo: lastLoss })}>
      Undo last loss…
    </button>
  );
  const undoable = (text: string, kind: string): Notice =>
    reads ? { text, action: ['Undo…', () => go(`${href('queues', vhost, name)}?undo=${kind}`)] } : { text };
  const [asked, ask] = useState<Asked>();
  if (queue) record(depthOf(queue), [queue.messages_ready, queue.messages_unacknowledged]);
  if (!queue || failure)
    return (
      <Missing what="This queue" failure={failure}>
        <AsOf />
        {undo}
      </Missing>
    );
  const paused = queue.state === 'paused';
  const pause = () =>
    act(async () => {
      await send('POST', `${address}/${paused ? 'resume' : 'pause'}`);
      return paused ? 'Consumers get messages again.' : 'Consumers get nothing until you resume the queue.';
    });
  const close = () => ask(undefined);
  const messages = counted(queue.messages_ready, 'message');
  return (
    <>
      <Head
        title={<Name of={name} />}
        chips={
          <>
            {queue.durable && <Chip>durable</Chip>}
            <Chip>{queue.type}</Chip>
            {queue.exclusive && <Chip>exclusive</Chip>}
            {queue.auto_delete && <Chip>auto-delete</Chip>}
            <StateChip of={queue} />
            <AsOf />
          </>
        }
      >
        <button type="button" class="btn" onClick={() => ask('publish')}>
          Publish
        </button>
        <button type="button" class="btn" onClick={() => ask('move')}>
          Move…
        </button>
        <button type="button" class="btn" onClick={pause}>
          {paused ? 'Resume' : 'Pause'}
        </button>
        {reads && (
          <button type="button" class="btn" onClick={() => ask('replay')}>
            Replay…
          </button>
        )}
        {undo}
        <button type="button" class="btn danger" onClick={() => ask('purge')}>
          Purge…
        </button>
        <button type="button" class="btn danger" onClick={() => ask('delete')}>
          Delete…
        </button>
      </Head>
      <div class="grid two">
        <div class="grid">
          <Panel
            title="Depth"
            note={`${count(queue.messages_ready)} ready, ${count(queue.messages_unacknowledged)} unacked`}
            legend={[
              ['in', 'ready'],
              ['out', 'unacked'],
            ]}
          >
            <Chart
              of={depthOf(queue)}
              label="Messages that are ready and unacked in the last 15 minutes"
              {...(reads ? { onPick: goTo } : {})}
              lines={[
                { label: 'ready', color: 'in', fill: true },
                { label: 'unacked', color: 'out' },
              ]}
            />
          </Panel>
          <Messages vhost={vhost} name={name} waiting={queue.messages_ready} />
        </div>
        <div class="grid">
          <Panel title="Now" note={reads && <a href={`${href('log')}?queue=${encodeURIComponent(name)}`}>in the log</a>}>
            <Facts of={facts(queue)} />
          </Panel>
          <Consumers of={queue.consumer_details} />
          <Bindings title="Fed by" from={`${address}/bindings`} shows="source" />
        </div>
      </div>
      {asked === 'publish' && <PublishDialog vhost={vhost} exchange="" routingKey={name} onClose={close} />}
      {asked === 'move' && <Move address={address} waiting={queue.messages_ready} onClose={close} />}
      {asked === 'replay' && <ReplayDialog vhost={vhost} source={{ queue: name, at: '' }} way="to_queue" onClose={close} />}
      {asked === 'purge' && (
        <Dialog
          title={`Purge ${visible(name)}?`}
          submit={`Purge ${messages}`}
          danger
          onClose={close}
          act={async () => {
            await send('DELETE', `${address}/contents`);
            return undoable('The queue has been purged.', 'purge');
          }}
        >
          <p>{messages} that are ready will be removed. Those that consumers hold stay.</p>
        </Dialog>
      )}
      {asked === 'delete' && (
        <DeleteDialog
          name={name}
          onClose={close}
          remove={async () => {
            await send('DELETE', address);
            go(href('queues'));
            return undoable('The queue has been deleted.', 'delete');
          }}
        >
          <p>
            The queue, its bindings and {messages} will be gone.{' '}
            {queue.consumers > 0 && `${counted(queue.consumers, 'consumer')} will be cancelled.`}
          </p>
        </DeleteDialog>
      )}
    </>
  );
}

function facts({ millrace: own, message_stats: stats, ...queue }: Queue): Parameters<typeof Facts>[0]['of'] {
  const settings = { ...queue.effective_policy_definition, ...queue.arguments };
  return [
    ['In', `${perSecond(stats?.publish_details?.rate)} /s`],
    ['Out', `${perSecond(leaving(stats))} /s`],
    ['Oldest message', own.oldest_message_age !== undefined && duration(own.oldest_message_age)],
    ['Empty in', own.empty_in_seconds !== undefined && duration(own.empty_in_seconds)],
    ['Returned by consumers', own.head_message_returns && counted(own.head_message_returns, 'time')],
    ['Size', size(queue.message_bytes)],
    ['Dead letters to', own.dead_letter_exchange !== undefined && <Name of={own.dead_letter_exchange} empty="(default)" />],
    ['… with key', own.dead_letter_routing_key && <Name of={own.dead_letter_routing_key} mono />],
    ['Policy', queue.policy && <Name of={queue.policy} />],
    ['Operator policy', queue.operator_policy && <Name of={queue.operator_policy} />],
    ...Object.entries(settings).map(([key, value]): [string, string] => [visible(key), visible(JSON.stringify(value))]),
  ].map(([key, value]) => [key as string, value === false ? undefined : value]) as Parameters<typeof Facts>[0]['of'];
}

function Consumers({ of }: { of: Consumer[] }) {
  return (
    <Panel title="Consumers" note={of.length}>
      {of.length === 0 ? (
        <Empty>Nobody consumes.</Empty>
      ) : (
        <Rows
          of={of}
          id={(consumer) => `${consumer.channel_details.name} ${consumer.consumer_tag}`}
          columns={[
            {
              title: 'Tag',
              cell: ({ consumer_tag: tag, channel_details: { connection_name, peer_host } }) => (
                <span class="named">
                  <a class="name" href={href('connections', connection_name)}>
                    <Name of={tag} />
                  </a>{' '}
                  <span class="dim">{peer_host}</span>
                </span>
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

function Move({ address, waiting, onClose }: { address: string; waiting: number; onClose: () => void }) {
  const [way, choose] = useState<Way>('to_queue');
  const move = async (fields: Record<string, string>) => {
    const body = destinationOf(way, fields);
    if (fields.most) body.count = Number(fields.most);
    const done = await send<{ moved: number; left: number }>('POST', `${address}/move`, body);
    const left = done?.left ? ` ${counted(done.left, 'message')} stayed: no queue takes them.` : '';
    return `${counted(done?.moved ?? 0, 'message')} moved.${left}`;
  };
  return (
    <Dialog title="Move messages" submit="Move" act={move} onClose={onClose}>
      <Destination
        way={way}
        onWay={choose}
        ways={[
          ['to_queue', 'to another queue'],
          ['to_exchange', 'to an exchange'],
          ['to_origin', 'back to where they died'],
        ]}
      />
      <Field label="At most" name="most" type="number" hint={`Empty: all ${count(waiting)} that are ready.`} />
    </Dialog>
  );
}
