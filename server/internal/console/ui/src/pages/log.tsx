import { useState } from 'preact/hooks';
import { count, counted, size } from '../format';
import { type LogRecord, messageOf, timeOf, useLog } from '../log';
import { Bars } from '../parts/bars';
import { Input } from '../parts/input';
import { Journey } from '../parts/journey';
import { Content } from '../parts/messages';
import { Chip, Empty, Head, Panel } from '../parts/panel';
import { ReplayDialog } from '../parts/replay';
import { RepublishDialog } from '../parts/republish';
import { RescueDialog } from '../parts/restore';
import { Rows } from '../parts/rows';
import { Name, Names, visible } from '../parts/text';
import { go, setQuery, useRoute } from '../route';
import { useScope } from '../scope';
import { searchFor, selectorExample } from './search';

const mostFound = 200;
const all = 'all'; // stands for "no filter" in the address

const spans: [since: string, text: string][] = [
  ['10m', 'Last 10 minutes'],
  ['1h', 'Last hour'],
  ['1d', 'Last day'],
  [all, 'All history'],
];

const kinds: [kind: string, text: string][] = [
  ['publish', 'Messages'],
  ['unroutable', 'Unroutable messages'],
  ['ack,requeue,reject,expire,drop,replace,cancel,seek,dead-letter', 'Acks, rejects and drops'],
  ['wait', 'Retries and releases'],
  ['transaction', 'Prepared transactions'],
  ['purge', 'Purges'],
  ['topology', 'Definition changes'],
  [all, 'All records'],
];

/** filters are the form's fields, named after the flags of 'millrace log'. The field for where appears only if a link sets it. */
const filters = ['selector', 'where', 'queue', 'exchange', 'key', 'body'] as const;

/** Bar is a line of 'millrace log stat --by time'. */
interface Bar {
  kind: string;
  from: string;
  messages: number;
}

