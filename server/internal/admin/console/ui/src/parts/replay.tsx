import { useState } from 'preact/hooks';
import { path, request } from '../api';
import type { Undecoded } from '../decoding';
import { count, counted, size } from '../format';
import { type LogRecord, linesOf, messageOf, timeOf, useAnswer } from '../log';
import { useScope } from '../scope';
import { MomentField } from './as_of';
import { Destination, destinationOf, type Way } from './destination';
import { Dialog, Field, HostField } from './dialog';
import { type Gap, GapWarning, gapText, UndecodedWarning } from './gap';
import { type Notice, run } from './notice';
import { Name, visible } from './text';

/** Source is where the messages come from: what a queue held at a moment, or what a search finds. */
type Source = { queue: string; at: string } | { select: Record<string, string> };

/** Found is what a dry run counts. */
interface Found {
  kind: 'found';
  messages: number;
  bytes: number;
  first: number; // records
  last: number;
  time?: string; // of the moment, if a queue was asked for
  history_gap?: Gap;
  undecoded?: Undecoded;
  dead_letters_left_out?: number;
  moved_copies_left_out?: number;
}

interface Replayed {
  kind: 'replayed';
  messages: number;
  unrouted: number;
  gone: number;
  done: boolean;
}

/** Ways adds back: to the source queue, skipping the messages that it still holds. */
type Ways = Way | 'back';

interface Props {
  vhost: string;
  group?: string; // selects a shard
  source: Source;
  way: Ways;
  onClose: () => void;
}

/** ReplayDialog shows which messages the log has, and publishes them again. */
export function ReplayDialog({ vhost, group = '', source, way: first, onClose }: Props) {
  const [from, setSource] = useState(source);
  const [way, setWay] = useState<Ways>(first);
  const [chosen, setHost] = useState(vhost);
  const { hosts } = useScope();
  const queue = 'queue' in source ? source.queue : '';
  const host = chosen || hosts[0] || '/';
  const address = `/api/replay${path(host)}?${new URLSearchParams({ group, queue })}`;
  const back = { to_queue: queue, missing: true };
  const look = useAnswer(JSON.stringify([from, way === 'back', host]), async (signal) => {
    const to = way === 'back' ? back : { to_exchange: '' }; // a dry run goes nowhere
    const response = await request('POST', address, { signal, body: JSON.stringify({ ...from, ...to, dry_run: true }) });
    const lines: (Found | LogRecord)[] = [];
    for await (const line of linesOf<Found | LogRecord>(response)) lines.push(line);
    return { asked: from, found: lines.pop() as Found, messages: lines as LogRecord[] };
  });
  const replay = async (fields: Record<string, string>) => {
    if (!look.body) throw new Error(look.fault || 'The log is still being read.');
    const { asked, found } = look.body;
    if (found.messages === 0) throw new Error('No messages to replay.');
    // Without these bounds the search would also find newer messages, including the replayed ones.
    const exactly =
      'select' in asked ? { select: { ...asked.select, since: '', from: `${found.first}`, to: `${found.last}` } } : asked;
    const to = way === 'back' ? back : destinationOf(way, fields);
    const body = JSON.stringify({ ...exactly, ...to, rate: Number(fields.rate || 0) });
    return run((signal, tell) =>
      follow(address, { body, signal }, found.history_gap, (done) =>
        tell(`${count(done)} of ${counted(found.messages, 'message')} replayed`),
      ),
    );
  };
  const ways: [Ways, string][] = [
    ['to_queue', 'A queue'],
    ['to_exchange', 'An exchange'],
  ];
  if (queue) ways.unshift(['back', 'This queue, skipping messages that it still holds']);
  const { found, messages } = look.body ?? {};
  const verb = way === 'back' ? 'Restore' : 'Replay';
  return (
    <Dialog
      title="Replay messages"
      submit={found ? `${verb} ${counted(found.messages, 'message')}` : verb}
      act={replay}
      onClose={onClose}
    >
      {'queue' in from ? (
        <div class="field">
          <MomentField
            label="Contents of the queue as of"
            value={found?.time ?? from.at}
            onChange={(at) => setSource({ queue, at })}
          />
        </div>
      ) : (
        hosts.length > 1 && (
          <div onChange={(event) => setHost((event.target as HTMLSelectElement).value)}>
            <HostField value={host} />
          </div>
        )
      )}
      {look.fault && <p class="fault">{look.fault}</p>}
      {!found && !look.fault && <p class="dim">Reading the log…</p>}
      <GapWarning of={found?.history_gap} />
      <UndecodedWarning of={found?.undecoded} />
      {found && (
        <div>
          <p>
            {counted(found.messages, 'message')}, {size(found.bytes)}
            {!!found.dead_letters_left_out && `; ${counted(found.dead_letters_left_out, 'dead letter')} skipped`}
            {!!found.moved_copies_left_out && `; ${counted(found.moved_copies_left_out, 'moved copy', 'moved copies')} skipped`}
          </p>
          <ul class="few">
            {messages?.map((record) => (
              <li key={`${record.lsn} ${record.offset}`}>
                <span class="dim">{timeOf(record.time)}</span> <Name of={record.routing_key ?? ''} mono />{' '}
                <span class="mono dim">{visible(messageOf(record).payload.slice(0, 80))}</span>
              </li>
            ))}
            {found.messages > (messages?.length ?? 0) && <li class="dim">…</li>}
          </ul>
        </div>
      )}
      <Destination ways={ways} way={way} onWay={setWay} />
      <Field label="Messages per second" name="rate" type="number" hint="Leave empty for no limit." />
    </Dialog>
  );
}

/** follow runs a replay and reports its progress. */
async function follow(address: string, init: RequestInit, gap: Gap | undefined, tell: (done: number) => void): Promise<Notice> {
  let last: Replayed | undefined;
  for await (const line of linesOf<Found | Replayed>(await request('POST', address, init))) {
    if (line.kind === 'found') gap = line.history_gap ?? gap; // the history may have moved on since the dry run
    if (line.kind !== 'replayed') continue;
    last = line;
    tell(line.messages);
  }
  if (!last?.done) throw new Error(`The replay stopped after ${counted(last?.messages ?? 0, 'message')}.`);
  const { messages, unrouted, gone } = last;
  const texts = [`${counted(messages, 'message')} replayed.`];
  if (unrouted) texts.push(`${count(unrouted)} could not be routed.`);
  if (gone) texts.push(`${count(gone)} no longer in the log.`);
  if (gap) texts.push(gapText(gap));
  return { text: texts.join(' '), bad: unrouted + gone > 0 };
}
