import { useState } from 'preact/hooks';
import { path, send } from '../api';
import { age, count, counted, duration, outRate, perSecond, size } from '../format';
import { chartsOf, type History, useHistory } from '../history';
import { useLive } from '../live';
import { AsOf, openMoment, useMoment } from '../parts/as_of';
import { BindDialog, Bindings } from '../parts/bindings';
import { HistoryPanel } from '../parts/chart';
import { Consumers } from '../parts/consumers';
import { Destination, destinationOf, numberOf, type Way } from '../parts/destination';
import { Field } from '../parts/dialog';
import { StateChip } from '../parts/features';
import { Messages } from '../parts/messages';
import { act } from '../parts/notice';
import { Offsets } from '../parts/offsets';
import { Chip, Empty, type Fact, Facts, Head, HostChip, Missing, Panel } from '../parts/panel';
import { counting, PlanDialog } from '../parts/plan';
import { PublishDialog } from '../parts/publish';
import { ReplayDialog } from '../parts/replay';
import { UndoLast, UndoLastButton } from '../parts/restore';
import { SeekDialog } from '../parts/seek';
import { Name, visible } from '../parts/text';
import { Waiting, waitingIn, waitingTexts } from '../parts/waiting';
import { go, href } from '../route';
import { mayReadLog, useScope } from '../scope';
import type { Queue, StreamParts } from '../types';
import { QueueThen } from './queue_then';

interface Props {
  vhost: string;
  name: string;
}

/** QueuePage shows a queue as it is now, or as of the moment in the URL. */
export function QueuePage({ vhost, name }: Props) {
  const at = useMoment();
  const history = useHistory(chartsOf(vhost, name));
  return (
    <>
      {at ? (
        <QueueThen vhost={vhost} name={name} history={history} at={at} />
      ) : (
        <QueueNow vhost={vhost} name={name} history={history} />
      )}
      <UndoLast vhost={vhost} of={{ queue: name }} />
    </>
  );
}

/** QueueNow draws the chart without waiting for the queue, whose first response can take longer. */
function QueueNow({ vhost, name, history }: Props & { history: History }) {
  const address = `/api/queues${path(vhost, name)}`;
  const { body: queue, failure } = useLive<Queue>(address);
  const readsLog = mayReadLog(useScope());
  if (failure)
    return (
      <Missing what="Queue" failure={failure}>
        <AsOf />
        <UndoLastButton>Undo last loss…</UndoLastButton>
      </Missing>
    );
  return (
    <>
      <Head
        title={<Name of={name} />}
        chips={
          queue && (
            <>
              <HostChip of={vhost} />
              <Chip>{queue.type}</Chip>
              {queue.durable && <Chip>durable</Chip>}
              {queue.exclusive && <Chip>exclusive</Chip>}
              {queue.auto_delete && <Chip>auto-delete</Chip>}
              <StateChip of={queue} />
              <AsOf />
            </>
          )
        }
      >
        {queue && <Actions queue={queue} address={address} />}
      </Head>
      <div class="grid two">
        <div class="grid">
          <HistoryPanel
            history={history}
            subject={queue?.type === 'stream' ? 'stream' : 'queue'}
            pick={readsLog ? { hint: 'Click the chart to see the queue at that time.', open: openMoment } : undefined}
          />
          {queue?.type === 'stream' && <Offsets vhost={vhost} stream={name} />}
          {queue && <Messages vhost={vhost} name={name} ready={queue.messages_ready} parts={queue.millrace.parts} />}
          {queue && waitingIn(queue) > 0 && <Waiting address={address} queue={queue} />}
        </div>
        <div class="grid">
          <Panel
            title="Now"
            note={
              readsLog && (
                <a
                  href={`${href('search')}?queue=${encodeURIComponent(name)}&vhost=${encodeURIComponent(vhost)}${queue?.group ? `&group=${queue.group}` : ''}`}
                >
                  Show in the log
                </a>
              )
            }
          >
            {queue ? <p class="depth">{depthOf(queue)}</p> : <Empty>Loading…</Empty>}
            {queue && <Facts of={factsOf(queue)} />}
          </Panel>
          {queue && <Consumers of={queue.consumer_details} beside="Connection" />}
          <Bindings title="Bindings" from={`${address}/bindings`} shows="source" />
        </div>
      </div>
    </>
  );
}

const depthOf = (queue: Queue) =>
  [
    `${count(queue.messages_ready)} ${queue.type === 'stream' ? 'stored' : 'ready'}`,
    `${count(queue.messages_unacknowledged)} unacked`,
    ...waitingTexts(queue),
  ].join(', ');

