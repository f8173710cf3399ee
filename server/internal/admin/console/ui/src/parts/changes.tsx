import { useEffect, useRef, useState } from 'preact/hooks';
import { request } from '../api';
import { timeOf, useAnswer } from '../log';
import type { Action as Request } from '../plan';
import { href, queryOf } from '../route';
import { useScope } from '../scope';
import { withLocalTimes } from '../zone';
import type { Gap } from './gap';
import { Chip, Panel } from './panel';
import { openUndo, useApplied } from './plan';
import { Action, Rows } from './rows';
import { Name, visible } from './text';

/** Change is an entry of the audit trail. */
export interface Change {
  group: number;
  lsn: number;
  time: string;
  by: string;
  from?: string;
  did: string;
  what: string;
  vhost?: string;
  detail?: string;
  title?: string; // of an applied plan
  result?: string; // likewise
  undo?: Request;
  undone?: boolean;
  parts?: Change[]; // the further changes of an applied plan
}

export interface Trail {
  changes: Change[];
  more: boolean;
  history_gap?: Gap | undefined;
}

/** readTrail returns the newest changes of one raft group. */
export async function readTrail(group: number, filter: Record<string, string>, signal: AbortSignal): Promise<Trail> {
  const response = await request('GET', `/api/audit?${queryOf({ ...filter, group: `${group}` })}`, { signal });
  const trail = (await response.json()) as Trail;
  return { ...trail, changes: trail.changes.map((change) => ({ ...change, group })) };
}

/** groupsOf returns the raft groups of a virtual host, or all that the user may read. */
export async function groupsOf(vhost: string, signal: AbortSignal): Promise<number[]> {
  const response = await request('GET', '/api/log-commands', { signal });
  const all = (await response.json()) as { groups: number[]; vhosts: Record<string, number>; shards?: Record<string, number[]> };
  const one = new Map(Object.entries(all.vhosts)).get(vhost);
  return new Map(Object.entries(all.shards ?? {})).get(vhost) ?? (one === undefined ? all.groups : [one]);
}

/** useTrailVersion rises after an applied plan, and when the user returns to this tab, perhaps after a change in another. */
export function useTrailVersion(): number {
  const [visits, setVisits] = useState(0);
  useEffect(() => {
    const visit = () => document.hidden || setVisits((n) => n + 1);
    document.addEventListener('visibilitychange', visit);
    return () => document.removeEventListener('visibilitychange', visit);
  }, []);
  return visits + useApplied();
}

const isTriage = ({ did }: Change) => ['queue.retry', 'queue.discard', 'queue.move'].includes(did);

function UndoCell({ did, what, detail, undo, undone }: Change) {
  if (undone) return <Chip>undone</Chip>;
  return (
    undo && (
      <Action label={`Undo: ${visible([did, what, detail].filter(Boolean).join(', '))}`} does={() => openUndo(undo)}>
        Undo…
      </Action>
    )
  );
}

/** withParts adds the parts that can be undone, if the whole cannot. */
const withParts = ({ parts = [], ...whole }: Change): Change[] => [
  whole,
  ...parts.filter(({ undo }) => undo && !whole.undo).map((part) => ({ ...part, group: whole.group })),
];

/** ChangeRows lists changes with their undo. A brief list is of one user and one queue. */
export function ChangeRows({ of, brief }: { of: Change[]; brief?: boolean }) {
  const text = (title: string, read: (change: Change) => string | undefined) => ({
    title,
    wraps: true,
    cell: (change: Change) => <bdi>{visible(read(change) ?? '')}</bdi>,
  });
  const subjects = [
    { title: 'Name', wraps: true, cell: ({ what }: Change) => <Name of={what} /> },
    text('Virtual host', ({ vhost }) => vhost),
    text('User', ({ by, from }) => (from ? `${by} from ${from}` : by)),
  ];
  return (
    <Rows
      stacks
      of={of.flatMap(withParts)}
      id={({ group, lsn }) => `${group}:${lsn}`}
      columns={[
        { title: 'Time', cell: ({ time }) => timeOf(time).slice(0, -4) },
        { title: 'Change', cell: ({ did }) => did },
        ...(brief ? [] : subjects),
        text('Details', ({ detail, title, result }) => (result ? `${withLocalTimes(title ?? '')}: ${result}` : detail)),
        { title: 'Undo', untitled: true, wraps: true, cell: (change) => <UndoCell {...change} /> },
      ]}
    />
  );
}

interface OwnProps {
  vhost: string;
  name: string;
  group: number | undefined; // of a queue in a shard
  version: number;
}

const fewChanges = 5;

/** OwnChanges shows the user's last retries, moves and discards in a queue. */
export function OwnChanges({ vhost, name, group, version }: OwnProps) {
  const filter = { by: useScope().user, name };
  const { body, fault } = useAnswer(`${version} ${useTrailVersion()}`, async (signal) =>
    readTrail(group ?? (await groupsOf(vhost, signal))[0] ?? 0, { ...filter, vhost, since: '1d' }, signal),
  );
  const shown = useRef<Change[]>([]); // stays during a reload, so that the page does not jump
  if (body) shown.current = body.changes.filter(isTriage).slice(0, fewChanges);
  if (!shown.current.length && !fault) return null;
  return (
    <Panel title="Your changes" note={<a href={`${href('audit')}?${queryOf(filter)}`}>All your changes</a>}>
      {fault && <p class="fault">{fault}</p>}
      <ChangeRows of={shown.current} brief />
    </Panel>
  );
}
