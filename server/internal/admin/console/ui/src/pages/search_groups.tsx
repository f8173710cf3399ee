import { reason } from '../api';
import { selectDecoded } from '../decoding';
import { count, counted, duration, size } from '../format';
import { readOwn, useAnswer } from '../log';
import { groupsOf } from '../parts/changes';
import { Empty, Panel } from '../parts/panel';
import { Rows } from '../parts/rows';
import { Name, visible } from '../parts/text';
import { queryOf } from '../route';
import { useScope } from '../scope';

const mostShown = 50;

/** Line is a line of 'millrace log stat --json'. Only the groups of a field have a value and durations. */
interface Line {
  by: string;
  value?: string | null;
  name?: string;
  from?: string;
  messages?: number;
  records?: number;
  bytes: number;
  p50_ms?: number | null;
  p99_ms?: number | null;
}

/** Row is a group of messages in one log. The percentiles of several logs cannot be added. */
interface Row extends Line {
  log: number;
  count: number;
}

/** readGroups asks each log that the filters cover. A log that fails does not hide the others. */
async function readGroups({ group, ...filters }: Record<string, string>, by: string, logCount: number, signal: AbortSignal) {
  const logs = group ? [Number(group)] : logCount > 1 ? await groupsOf(filters.vhost ?? '', signal) : [0];
  const rows: Row[] = [];
  const warnings: string[] = [];
  for (const log of logs) {
    const place = logs.length > 1 ? `Group ${log}: ` : '';
    try {
      const query = queryOf(selectDecoded({ ...filters, by, group: `${log}`, json: 'true' }));
      const answer = await readOwn<Line>('stat', query, signal);
      const lines = answer.lines.filter((line) => line.by !== 'total');
      rows.push(...lines.map((line) => ({ ...line, log, count: line.messages ?? line.records ?? 0 })));
      warnings.push(...answer.warnings.map((text) => place + text));
    } catch (failed) {
      if (logs.length === 1) throw failed;
      warnings.push(place + reason(failed));
    }
  }
  return { rows: rows.sort((a, b) => b.count - a.count), warnings, severalLogs: logs.length > 1 };
}

const nameOf = ({ value, name, from }: Line) => value ?? name ?? from;

const time = (ms: number | null | undefined) => (typeof ms === 'number' ? duration(ms / 1000) : '–');

/** Groups counts the messages of a search by one field, and charts the counts. */
export function Groups({ asked: { text, publisher, partial, ...filters }, by }: { asked: Record<string, string>; by: string }) {
  const { groups } = useScope();
  const refusal = text || publisher ? 'A search for words or a publisher cannot be grouped. Use a selector instead.' : '';
  const { body, fault } = useAnswer(refusal ? '' : by, (signal) => readGroups(filters, by, groups, signal));
  const rows = body?.rows ?? [];
  const most = rows[0]?.count || 1;
  return (
    <Panel
      title="Groups"
      note={body && `${counted(rows.length, 'value')}${rows.length > mostShown ? `, showing the largest ${mostShown}` : ''}`}
    >
      {(refusal || fault) && <p class="fault">{refusal || fault}</p>}
      {body?.warnings.map((warning) => (
        <p key={warning} class="warning">
          {visible(warning)}
        </p>
      ))}
      {!refusal && !fault && rows.length === 0 && <Empty>{body ? 'No message matches.' : 'Reading the log…'}</Empty>}
      {rows.length > 0 && (
        <Rows
          of={rows.slice(0, mostShown)}
          id={(row) => rows.indexOf(row)}
          columns={[
            {
              title: visible(by),
              wraps: true,
              cell: (row) => (
                <>
                  <Name of={nameOf(row) ?? ''} empty={nameOf(row) === undefined ? '(none)' : '(empty)'} />
                  {body?.severalLogs && <span class="dim"> in group {row.log}</span>}
                </>
              ),
            },
            { title: 'Share', class: 'share', wide: true, untitled: true, cell: (row) => <Share of={row.count / most} /> },
            { title: 'Messages', num: true, cell: (row) => count(row.count) },
            { title: 'Size', num: true, wide: true, cell: (row) => size(row.bytes) },
            { title: 'Median time', num: true, cell: (row) => time(row.p50_ms) },
            { title: '99th percentile', num: true, cell: (row) => time(row.p99_ms) },
          ]}
        />
      )}
    </Panel>
  );
}

/** Share is a bar of the chart. Screen readers skip it, because the next cell has the number. */
const Share = ({ of }: { of: number }) => (
  <svg viewBox="0 0 100 1" preserveAspectRatio="none" aria-hidden="true">
    <rect width={Math.max(of * 100, 0.5)} height="1" />
  </svg>
);
