import { request } from '../api';
import { parseAnswer } from '../exact';
import { counted } from '../format';
import { useAnswer } from '../log';
import { type Gap, GapWarning } from '../parts/gap';
import { moodOf, Stop } from '../parts/journey';
import { Chip, Empty, Panel } from '../parts/panel';
import { Name, visible } from '../parts/text';
import { queryOf, searchFor } from '../route';

/** Entry is an event of one message. */
interface Entry {
  time: string;
  group?: number;
  lsn: number;
  offset?: number;
  vhost: string;
  routing_key: string;
  message_id?: string;
  queue?: string;
  event: string;
  text: string;
}

interface Answer {
  entries: Entry[];
  messages: number;
  more?: boolean;
  incomplete?: string;
  history_gap?: Gap;
}

/** recordOf names an entry's message as the search box does. */
const recordOf = ({ group, lsn, offset }: Entry) =>
  `#${group === undefined ? '' : `${group}:`}${lsn}${offset === undefined ? '' : `@${offset}`}`;

/** Timeline shows what happened to all messages with one correlation id or trace id, oldest first. */
export function Timeline({ asked }: { asked: Record<string, string> }) {
  const address = `/api/timeline?${queryOf(asked)}`;
  const { body, fault } = useAnswer<Answer>(
    address,
    async (signal) => parseAnswer(await (await request('GET', address, { signal })).text()) as Answer,
  );
  return (
    <div class="grid">
      <Panel title="Timeline" note={<span role="status">{body && counted(body.messages, 'related message')}</span>}>
        {fault && <p class="fault">{fault}</p>}
        {!fault && !body && <Empty>Reading the log…</Empty>}
        {body?.incomplete && <p class="warning">The timeline is incomplete: {visible(body.incomplete)}</p>}
        {body?.more && <p class="warning">Only the oldest messages are shown. Search for the id as words to find the others.</p>}
        <GapWarning of={body?.history_gap} />
        {body && <Entries of={body.entries} />}
      </Panel>
    </div>
  );
}

function Entries({ of }: { of: Entry[] }) {
  const [first] = of;
  if (!first) return <Empty>No message has this id. Consumed messages can be found only while the log retains them.</Empty>;
  const severalHosts = of.some(({ vhost }) => vhost !== first.vhost);
  return (
    <ol class="journey">
      {of.map((entry, i) => (
        <Stop key={i} time={entry.time} mood={moodOf(entry.event)}>
          {entry.queue && (
            <b>
              <Name of={entry.queue} />:{' '}
            </b>
          )}
          {visible(entry.text)}
          <p>
            <a class="underlined" href={searchFor({ q: recordOf(entry), vhost: entry.vhost })}>
              {recordOf(entry)} <Name of={entry.message_id || entry.routing_key} mono />
            </a>{' '}
            {severalHosts && <Chip>{visible(entry.vhost)}</Chip>}
          </p>
        </Stop>
      ))}
    </ol>
  );
}
