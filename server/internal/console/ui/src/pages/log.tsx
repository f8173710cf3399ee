import { useState } from 'preact/hooks';
import { count, counted } from '../format';
import { type LogRecord, messageOf, timeOf, useLog } from '../log';
import { Bars } from '../parts/bars';
import { Input } from '../parts/input';
import { Journey } from '../parts/journey';
import { Content } from '../parts/messages';
import { Chip, Empty, Head, Panel } from '../parts/panel';
import { PublishDialog } from '../parts/publish';
import { ReplayDialog } from '../parts/replay';
import { RescueDialog } from '../parts/restore';
import { Rows } from '../parts/rows';
import { Name, visible } from '../parts/text';
import { setQuery, useRoute } from '../route';
import { useScope } from '../scope';

const mostFound = 200;
const all = 'all'; // no limit, in the address

const spans: [since: string, text: string][] = [
  ['10m', 'last 10 min'],
  ['1h', 'last hour'],
  ['1d', 'last day'],
  [all, 'all that there is'],
];

const kinds: [kind: string, text: string][] = [
  ['publish', 'messages'],
  ['unroutable', 'messages that reached no queue'],
  ['ack,requeue,reject,expire,drop,dead-letter', 'what became of them'],
  ['purge', 'purges'],
  ['topology', 'changes of queues, users …'],
  [all, 'all records'],
];

/** filters are the fields of the search, by the flags of 'millrace log'. */
const filters = ['where', 'queue', 'exchange', 'key', 'body'] as const;

/** Bar is a line of 'millrace log stat --by time'. */
interface Bar {
  kind: string;
  from: string;
  messages: number;
}

export function LogPage() {
  const { query } = useRoute();
  const { vhost } = useScope();
  const asked: Record<string, string> = { since: query.get('since') ?? '10m', kind: query.get('kind') ?? 'publish', vhost };
  for (const name of filters) asked[name] = query.get(name) ?? '';
  const flags = Object.fromEntries(Object.entries(asked).map(([name, value]) => [name, value === all ? '' : value]));
  if (asked.kind === 'unroutable') Object.assign(flags, { kind: 'publish', unroutable: 'true' });
  const { body: newest, fault } = useLog<LogRecord>('tail', { ...flags, lines: `${mostFound}` });
  const stat = useLog<Bar & { records: number }>('stat', { ...flags, by: 'time' }).body;
  const records = newest?.toReversed();
  const total = stat?.[0]?.records ?? records?.length ?? 0;
  const [doing, open] = useState<'publish' | 'replay' | 'rescue'>();
  const chosen = Number(query.get('record') ?? 0);
  const choose = (record: number) => setQuery({ record: `${record}` });
  const shown = records?.find(({ lsn }) => lsn === chosen);
  return (
    <>
      <Head title="Log" />
      <Search asked={asked} />
      <div class="grid two">
        <Panel
          title={records ? counted(total, 'record') : 'Records'}
          note={
            <span class="chips">
              {total > mostFound && `the last ${mostFound}`}
              {asked.kind === 'unroutable' && total > 0 && (
                <button type="button" class="btn small" onClick={() => open('rescue')}>
                  Rescue…
                </button>
              )}
              {asked.kind === 'publish' && total > 0 && (
                <button type="button" class="btn small" onClick={() => open('replay')}>
                  Replay…
                </button>
              )}
            </span>
          }
        >
          {fault && <p class="fault">{fault}</p>}
          {!records && !fault && <Empty>Reading the log …</Empty>}
          <Bars of={(stat ?? []).filter(({ kind }) => kind === 'time').map(barOf)} />
          {records?.length === 0 && <Empty>The log has none that match.</Empty>}
          {records && records.length > 0 && <Records of={records} chosen={chosen} onChoose={choose} />}
        </Panel>
        {chosen > 0 && (
          <Panel
            title={`Record ${count(chosen)}`}
            note={
              shown?.body !== undefined && (
                <button type="button" class="btn small" onClick={() => open('publish')}>
                  Publish again…
                </button>
              )
            }
          >
            {shown && shown.kind !== 'publish' ? (
              <pre>{visible(JSON.stringify(shown.change ?? shown, null, 2)).replaceAll('␊', '\n')}</pre>
            ) : (
              <Journey of={chosen} onRecord={choose} />
            )}
            {shown?.kind === 'publish' && <Content of={messageOf(shown)} />}
          </Panel>
        )}
      </div>
      {doing === 'publish' && shown && (
        <PublishDialog
          vhost={shown.vhost ?? '/'}
          exchange={shown.exchange ?? ''}
          routingKey={shown.routing_key ?? ''}
          like={messageOf(shown)}
          onClose={() => open(undefined)}
        />
      )}
      {doing === 'rescue' && <RescueDialog vhost={records?.[0]?.vhost ?? '/'} onClose={() => open(undefined)} />}
      {doing === 'replay' && (
        <ReplayDialog vhost={vhost} source={{ select: replayed(flags) }} way="to_queue" onClose={() => open(undefined)} />
      )}
    </>
  );
}