export function LogPage() {
  const { query } = useRoute();
  const { vhost: picked, groups } = useScope();
  // Each raft group has a log. A link names its group, or a virtual host in it.
  const group = groups > 1 ? (query.get('group') ?? '') : '';
  const vhost = group ? '' : (groups > 1 && query.get('vhost')) || picked;
  const log: Record<string, string> = groups > 1 ? { group, vhost } : {};
  const asked: Record<string, string> = { since: query.get('since') ?? '10m', kind: query.get('kind') ?? 'publish', vhost };
  for (const name of filters) asked[name] = query.get(name) ?? '';
  const flags = Object.fromEntries(Object.entries(asked).map(([name, value]) => [name, value === all ? '' : value]));
  if (asked.kind === 'unroutable') Object.assign(flags, { kind: 'publish', unroutable: 'true' });
  const { body: newest, fault } = useLog<LogRecord>('tail', { ...flags, group, lines: `${mostFound}` });
  const stat = useLog<Bar & { records: number }>('stat', { ...flags, group, by: 'time' }).body;
  const records = newest?.toReversed();
  const total = stat?.[0]?.records ?? records?.length ?? 0;
  const [doing, open] = useState<'publish' | 'replay' | 'rescue'>();
  const chosen = Number(query.get('record') ?? 0);
  const choose = (record: number, offset?: number) => setQuery({ record: `${record}`, offset: `${offset ?? ''}` });
  // The messages of a stream may share a record.
  const isChosen = ({ lsn, offset }: LogRecord) =>
    lsn === chosen && (!query.get('offset') || query.get('offset') === `${offset}`);
  const listed = records?.find(isChosen);
  // A link may name a record that is not in the list.
  const linked = useLog<LogRecord>(
    'cat',
    chosen > 0 && !listed ? { ...log, from: `${chosen}`, to: `${chosen}` } : undefined,
  ).body;
  const shown = listed ?? linked?.find(isChosen);
  const text = asked.selector || asked.where || asked.body;
  return (
    <>
      <Head title="Log">
        {groups > 1 && (
          <select
            class="pick"
            aria-label="Group"
            value={group || (vhost ? '' : '0')}
            onChange={(event) => setQuery({ group: event.currentTarget.value, record: '' })}
          >
            {vhost && <option value="">Group of {visible(vhost)}</option>}
            {Array.from({ length: groups }, (_, n) => (
              <option key={n} value={n}>
                Group {n}
              </option>
            ))}
          </select>
        )}
      </Head>
      <Filters asked={asked} />
      <div class={chosen > 0 ? 'grid two' : 'grid'}>
        <Panel
          title={records ? counted(total, 'record') : 'Records'}
          note={
            <span class="chips">
              {total > mostFound && `showing the newest ${mostFound}`}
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
          {fault && text && (
            <Empty>
              <a href={searchFor({ text })}>Search all messages for this text instead</a>
            </Empty>
          )}
          {!records && !fault && <Empty>Reading the log…</Empty>}
          <Bars of={(stat ?? []).filter(({ kind }) => kind === 'time').map(barOf)} />
          {records?.length === 0 && (
            <Empty>
              No records match{asked.since === all ? '.' : ' in this period. '}
              {asked.since !== all && (
                <button type="button" class="link" onClick={() => setQuery({ since: all })}>
                  Look in all history
                </button>
              )}
            </Empty>
          )}
          {records && records.length > 0 && <Records of={records} chosen={listed} onChoose={choose} />}
        </Panel>
        {chosen > 0 && (
          <Panel
            detailOf={chosen}
            title={`Record ${count(chosen)}`}
            note={
              shown?.kind === 'publish' && (
                <button type="button" class="btn small" onClick={() => open('publish')}>
                  Publish again…
                </button>
              )
            }
          >
            {shown && shown.kind !== 'publish' && shown.step !== 'held' ? (
              <pre>{visible(JSON.stringify(shown.change ?? shown, null, 2)).replaceAll('␊', '\n')}</pre>
            ) : (
              <Journey of={chosen} offset={shown?.offset} log={log} onRecord={choose} />
            )}
            {(shown?.kind === 'publish' || shown?.step === 'held') && <Content of={messageOf(shown)} />}
          </Panel>
        )}
      </div>
      {doing === 'publish' && shown && <RepublishDialog of={shown} group={group} onClose={() => open(undefined)} />}
      {doing === 'rescue' && <RescueDialog vhost={records?.[0]?.vhost ?? '/'} onClose={() => open(undefined)} />}
      {doing === 'replay' && (
        <ReplayDialog
          vhost={vhost}
          group={group}
          source={{ select: replayed(flags) }}
          way="to_queue"
          onClose={() => open(undefined)}
        />
      )}
    </>
  );
}

const barOf = ({ from, messages }: Bar) => ({
  from,
  value: messages,
  title: `${timeOf(from)}: ${counted(messages, 'message')}`,
});

/** replayed returns the filters for a replay, which takes only messages and asks for the virtual host itself. */
const replayed = ({ kind, vhost, ...flags }: Record<string, string>) => flags;

function Filters({ asked }: { asked: Record<string, string> }) {
  const search = (event: SubmitEvent) => {
    event.preventDefault();
    const fields: Record<string, string> = { record: '' };
    for (const [name, value] of new FormData(event.target as HTMLFormElement)) fields[name] = `${value}`.trim();
    const { text = '', ...others } = fields;
    if (text) go(searchFor({ text, selector: others.selector ?? '', queue: others.queue ?? '' }));
    else setQuery(others);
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
        {input('text', 'Search text', 'Find a message by id, correlation id, header value or body text')}
        {choice('kind', 'Kind', kinds)}
        {choice('since', 'Period', spans)}
        <button type="submit" class="btn primary">
          Search
        </button>
      </div>
      <div class="query">
        {input('selector', 'Selector', selectorExample)}
        {asked.where && input('where', 'Expression')}
      </div>
      <div class="query">
        {input('queue', 'Queue')}
        {input('exchange', 'Exchange')}
        {input('key', 'Routing key', 'Routing key: order.*.eu')}
        {input('body', 'Body contains')}
      </div>
    </form>
  );
}

function Records({
  of,
  chosen,
  onChoose,
}: {
  of: LogRecord[];
  chosen: LogRecord | undefined;
  onChoose: (record: number, offset?: number) => void;
}) {
  return (
    <Rows
      stacks
      label="Records"
      of={of}
      id={({ lsn, offset }) => `${lsn} ${offset}`}
      chosen={(record) => record === chosen}
      columns={[
        {
          title: 'Record',
          cell: (record) => (
            <button
              type="button"
              class="link mono"
              aria-current={record === chosen}
              onClick={() => onChoose(record.lsn, record.offset)}
            >
              {count(record.lsn)}
            </button>
          ),
        },
        { title: 'Time', class: 'dim', cell: ({ time }) => timeOf(time) },
        {
          title: 'Details',
          wraps: true,
          cell: ({ kind, exchange, routing_key: key = '', subject, change, reason, step, transaction = '' }) =>
            subject ? (
              <span class="dim">Internal: {visible(subject)}</span>
            ) : kind === 'publish' ? (
              <>
                <span class="dim">
                  <Name of={exchange || '(default)'} />
                </span>{' '}
                <Name of={key} empty="" mono />
              </>
            ) : (
              visible(step ? `${step} ${transaction}` : `${change?.op ?? reason ?? kind}`)
            ),
        },
        {
          title: 'Queues',
          wraps: true,
          cell: ({ kind, queues, queue, change }) => {
            if (kind !== 'publish') return visible(`${queue ?? change?.name ?? ''}`);
            return queues?.length ? <Names of={queues} /> : <Chip kind="warn">unroutable</Chip>;
          },
        },
        {
          title: 'Size',
          num: true,
          wide: true,
          cell: (record) =>
            record.size === undefined ? record.span !== undefined && counted(record.span, 'record') : size(record.size),
        },
      ]}
    />
  );
}
