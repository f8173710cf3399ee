import type { ComponentChildren } from 'preact';
import { count } from '../format';
import { readOwn, timeOf, useAnswer } from '../log';
import { searchFor } from '../route';
import { Empty } from './panel';
import { Name, visible } from './text';

interface Matched {
  key: string;
  destination: string;
  kind: string;
}

interface Consumer {
  tag: string;
  user: string;
  connection?: string;
  peer?: string;
}

/** Line is a line of 'millrace log explain'. */
type Line =
  | {
      kind: 'message';
      lsn: number;
      time: string;
      exchange: string;
      routing_key: string;
      queues: string[];
      from_queue?: string;
      held?: boolean;
      edit?: { original: number; user?: string; changed?: string };
      publisher?: Omit<Consumer, 'tag'>;
    }
  | { kind: 'transaction'; lsn: number; transaction: string; step: string; time: string; by?: string }
  | { kind: 'step'; lsn: number; exchange: string; matched?: Matched[] }
  | {
      kind: 'event';
      lsn: number;
      queue: string;
      event: string;
      time: string;
      successor?: number;
      reason?: string;
      cause?: string;
      until?: string;
      retries?: number;
      consumer?: Consumer;
      restore?: { cause: string; by?: string };
      seek?: { to: string; by: string; undo?: boolean };
    }
  | { kind: 'state'; lsn: number; queue: string; holds: boolean }
  | { kind: 'note'; lsn: number; note: string };

/** happenings are the texts of a queue's events, and their styles. */
const happenings: Record<string, [text: string, mood: string]> = {
  'handed-out': ['may have been delivered', ''],
  return: ['requeued', 'bad'],
  'prepared-ack': ['acked in a prepared transaction', ''],
  'ack-rollback': ['requeued by a rollback', 'bad'],
  ack: ['acked', 'done'],
  'no-ack': ['delivered with auto-ack', 'done'],
  reject: ['rejected', 'bad'],
  expire: ['expired', 'bad'],
  purge: ['purged', 'bad'],
  seek: ['removed', 'bad'],
  erase: ['erased', 'bad'],
  restored: ['restored to the queue', ''],
  drop: ['dropped (queue full, or dead letter unroutable)', 'bad'],
  to_cold: ['moved to the cold part of the stream', ''],
  scheduled: ['scheduled', ''],
  retry: ['waits for a retry', 'bad'],
  parked: ['parked after its last retry', 'bad'],
  released: ['released by an operator', ''],
  cancel: ['cancelled by an operator', 'bad'],
  replace: ['replaced by a newer message with the same key', ''],
  transfer: ['dead-lettered', 'bad'],
  'queue-deleted': ['deleted with the queue', 'bad'],
  restart: ['lost in a restart (transient message)', 'bad'],
  left: ['outcome unknown: it had left the queue by then, but the log does not say how', ''],
  unknown: ['outcome unknown: the log does not say whether it has left the queue', ''],
};

/** steps are the same for the steps of a transaction. */
const steps: typeof happenings = {
  prepare: ['prepared', ''],
  held: ['message held', ''],
  check: ['check-back sent', ''],
  commit: ['committed', 'done'],
  rollback: ['rolled back', 'bad'],
};

/** moodOf returns the style of an event or a step. */
export const moodOf = (event: string) => (event === 'unroutable' ? 'bad' : ((happenings[event] ?? steps[event])?.[1] ?? ''));

const Publisher = ({ name = '' }: { name: string | undefined }) => (
  <a href={searchFor({ publisher: name })} class="underlined">
    <Name of={name} />
  </a>
);

/** Journey shows what happened to a message, including its dead letters. log selects the raft group. */
export function Journey({
  of,
  offset,
  log,
  onRecord,
}: {
  of: number;
  offset?: number | undefined;
  log: Record<string, string>;
  onRecord?: (record: number) => void;
}) {
  const flags = { ...log, argument: `${of}`, offset: `${offset ?? ''}`, follow: 'true', json: 'true' };
  const query = `${new URLSearchParams(Object.entries(flags).filter(([, value]) => value))}`;
  const { body: lines, fault } = useAnswer(query, async (signal) => (await readOwn<Line>('explain', query, signal)).lines);
  if (fault) return <p class="fault">{fault}</p>;
  if (!lines) return <Empty>Reading the log…</Empty>;
  return <ol class="journey">{lines.map((line, i) => stopOf(line, i, onRecord))}</ol>;
}