const barOf = ({ from, messages }: Bar) => ({
  from,
  value: messages,
  title: `${timeOf(from)}: ${counted(messages, 'message')}`,
});

/** replayed is the same search for messages only, in the virtual host that the dialog asks for. */
const replayed = ({ kind, vhost, ...flags }: Record<string, string>) => flags;

function Search({ asked }: { asked: Record<string, string> }) {
  const search = (event: SubmitEvent) => {
    event.preventDefault();
    const fields: Record<string, string> = { record: '' };
    for (const [name, value] of new FormData(event.target as HTMLFormElement)) fields[name] = `${value}`.trim();
    setQuery(fields);
  };
  const choice = (name: string, label: string, options: [string, string][]) => (
    <select class="pick" name={name} aria-label={label}>
      {options.map(([value, text]) => (
        <option key={value} value={value} selected={value === asked[name]}>
          {text}
        </option>
      ))}
    </select>
  );
  const input = (name: string, label: string, placeholder = label) => (
    <Input class="mono" name={name} label={label} placeholder={placeholder} value={asked[name] ?? ''} />
  );
  return (
    <form class="panel search-log" onSubmit={search}>
      <div class="query">
        {input('where', 'Expression', 'size > 1000 && headers["tenant"] == "north"')}
        {choice('kind', 'Kind', kinds)}
        {choice('since', 'Since', spans)}
        <button type="submit" class="btn primary">
          Search
        </button>
      </div>
      <div class="query">
        {input('queue', 'Queue')}
        {input('exchange', 'Exchange')}
        {input('key', 'Routing key', 'Key, such as order.*.eu')}
        {input('body', 'Text in the body')}
      </div>
    </form>
  );
}

function Records({ of, chosen, onChoose }: { of: LogRecord[]; chosen: number; onChoose: (record: number) => void }) {
  return (
    <Rows
      label="Records"
      of={of}
      id={({ lsn }) => lsn}
      chosen={({ lsn }) => lsn === chosen}
      columns={[
        {
          title: 'Record',
          cell: ({ lsn }) => (
            <button type="button" class="link mono" aria-current={lsn === chosen} onClick={() => onChoose(lsn)}>
              {count(lsn)}
            </button>
          ),
        },
        { title: 'Time', class: 'dim', cell: ({ time }) => timeOf(time) },
        {
          title: 'What',
          class: 'clip',
          cell: ({ kind, exchange, routing_key: key = '', change, reason }) =>
            kind === 'publish' ? (
              <>
                <span class="dim">{visible(exchange || '(default)')}</span> <Name of={key} empty="" mono />
              </>
            ) : (
              visible(`${change?.op ?? reason ?? kind}`)
            ),
        },
        {
          title: 'To',
          class: 'clip',
          cell: ({ kind, queues, queue, change }) => {
            if (kind !== 'publish') return visible(`${queue ?? change?.name ?? ''}`);
            return queues?.length ? visible(queues.join(', ')) : <Chip kind="warn">nowhere</Chip>;
          },
        },
        { title: 'Size', num: true, cell: ({ size, span }) => (size ?? span) !== undefined && count(size ?? span) },
      ]}
    />
  );
}
