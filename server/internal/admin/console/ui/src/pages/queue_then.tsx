import { useState } from 'preact/hooks';
import { count, counted, dateTime, size } from '../format';
import { type History, nearestSample } from '../history';
import { type LogRecord, messageOf, timeOf, useLog } from '../log';
import { AsOf, openMoment, timeOfMoment } from '../parts/as_of';
import { Bars } from '../parts/bars';
import { BoundThen } from '../parts/bindings';
import { HistoryPanel } from '../parts/chart';
import { atOnce, MessageList } from '../parts/messages';
import { Empty, Facts, Head, HostChip, Panel } from '../parts/panel';
import { ReplayDialog } from '../parts/replay';
import { Name } from '../parts/text';
import { setQuery } from '../route';
import type { Samples } from '../types';

/** QueueState is the first line of 'millrace log queue'. */
interface QueueState {
  time: string;
  lsn: number;
  messages: number;
  unknown?: number; // so many of them may have left the queue without a record
  bytes: number;
  may_have_been_delivered: number;
  complete_from?: number; // the log lacks older messages that have left the queue since
}

/** Depth is a line of 'millrace log queue --depth'. */
interface Depth {
  kind: 'depth';
  time: string;
  messages: number;
}

interface Props {
  vhost: string;
  name: string;
  at: string;
  history: History;
}

/** QueueThen shows a queue as of a moment, read from the log. The queue may have been deleted since. */
export function QueueThen({ vhost, name, at, history }: Props) {
  const [span, setSpan] = useState('1h');
  const { body, fault, faultKind } = useLog<QueueState | Depth | LogRecord>('queue', {
    name,
    vhost,
    at,
    limit: `${atOnce}`,
    depth: span,
  });
  const [state, ...lines] = (body ?? []) as [QueueState?, ...(Depth | LogRecord)[]];
  const isDepth = (line: Depth | LogRecord): line is Depth => line.kind === 'depth';
  const messages = lines.filter((line): line is LogRecord => !isDepth(line));
  const [replaying, setReplaying] = useState(false);
  const moment = timeOfMoment(at) ?? (state && Date.parse(state.time));
  const isDeleted = history.failure?.status === 404;
  const isCharted = !isDeleted && sampledDepth(history.body, moment) !== undefined;
  const isTooOld = faultKind === 'before_history';
  const isPartial = !!state && state.lsn < (state.complete_from ?? 0);
  return (
    <>
      <Head
        title={<Name of={name} />}
        chips={
          <>
            <HostChip of={vhost} />
            <AsOf />
          </>
        }
      >
        {state && (
          <button type="button" class="btn" onClick={() => setReplaying(true)}>
            Replay…
          </button>
        )}
      </Head>
      {(isTooOld || isPartial) && <BeyondLog moment={moment} depth={sampledDepth(history.body, moment)} partial={isPartial} />}
      {!!state?.unknown && (
        <p class="warning" role="status">
          <b>The depth is unknown.</b> The log lacks the acks of transient messages from that time, so{' '}
          {counted(state.unknown, 'message')} shown here may have left the queue already.
        </p>
      )}
      {fault && !isTooOld && <p class="fault">{fault}</p>}
      <div class="grid two">
        <div class="grid">
          {!isDeleted && (
            <HistoryPanel
              history={history}
              moment={moment}
              pick={{ hint: 'Click the chart to pick another time.', open: openMoment }}
            />
          )}
          {state && (
            <Panel title="Messages" note={state.messages > atOnce ? `first ${atOnce} of ${count(state.messages)}` : undefined}>
              {state.messages === 0 && <Empty>{isPartial ? 'None are left in the log.' : 'The queue was empty.'}</Empty>}
              <MessageList of={messages.map(messageOf)} />
            </Panel>
          )}
        </div>
        <div class="grid">
          {!state && !fault && <Empty>Reading the log…</Empty>}
          {state && (
            <Panel title="Depth" note={isCharted ? dateTime(moment ?? 0) : <SpanSelect value={span} onChange={setSpan} />}>
              <p class="depth">
                {!!state.unknown && `${count(state.messages - state.unknown)} to `}
                {counted(state.messages, 'message')}
              </p>
              {!isCharted && <Bars onPick={(at) => setQuery({ at })} of={lines.filter(isDepth).map(barOf)} />}
              <StateFacts of={state} />
            </Panel>
          )}
          {state && <BoundThen title="Bindings" asked={{ queue: name, vhost, at }} shows="source" />}
        </div>
      </div>
      {replaying && <ReplayDialog hosts={[vhost]} source={{ queue: name, at }} way="back" onClose={() => setReplaying(false)} />}
    </>
  );
}

/** sampledDepth is the depth that the chart shows for a moment, if the chart covers it. */
function sampledDepth(samples: Samples | undefined, moment: number | undefined): number | undefined {
  const i = samples && moment !== undefined ? nearestSample(samples, moment) : undefined;
  return i === undefined ? undefined : (samples?.ready[i] ?? 0) + (samples?.unacked[i] ?? 0) + (samples?.waiting[i] ?? 0);
}

const barOf = ({ time, messages }: Depth) => ({
  from: time,
  value: messages,
  title: `${timeOf(time)}: ${counted(messages, 'message')}`,
});

/** BeyondLog explains that the chart reaches further back than the log. */
function BeyondLog({ moment, depth, partial }: { moment: number | undefined; depth: number | undefined; partial: boolean }) {
  return (
    <p class="warning" role="status">
      <b>The log does not go back to {moment === undefined ? 'that record' : dateTime(moment)}.</b>{' '}
      {depth !== undefined && `The queue held about ${counted(depth, 'message')} then. `}
      {partial ? 'Only messages that are still in the log are shown.' : 'Its messages cannot be shown.'} To keep more history,
      raise <span class="mono">--retain-time</span> or <span class="mono">--retain-bytes</span>.
    </p>
  );
}

const SpanSelect = ({ value, onChange }: { value: string; onChange: (span: string) => void }) => (
  <select class="btn small" aria-label="Depth range" value={value} onChange={(event) => onChange(event.currentTarget.value)}>
    <option value="1h">Previous hour</option>
    <option value="1d">Previous day</option>
    <option value="7d">Previous week</option>
  </select>
);

function StateFacts({ of }: { of: QueueState }) {
  return (
    <>
      <Facts
        of={[
          ['Size in the log', size(of.bytes)],
          ['Possibly unacked', count(of.may_have_been_delivered)],
          ['Last record', `${count(of.lsn)}, ${timeOf(of.time)}`],
        ]}
      />
      {(of.complete_from ?? 0) > 1 && (
        <p class="hint">Messages published before record {count(of.complete_from)} and consumed since may be missing.</p>
      )}
    </>
  );
}
