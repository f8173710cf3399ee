import { useRef, useState } from 'preact/hooks';
import { reason } from '../api';
import { useAnswer } from '../log';
import { ChangeRows, groupsOf, readTrail, useTrailVersion } from '../parts/changes';
import { GapWarning } from '../parts/gap';
import { Input } from '../parts/input';
import { Empty, Head, Panel } from '../parts/panel';
import { setQuery, useRoute } from '../route';
import { mayAdminister, useScope } from '../scope';
import { withZone } from '../zone';
import '../triage.css';

/** AuditPage lists who changed what. A user who is no administrator sees only their own changes. */
export function AuditPage() {
  const scope = useScope();
  const { query } = useRoute();
  const [version, setVersion] = useState(0);
  const [by = '', name = '', since = ''] = ['by', 'name', 'since'].map((field) => query.get(field) ?? '');
  const filter = { by: mayAdminister(scope) ? by : '', name, since: withZone(since), vhost: scope.vhost };
  const apply = (event: SubmitEvent) => {
    event.preventDefault();
    setQuery(Object.fromEntries(new FormData(event.target as HTMLFormElement)) as Record<string, string>);
    setVersion(version + 1);
  };
  return (
    <>
      <Head title="Audit trail" />
      <div class="grid triage">
        <form class="query" onSubmit={apply}>
          <Input label="Name" placeholder="Exact name of a queue or another object" name="name" value={name} />
          {mayAdminister(scope) && <Input label="User" placeholder="Changed by user" name="by" value={by} />}
          <Input label="Since" placeholder="Since: 2h, 14:30 or 2027-01-31" name="since" value={since} />
          <button type="submit" class="btn primary">
            Show
          </button>
        </form>
        <Changes key={JSON.stringify([filter, version])} filter={filter} />
      </div>
    </>
  );
}

const pageLength = 100; // as in the API

/** Start has the record before which a page begins, by raft group. */
type Start = Record<number, number>;

/** readPage merges the trails of all groups. A group that fails does not hide the others. */
async function readPage(filter: Record<string, string>, start: Start, signal: AbortSignal) {
  const groups = await groupsOf('', signal); // a virtual host's permissions are changed in group 0
  const answers = await Promise.allSettled(
    groups.map((group) => readTrail(group, { ...filter, before: `${start[group] ?? ''}` }, signal)),
  );
  const trails = answers.flatMap((answer) => (answer.status === 'fulfilled' ? [answer.value] : []));
  const faults = answers.flatMap((answer) => (answer.status === 'rejected' ? [reason(answer.reason)] : []));
  if (!trails.length) throw new Error(faults[0]);
  const all = trails.flatMap(({ changes }) => changes).sort((a, b) => Date.parse(b.time) - Date.parse(a.time));
  const changes = all.slice(0, pageLength);
  const more = all.length > pageLength || trails.some((trail) => trail.more);
  const gaps = trails.flatMap(({ history_gap }) => history_gap ?? []);
  return {
    changes,
    next: more ? { ...start, ...Object.fromEntries(changes.map(({ group, lsn }) => [group, lsn])) } : undefined,
    gap: gaps.sort((a, b) => Date.parse(b.complete_since) - Date.parse(a.complete_since))[0],
    fault: faults[0] && `The list is incomplete: ${faults[0]}`,
  };
}

function Changes({ filter }: { filter: Record<string, string> }) {
  const [starts, setStarts] = useState<Start[]>([]); // of the pages after the first
  const answer = useAnswer(JSON.stringify([starts, useTrailVersion()]), (signal) =>
    readPage(filter, starts.at(-1) ?? {}, signal),
  );
  const shown = useRef(answer.body); // stays during a reload, so that the page does not jump
  if (answer.body || answer.fault) shown.current = answer.body;
  const page = shown.current;
  const next = answer.body?.next;
  const fault = answer.fault || page?.fault;
  return (
    <Panel title={mayAdminister(useScope()) ? 'Changes' : 'Your changes'} note={!answer.body && !fault && 'Reading the log…'}>
      {fault && <p class="fault">{fault.replace(/^--since /, 'Since: ')}</p>}
      <GapWarning of={page?.gap} />
      {page?.changes.length === 0 && <Empty>No change matches.</Empty>}
      {!!page?.changes.length && <ChangeRows of={page.changes} />}
      <p class="bar">
        <button type="button" class="btn small" aria-disabled={!starts.length} onClick={() => setStarts(starts.slice(0, -1))}>
          Newer
        </button>
        <button type="button" class="btn small" aria-disabled={!next} onClick={() => next && setStarts([...starts, next])}>
          Older
        </button>
      </p>
    </Panel>
  );
}
