import { useEffect, useRef, useState } from 'preact/hooks';
import { request } from '../api';
import { count } from '../format';
import { timeOf, useAnswer } from '../log';
import { href, queryOf } from '../route';
import { mayAdminister, useScope } from '../scope';
import type { Gap } from './gap';
import { Chip, Panel } from './panel';
import { UndoDialog } from './restore';
import { BulkUndoDialog } from './restore_bulk';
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
  undone?: boolean;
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

/** useVisits counts how often the user has returned to this tab, perhaps after a change in another. */
export function useVisits(): number {
  const [visits, setVisits] = useState(0);
  useEffect(() => {
    const visit = () => document.hidden || setVisits((n) => n + 1);
    document.addEventListener('visibilitychange', visit);
    return () => document.removeEventListener('visibilitychange', visit);
  }, []);
  return visits;
}

const isTriage = ({ did }: Change) => ['queue.retry', 'queue.discard', 'queue.move'].includes(did);
const isOfRoutes = ({ did }: Change) => ['unbind', 'exchange.delete'].includes(did);
const isBulk = ({ did }: Change) => ['vhost.delete', 'mqtt.delete-session', 'mqtt.delete-retained'].includes(did);
const isLoss = ({ did, detail = '' }: Change) =>
  ['queue.purge', 'queue.delete'].includes(did) ||
  (did === 'waiting.cancel' && !detail.includes('exchange')) ||
  (did === 'queue.restore' && detail.startsWith('seek'));

/** ChangeRows lists changes with their undo. A brief list is of one user and one queue. */
export function ChangeRows({ of, brief, onUndone }: { of: Change[]; brief?: boolean; onUndone: () => void }) {
  const isAdministrator = mayAdminister(useScope());
  const [undoing, setUndoing] = useState<Change>();
  const undo = (change: Change) => {
    const label = `Undo: ${visible([change.did, change.what, change.detail].filter(Boolean).join(', '))}`;
    if (change.undone) return <Chip>undone</Chip>;
    if (!isBulk(change) && !(change.vhost && (isTriage(change) || isLoss(change) || isOfRoutes(change)))) return null;
    if (!isAdministrator && !isTriage(change))
      return <span class="dim">An administrator can undo record {count(change.lsn)}.</span>;
    return isOfRoutes(change) ? (
      <a class="underlined" aria-label={label} href={`${href('exchanges', change.vhost ?? '', change.what)}?undo=${change.lsn}`}>
        Undo…
      </a>
    ) : (
      <Action label={label} does={() => setUndoing(change)}>
        Undo…
      </Action>
    );
  };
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
    <>
      <Rows
        stacks
        of={of}
        id={({ group, lsn }) => `${group}:${lsn}`}
        columns={[
          { title: 'Time', cell: ({ time }) => timeOf(time).slice(0, -4) },
          { title: 'Change', cell: ({ did }) => did },
          ...(brief ? [] : subjects),
          text('Details', ({ detail }) => detail),
          { title: 'Undo', untitled: true, wraps: true, cell: undo },
        ]}
      />
      {undoing && isBulk(undoing) && (
        <BulkUndoDialog
          vhost={undoing.vhost ?? undoing.what}
          ofHost={undoing.did === 'vhost.delete'}
          record={undoing.lsn}
          onUndone={onUndone}
          onClose={() => setUndoing(undefined)}
        />
      )}
      {undoing && !isBulk(undoing) && (
        <UndoDialog
          vhost={undoing.vhost ?? ''}
          queue={undoing.what}
          record={undoing.lsn}
          group={undoing.group}
          triage={isTriage(undoing)}
          onUndone={onUndone}
          onClose={() => setUndoing(undefined)}
        />
      )}
    </>
  );
}

interface OwnProps {
  vhost: string;
  name: string;
  group: number | undefined; // of a queue in a shard
  version: number;
  onUndone: () => void;
}

const fewChanges = 5;

/** OwnChanges shows the user's last retries, moves and discards in a queue. */
export function OwnChanges({ vhost, name, group, version, onUndone }: OwnProps) {
  const filter = { by: useScope().user, name };
  const { body, fault } = useAnswer(`${version} ${useVisits()}`, async (signal) =>
    readTrail(group ?? (await groupsOf(vhost, signal))[0] ?? 0, { ...filter, vhost, since: '1d' }, signal),
  );
  const shown = useRef<Change[]>([]); // stays during a reload, so that the page does not jump
  if (body) shown.current = body.changes.filter(isTriage).slice(0, fewChanges);
  if (!shown.current.length && !fault) return null;
  return (
    <Panel title="Your changes" note={<a href={`${href('audit')}?${queryOf(filter)}`}>All your changes</a>}>
      {fault && <p class="fault">{fault}</p>}
      <ChangeRows of={shown.current} brief onUndone={onUndone} />
    </Panel>
  );
}