function stopOf(line: Line, i: number, onRecord?: (record: number) => void): ComponentChildren {
  switch (line.kind) {
    case 'message':
      return (
        <Stop key={i} time={line.time}>
          <b>{line.from_queue ? 'Dead letter' : line.held ? 'Sent in a transaction' : 'Published'}</b> to{' '}
          {line.exchange ? <Name of={line.exchange} /> : 'the default exchange'}
          <p>
            record {line.lsn}, key <Name of={line.routing_key} mono />
          </p>
          {line.edit && (
            <p>
              <b>Edited</b> copy of record {line.edit.original}
              {line.edit.user && (
                <>
                  {' '}
                  by <Name of={line.edit.user} />
                </>
              )}
              {line.edit.changed && (
                <>
                  : <Name of={line.edit.changed} />
                </>
              )}
            </p>
          )}
          {line.publisher && (
            <p>
              {line.edit ? 'edited' : 'published'} by user <Publisher name={line.publisher.user} />
              {line.publisher.connection && (
                <>
                  , connection <Publisher name={line.publisher.connection} />
                </>
              )}
              , from <Publisher name={line.publisher.peer} />
            </p>
          )}
        </Stop>
      );
    case 'step':
      return (
        <Stop key={i}>
          <b>{line.matched?.length ? 'Routed' : 'No binding matched'}</b> {line.exchange ? 'by exchange ' : 'by queue name'}
          {line.exchange && <Name of={line.exchange} />}
          {line.matched?.slice(0, 10).map((binding) => (
            <p key={`${binding.key} ${binding.destination}`}>
              <Name of={binding.key} mono /> → <Name of={binding.destination} />
            </p>
          ))}
          {(line.matched?.length ?? 0) > 10 && <p>and {count((line.matched?.length ?? 0) - 10)} more</p>}
        </Stop>
      );
    case 'event': {
      if (line.event === 'published') return null; // the routing step shows that
      const [text, mood] = happenings[line.cause === 'to_cold' ? line.cause : line.event] ?? [line.event, ''];
      const next = line.successor;
      return (
        <Stop key={i} time={line.time} mood={mood}>
          <b>
            <Name of={line.queue} />
          </b>
          : {line.cause === 'moved' ? 'moved' : line.event === 'cancel' && line.consumer ? 'discarded' : text}
          {line.until && ` until ${timeOf(line.until)}`}
          {!!line.retries && ` (retry ${line.retries})`}
          {line.reason && `, ${line.reason}`}
          {line.seek && (
            <p>
              {line.seek.undo ? 'undo of the seek' : 'seek'} to {timeOf(line.seek.to)}, by <Name of={line.seek.by} />
            </p>
          )}
          {line.restore && !line.seek && (
            <p>
              {visible(line.restore.cause)}
              {line.restore.by && (
                <>
                  , by <Name of={line.restore.by} />
                </>
              )}
            </p>
          )}
          {line.consumer && <p>{who(line.consumer)}</p>}
          {next && onRecord && (
            <p>
              as record{' '}
              <button type="button" class="link" onClick={() => onRecord(next)}>
                {count(next)}
              </button>
            </p>
          )}
        </Stop>
      );
    }
    case 'transaction': {
      const [text, mood] = steps[line.step] ?? [line.step, ''];
      return (
        <Stop key={i} time={line.time} mood={mood}>
          <b>Transaction</b> <Name of={line.transaction} mono />: {text}
          {line.by && ` by ${visible(line.by)}`}
        </Stop>
      );
    }
    case 'state':
      return line.holds ? (
        <Stop key={i} time="now">
          <b>
            <Name of={line.queue} />
          </b>
          : still in the queue
        </Stop>
      ) : null;
    case 'note':
      return <Stop key={i}>{visible(line.note)}</Stop>;
  }
}

const who = ({ tag, user, connection, peer }: Consumer) =>
  `${tag ? `consumer ${tag}` : 'basic.get'}, user ${user}${connection ? `, ${connection}` : ''}${peer ? `, ${peer}` : ''}`;

export function Stop({ time, mood = '', children }: { time?: string; mood?: string; children: ComponentChildren }) {
  return (
    <li class={mood}>
      <time>{time === 'now' ? 'now' : time && timeOf(time)}</time>
      <div>{children}</div>
    </li>
  );
}
