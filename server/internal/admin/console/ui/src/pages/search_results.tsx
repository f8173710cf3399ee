import { useEffect, useRef, useState } from 'preact/hooks';
import { reason, request } from '../api';
import { decodeAs, selectDecoded, type Undecoded } from '../decoding';
import { count, counted } from '../format';
import { type LogRecord, linesOf, messageOf, timeOf } from '../log';
import { EraseButton } from '../parts/erase';
import { type Gap, GapWarning, UndecodedWarning, UnknownWarning } from '../parts/gap';
import { Journey } from '../parts/journey';
import { Content } from '../parts/messages';
import { Chip, Empty, HostChip, Panel } from '../parts/panel';
import { ReplayDialog } from '../parts/replay';
import { Rows } from '../parts/rows';
import { Name, Names, visible } from '../parts/text';
import { go, queryOf, searchFor, setQuery } from '../route';
import { hostsOf, mayReadLog, useScope } from '../scope';

interface Match {
  field: string;
  name?: string;
  before: string;
  text: string;
  after: string;
}

interface Result extends LogRecord {
  kind: 'publish';
  more?: boolean; // its record has further matches
  matches?: Match[]; // of the text; a selector has none
  dead_lettered?: boolean;
  retained?: boolean;
  body_truncated?: boolean;
}

/** Line is a line of /api/search. Only administrators get `searched`, and `next` before the end. */
type Line = { resume?: string; history_gap?: Gap; undecoded?: Undecoded; unknown_outcomes?: number } & (
  | Result
  | { kind: 'progress'; percent: number; searched?: number; next?: number }
  | { kind: 'end'; searched?: number; next?: number }
);

interface State {
  status: 'running' | 'stopped' | 'limited' | 'complete' | 'failed';
  results: Result[];
  percent?: number | undefined; // undefined until the broker has started the search
  searched?: number | undefined;
  next?: number | undefined; // the record to resume from
  cursor?: string | undefined; // takes the place of next in a search of several raft groups
  resumed?: boolean;
  gap?: Gap | undefined;
  undecoded?: Undecoded | undefined;
  unknown?: number | undefined;
  fault?: string;
}

const fieldNames: Record<string, string> = {
  message_id: 'Message id',
  correlation_id: 'Correlation id',
  reply_to: 'Reply to',
  type: 'Type',
  user_id: 'User id',
  app_id: 'App id',
  header: 'Header',
  routing_key: 'Routing key',
  body: 'Body',
};

function advance(earlier: State, line: Line): State {
  const state = {
    ...earlier,
    cursor: line.resume,
    gap: line.history_gap ?? earlier.gap,
    undecoded: line.undecoded ?? earlier.undecoded,
    unknown: line.unknown_outcomes ?? earlier.unknown,
  };
  const before = (record: number | undefined) => (record && state.next ? Math.min(record, state.next) : (record ?? state.next));
  switch (line.kind) {
    case 'publish':
      return {
        ...state,
        results: [...state.results, line],
        next: line.group === undefined ? before(line.more ? line.lsn : line.lsn - 1) : undefined,
      };
    case 'progress':
      return { ...state, percent: line.percent, searched: line.searched, next: before(line.next) };
    case 'end':
      return { ...state, status: line.next || line.resume ? 'limited' : 'complete', searched: line.searched, next: line.next };
  }
}