function factsOf({ millrace: own, message_stats: stats, ...queue }: Queue): Fact[] {
  const settings = { ...queue.effective_policy_definition, ...queue.arguments };
  return [
    ['In', `${perSecond(stats?.publish_details?.rate)}/s`],
    ['Out', `${perSecond(outRate(stats))}/s`],
    ['Oldest message', own.oldest_message_age !== undefined && duration(own.oldest_message_age)],
    ['Empty in', queue.type !== 'stream' && own.empty_in_seconds !== undefined && duration(own.empty_in_seconds)],
    ['First message requeued', !!own.head_message_returns && counted(own.head_message_returns, 'time')],
    ['Blocked groups', queue.blocked_groups > 0 && count(queue.blocked_groups)],
    ['Deduplicated', !!queue.messages_deduplicated && `${counted(queue.messages_deduplicated, 'message')} since startup`],
    ['History reaches back', queue.type !== 'stream' && own.history_since !== undefined && age(own.history_since)],
    ['Size', size(queue.message_bytes)],
    ...(own.parts ? partFacts(own.parts) : []),
    ['Shard', queue.shard !== undefined && `${queue.shard}, on ${visible(queue.node)}`],
    ['Virtual host', <Name key="vhost" of={queue.vhost} />],
    ['Dead-letter exchange', own.dead_letter_exchange !== undefined && <Name of={own.dead_letter_exchange} empty="(default)" />],
    ['Dead-letter routing key', own.dead_letter_routing_key && <Name of={own.dead_letter_routing_key} mono />],
    ['Policy', queue.policy && <Name of={queue.policy} />],
    ['Operator policy', queue.operator_policy && <Name of={queue.operator_policy} />],
    ...Object.entries(settings)
      .filter(([key]) => !/^(x-)?(dead-letter-(exchange|routing-key)|queue-type)$/.test(key))
      .map(([key, value]): Fact => [visible(key), visible(JSON.stringify(value))]),
  ];
}

const partText = (messages: number, bytes: number, first: number) =>
  messages > 0 ? `${counted(messages, 'message')}, ${size(bytes)}, from offset ${first}` : 'none';

const partFacts = (of: StreamParts): Fact[] => [
  ['Cold', partText(of.cold_messages, of.cold_bytes, of.first_offset)],
  ['Local', partText(of.local_messages, of.local_bytes, of.first_local_offset)],
  ['Not yet uploaded', of.pending_bytes > 0 && size(of.pending_bytes)],
];

type Action = 'publish' | 'bind' | 'move' | 'replay' | 'seek' | 'purge' | 'delete';

/** Actions has the buttons of a queue and their dialogs. Messages cannot be moved or purged from a stream. */
function Actions({ queue, address }: { queue: Queue; address: string }) {
  const { vhost, name } = queue;
  const readsLog = mayReadLog(useScope());
  const [action, setAction] = useState<Action>();
  const close = () => setAction(undefined);
  const button = (opens: Action, text: string, style = 'btn') => (
    <button type="button" class={style} onClick={() => setAction(opens)}>
      {text}
    </button>
  );
  const paused = queue.state === 'paused';
  const togglePause = () =>
    act(async () => {
      await send('POST', `${address}/${paused ? 'resume' : 'pause'}`);
      return paused ? 'Deliveries resumed.' : 'Deliveries are paused until you resume the queue.';
    });
  const isStream = queue.type === 'stream';
  return (
    <>
      {button('publish', 'Publish')}
      {button('bind', 'Bind…')}
      {!isStream && button('move', 'Move…')}
      <button type="button" class="btn" onClick={togglePause}>
        {paused ? 'Resume' : 'Pause'}
      </button>
      {readsLog && button('replay', 'Replay…')}
      {readsLog && !isStream && button('seek', 'Seek…')}
      <UndoLastButton>Undo last loss…</UndoLastButton>
      {!isStream && button('purge', 'Purge…', 'btn danger')}
      {button('delete', 'Delete…', 'btn danger')}
      {action === 'publish' && <PublishDialog vhost={vhost} exchange="" routingKey={name} onClose={close} />}
      {action === 'bind' && <BindDialog vhost={vhost} queue={name} onClose={close} />}
      {action === 'move' && <Move address={address} onClose={close} />}
      {action === 'replay' && <ReplayDialog hosts={[vhost]} source={{ queue: name, at: '' }} way="to_queue" onClose={close} />}
      {action === 'seek' && <SeekDialog address={address} onClose={close} />}
      {action === 'purge' && (
        <PlanDialog
          action={{ method: 'DELETE', path: `${address}/contents` }}
          submit={counting('Purge', 'loses')}
          onClose={close}
        />
      )}
      {action === 'delete' && (
        <PlanDialog
          action={{ method: 'DELETE', path: address }}
          submit="Delete"
          onDone={() => go(href('queues'))}
          onClose={close}
        />
      )}
    </>
  );
}

function Move({ address, onClose }: { address: string; onClose: () => void }) {
  const [way, setWay] = useState<Way>('to_queue');
  const move = (fields: Record<string, string>) => {
    const to = destinationOf(way, fields);
    return to && { method: 'POST', path: `${address}/move`, body: { ...to, count: numberOf(fields.limit, 'limit') } };
  };
  return (
    <PlanDialog live title="Move messages" action={move} submit="Move" onClose={onClose}>
      <Destination
        way={way}
        onWay={setWay}
        ways={[
          ['to_queue', 'Another queue'],
          ['to_exchange', 'An exchange'],
          ['to_origin', 'The queue that dead-lettered them'],
        ]}
      />
      <Field label="Limit" name="limit" type="number" hint="Leave empty to move all ready messages." />
    </PlanDialog>
  );
}
