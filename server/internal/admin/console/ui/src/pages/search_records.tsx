import { useState } from 'preact/hooks';
import { selectDecoded, type Undecoded } from '../decoding';
import { count, counted, size } from '../format';
import { type LogRecord, messageOf, timeOf, useLog } from '../log';
import { Bars } from '../parts/bars';
import { type Gap, GapWarning, UndecodedWarning, UnknownWarning } from '../parts/gap';
import { Journey } from '../parts/journey';
import { Content } from '../parts/messages';
import { Chip, Empty, HostChip, Panel } from '../parts/panel';
import { ReplayDialog } from '../parts/replay';
import { RepublishDialog } from '../parts/republish';
import { RescueDialog } from '../parts/restore';
import { Rows } from '../parts/rows';
import { Name, Names, visible } from '../parts/text';
import { setQuery } from '../route';
import { hostsOf, useScope } from '../scope';

const mostFound = 200;

/** Bar is a line of 'millrace log stat --by time'. */
interface Bar {
  kind: string;
  from: string;
  messages: number;
}

interface Props {
  asked: Record<string, string>; // the flags of 'millrace log', and the raft group
  chosen: number;
  offset: string;
}

/** LogRecords lists the newest records of one raft group's log, and shows the chosen one. */
export function LogRecords({ asked: { group = '', ...flags }, chosen, offset: chosenOffset }: Props) {
  const scope = useScope();
  const { vhost = '' } = flags;
  const log: Record<string, string> = scope.groups > 1 ? { group, vhost } : {};
  const { body: newest, fault } = useLog<LogRecord>('tail', { ...flags, group, lines: `${mostFound}` });
  const stat = useLog<Bar & { records: number; history_gap?: Gap; undecoded?: Undecoded; unknown_outcomes?: number }>('stat', {
    ...flags,
    group,
    by: 'time',
  }).body;
  const records = newest?.filter(({ kind }) => kind !== 'end').toReversed();
  const total = stat?.[0]?.records ?? records?.length ?? 0;
  const [doing, open] = useState<'publish' | 'replay' | 'rescue'>();
  const choose = (record: number, offset?: number) => setQuery({ record: `${record}`, offset: `${offset ?? ''}` });
  // The messages of a stream may share a record.
  const isChosen = ({ lsn, offset }: LogRecord) => lsn === chosen && (!chosenOffset || chosenOffset === `${offset}`);
  const listed = records?.find(isChosen);
  // A link may name a record that is not in the list.
  const linked = useLog<LogRecord>(
    'cat',
    chosen > 0 && !listed ? { ...log, from: `${chosen}`, to: `${chosen}` } : undefined,
  ).body;
  // An action takes only messages, has the virtual host in its path, and leaves what has arrived since the list was read.
  const { kind: _kind, vhost: _vhost, ...filters } = flags;
  const list = {
    hosts: hostsOf(scope, vhost, records && records.length < mostFound ? records : undefined),
    group,
    onClose: () => open(undefined),
  };
  const select = selectDecoded({ to: `${records?.[0]?.lsn}`, ...filters });
  const shown = listed ?? linked?.find(isChosen);
  return (
    <>
      <div class={chosen > 0 ? 'grid two' : 'grid'}>
        <Panel
          title={records ? counted(total, 'record') : 'Records'}
          note={
            <span class="chips">
              {total > mostFound && `showing the newest ${mostFound}`}
              {flags.unroutable && !!records?.length && (
                <button type="button" class="btn small" onClick={() => open('rescue')}>
                  Rescue…
                </button>
              )}
              {flags.kind === 'publish' && !flags.unroutable && !!records?.length && (
                <button type="button" class="btn small" onClick={() => open('replay')}>
                  Replay…
                </button>
              )}
            </span>
          }
        >
          {fault && <p class="fault">{fault}</p>}
          <GapWarning of={stat?.[0]?.history_gap} />
          <UndecodedWarning of={stat?.[0]?.undecoded} />
          <UnknownWarning of={stat?.[0]?.unknown_outcomes} />
          {!records && !fault && <Empty>Reading the log…</Empty>}
          <Bars of={(stat ?? []).filter(({ kind }) => kind === 'time').map(barOf)} />
          {records?.length === 0 && (
            <Empty>
              No records match{flags.since ? ' in this period. ' : '.'}
              {flags.since && (
                <button type="button" class="link" onClick={() => setQuery({ since: 'all' })}>
                  Look in all history
                </button>
              )}
            </Empty>
          )}
          {records && records.length > 0 && <Records of={records} withHosts={!vhost} chosen={listed} onChoose={choose} />}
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
      {doing === 'publish' && shown && <RepublishDialog of={shown} log={log} group={group} onClose={() => open(undefined)} />}
      {doing === 'rescue' && <RescueDialog {...list} select={select} />}
      {doing === 'replay' && <ReplayDialog {...list} source={{ select }} way="to_queue" />}
    </>
  );
}

const barOf = ({ from, messages }: Bar) => ({
  from,
  value: messages,
  title: `${timeOf(from)}: ${counted(messages, 'message')}`,
});

function Records({
  of,
  withHosts,
  chosen,
  onChoose,
}: {
  of: LogRecord[];
  withHosts: boolean;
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
          cell: ({ kind, queues, queue, change, vhost }) => {
            if (kind !== 'publish') return <Name of={`${queue ?? change?.name ?? ''}`} empty="" />;
            return (
              <>
                {queues?.length ? <Names of={queues} /> : <Chip kind="warn">unroutable</Chip>}{' '}
                {withHosts && <HostChip of={vhost} />}
              </>
            );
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