/** useSearch runs a search until it ends, is stopped, or the component unmounts. `resume` continues with older messages. */
function useSearch(query: string) {
  const [state, setState] = useState<State>({ status: 'running', results: [] });
  const running = useRef<AbortController>(null);
  const run = async (from: State) => {
    const mine = new AbortController();
    running.current = mine;
    let now: State = {
      status: 'running',
      results: from.results,
      next: from.next,
      cursor: from.cursor,
      gap: from.gap,
      undecoded: from.undecoded,
      unknown: from.unknown,
      resumed: (from.cursor ?? from.next) !== undefined,
    };
    setState(now);
    try {
      const rest = now.cursor ? `&resume=${now.cursor}` : now.next ? `&to=${now.next}` : '';
      const decoding = queryOf({ 'decode-as': decodeAs() });
      const response = await request('GET', `/api/search?${query}${rest}&${decoding}`, { signal: mine.signal });
      for await (const line of linesOf<Line>(response)) {
        now = advance(now, line);
        setState(now);
      }
      if (now.status === 'running') setState({ ...now, status: 'failed', fault: 'The search was interrupted.' });
    } catch (failed) {
      if (running.current !== mine) return; // it was restarted
      if (mine.signal.aborted) setState({ ...now, status: now.status === 'running' ? 'stopped' : now.status });
      else setState({ ...now, status: now.status === 'running' ? 'failed' : now.status, fault: reason(failed) });
    }
  };
  const stop = () => running.current?.abort();
  const restart = () => {
    stop();
    run({ status: 'running', results: [] });
  };
  useEffect(() => {
    run(state);
    return stop;
  }, []);
  return { ...state, stop, resume: () => run(state), restart };
}

function summary({ status, results, percent, searched, resumed, fault }: State): string {
  if (fault) return results.length > 0 ? `${count(results.length)} found so far` : '';
  const found = `${counted(results.length, 'message')} found`;
  if (status === 'running') return percent === undefined ? 'Starting the search…' : `Searching… ${percent}%, ${found}`;
  if (status === 'stopped') return `Stopped at ${percent ?? 0}%, ${found}`;
  if (status === 'limited') return `Showing the newest ${count(results.length)}`;
  return status === 'complete' && searched !== undefined && !resumed ? `${found}, ${count(searched)} searched` : found;
}

/** idOf includes the raft group, since each numbers its own records. */
const idOf = ({ group, lsn, offset }: Result) =>
  `${group === undefined ? '' : `${group}:`}${lsn}${offset === undefined ? '' : `@${offset}`}`;

/** Results lists the messages that /api/search finds with some parameters. */
export function Results({ asked, chosen }: { asked: Record<string, string>; chosen: string }) {
  const search = useSearch(queryOf(asked));
  const [replaying, setReplaying] = useState(false);
  const { text, publisher, partial, vhost = '', group = '', ...select } = asked;
  const scope = useScope();
  const mayReplay = mayReadLog(scope) && !text && !publisher && !select.unroutable; // a replay cannot select by these
  const { status, results } = search;
  // A replay leaves what has arrived since the search. The records of several raft groups have no common bound.
  const bound = results[0] && results[0].group === undefined && { to: `${results[0].lsn}` };
  const shown =
    results.find((result) => idOf(result) === chosen) ?? (status === 'complete' && results.length === 1 ? results[0] : undefined);
  return (
    <div class={shown ? 'grid two' : 'grid'}>
      <Panel
        title="Results"
        note={
          <span class="chips">
            {status === 'running' && <progress aria-label="Search progress" max={100} value={search.percent ?? 0} />}
            <span role="status">{summary(search)}</span>
            {mayReplay && results.length > 0 && (
              <button type="button" class="btn small" onClick={() => setReplaying(true)}>
                Replay…
              </button>
            )}
            {results.length > 0 && <EraseButton asked={asked} onErased={search.restart} />}
            {status !== 'complete' && (
              <button type="button" class="btn small" onClick={status === 'running' ? search.stop : search.resume}>
                {{ running: 'Stop', stopped: 'Continue', limited: 'Show older', failed: 'Retry' }[status]}
              </button>
            )}
          </span>
        }
      >
        {search.fault && <p class="fault">{search.fault}</p>}
        <GapWarning of={search.gap} />
        <UndecodedWarning of={search.undecoded} />
        <UnknownWarning of={search.unknown} />
        {status === 'complete' && results.length === 0 && (
          <Empty>
            No message matches. Consumed messages can be found only while the log retains them.
            {!mayReadLog(scope) &&
              ' Your search leaves out messages that are older than your permission, even if they are still queued. To find those, open All messages on their queue.'}
          </Empty>
        )}
        {results.length > 0 && <ResultRows of={results} withHosts={!vhost} chosen={shown ? idOf(shown) : ''} />}
      </Panel>
      {shown && <Details of={shown} asked={asked} onErased={search.restart} />}
      {replaying && (
        <ReplayDialog
          hosts={hostsOf(scope, vhost, status === 'complete' ? results : undefined)}
          group={group}
          source={{ select: selectDecoded({ ...bound, ...select }) }}
          way="to_queue"
          onClose={() => setReplaying(false)}
        />
      )}
    </div>
  );
}

function ResultRows({ of, withHosts, chosen }: { of: Result[]; withHosts: boolean; chosen: string }) {
  return (
    <Rows
      stacks
      label="Results"
      of={of}
      id={idOf}
      chosen={(result) => idOf(result) === chosen}
      columns={[
        {
          title: 'Published',
          cell: (result) => (
            <button
              type="button"
              class="link"
              aria-current={idOf(result) === chosen}
              onClick={() => setQuery({ record: idOf(result) })}
            >
              {timeOf(result.time)}
            </button>
          ),
        },
        {
          title: 'Match',
          class: 'matches',
          wraps: true,
          cell: ({ matches, body = '' }) =>
            !matches?.length ? (
              <bdi class="mono">{visible(body.slice(0, 80))}</bdi>
            ) : (
              matches.map(({ field, name, before, text, after }, i) => (
                <div key={i}>
                  <span class="dim">{visible(`${fieldNames[field] ?? field}${name ? ` ${name}` : ''}:`)}</span>{' '}
                  <bdi class="mono">
                    {visible(before)}
                    <mark>{visible(text)}</mark>
                    {visible(after)}
                  </bdi>
                </div>
              ))
            ),
        },
        {
          title: 'Queues',
          wraps: true,
          cell: ({ queues, dead_lettered: dead, retained, vhost }) => (
            <>
              {dead && <Chip kind="warn">dead letter</Chip>} {retained && <Chip>retained</Chip>}{' '}
              {queues?.length ? <Names of={queues} /> : <span class="dim">none</span>} {withHosts && <HostChip of={vhost} />}
            </>
          ),
        },
      ]}
    />
  );
}

/** Details shows a message, and what happened to it. */
function Details({ of, asked, onErased }: { of: Result; asked: Record<string, string>; onErased: () => void }) {
  const scope = useScope();
  const log: Record<string, string> = scope.groups > 1 ? { vhost: of.vhost ?? '', group: `${of.group ?? ''}` } : {};
  const inLog = (record: number) => searchFor({ ...log, q: `#${record}` });
  // A stream's record may have several messages, so the search's own texts still apply there. Others need not match whole words.
  const texts = of.offset === undefined ? { text: '', body: '' } : {};
  const inRecord = {
    ...asked,
    ...texts,
    since: '',
    from: `${of.lsn}`,
    to: `${of.lsn}`,
    group: `${of.group ?? asked.group ?? ''}`,
  };
  return (
    <Panel
      title="Message"
      detailOf={idOf(of)}
      note={
        mayReadLog(scope) && (
          <span class="chips">
            <a href={inLog(of.lsn) + (of.offset === undefined ? '' : `&offset=${of.offset}`)}>Open in the log</a>
            <EraseButton asked={inRecord} onErased={onErased} />
          </span>
        )
      }
    >
      <p class="hint">
        Virtual host <Name of={of.vhost ?? ''} />
      </p>
      <Journey
        of={of.lsn}
        offset={of.offset}
        log={log}
        {...(mayReadLog(scope) && { onRecord: (record: number) => go(inLog(record)) })}
      />
      <Content of={messageOf(of)} />
      {of.body_truncated && <p class="hint">Search results show the first 4KiB of a body.</p>}
    </Panel>
  );
}
