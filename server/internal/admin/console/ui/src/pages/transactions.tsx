// Prepared transactions: transactional messages and XA branches.
import { useState } from 'preact/hooks';
import { path } from '../api';
import { count, counted, dateTime, size } from '../format';
import { Dialog } from '../parts/dialog';
import { Chip, Facts, Head, None, Panel } from '../parts/panel';
import { openPlan } from '../parts/plan';
import { Action, Rows } from '../parts/rows';
import { Filter } from '../parts/table';
import { Name, visible } from '../parts/text';
import { usePolled } from '../poll';
import { setQuery, useRoute } from '../route';
import { listOf, mayAdminister, useScope } from '../scope';

const moods = { prepared: '', unanswered: 'warn', committed: 'ok', 'rolled-back': 'bad' } as const;

interface Transaction {
  vhost: string;
  record: number;
  id: string;
  kind: 'message' | 'xa';
  user: string;
  state: keyof typeof moods;
  prepared_at: string;
  messages: number;
  acks: number;
  bytes: number;
  queues?: string[]; // not in lists
  check_queue?: string;
  checks: number;
  decided_by?: string;
}

interface Page {
  items: Transaction[];
  total: number;
  next?: number;
}

const pollDelay = 2000; // ms

export function Transactions() {
  const scope = useScope();
  const { query } = useRoute();
  const [prefix, state] = [query.get('name') ?? '', query.get('state') ?? ''];
  const list = `${listOf('transactions', scope)}?${new URLSearchParams({ prefix, ...(state && { state }) })}`;
  return (
    <>
      <Head title="Transactions">
        <Filter label="Filter transactions" placeholder="ID begins with" plain />
        <select
          class="pick"
          aria-label="State"
          value={state}
          onChange={(event) => setQuery({ state: event.currentTarget.value })}
        >
          <option value="">All states</option>
          {Object.keys(moods).map((name) => (
            <option key={name}>{name}</option>
          ))}
        </select>
      </Head>
      <List key={list} address={list} />
    </>
  );
}

function List({ address }: { address: string }) {
  const scope = useScope();
  const [starts, setStarts] = useState<number[]>([]); // the record before each page but the first
  const [open, setOpen] = useState<Transaction>();
  const { body: page, failure, missing } = usePolled<Page>(`${address}&after=${starts.at(-1) ?? 0}`, () => pollDelay);
  const next = page?.next;
  const actions = (of: Transaction) =>
    mayAdminister(scope) &&
    (of.state === 'prepared' || of.state === 'unanswered') && (
      <>
        <Action
          label={`Commit ${visible(of.id)}`}
          does={() => openPlan({ method: 'POST', path: `${addressOf(of)}/commit` }, 'Commit')}
        >
          Commit
        </Action>
        <Action
          label={`Roll back ${visible(of.id)}`}
          does={() => openPlan({ method: 'POST', path: `${addressOf(of)}/rollback` }, 'Roll back')}
          bad
        >
          Roll back
        </Action>
      </>
    );
  return (
    <Panel title="Prepared transactions" note={page && !missing && count(page.total)}>
      {failure && <p class="fault">{failure.message}</p>}
      {page?.items.length === 0 && <None missing={missing}>No transactions found.</None>}
      {!!page?.items.length && (
        <Rows
          stacks
          label="Prepared transactions"
          of={page.items}
          id={({ vhost, record }) => `${record} ${vhost}`}
          columns={[
            { title: 'ID', wraps: true, cell: ({ id }) => <Name of={id} mono /> },
            {
              title: 'Record',
              cell: (of) => (
                <Action label={`Show record ${of.record}`} does={() => setOpen(of)}>
                  {count(of.record)}
                </Action>
              ),
            },
            { title: 'User', wraps: true, cell: ({ user }) => <Name of={user} /> },
            { title: 'State', cell: ({ state }) => <Chip kind={moods[state]}>{state}</Chip> },
            { title: 'Prepared', wide: true, cell: (of) => dateTime(Date.parse(of.prepared_at)) },
            { title: 'Messages', num: true, wide: true, cell: ({ messages }) => count(messages) },
            { title: 'Actions', untitled: true, num: true, cell: actions },
          ]}
        />
      )}
      {(starts.length > 0 || next) && (
        <div class="waiting">
          <button type="button" class="btn" disabled={starts.length === 0} onClick={() => setStarts(starts.slice(0, -1))}>
            Older
          </button>
          <button type="button" class="btn" disabled={!next} onClick={() => next && setStarts([...starts, next])}>
            Newer
          </button>
        </div>
      )}
      {open && (
        <Dialog title={`Record ${count(open.record)}`} onClose={() => setOpen(undefined)}>
          <Details of={open} />
        </Dialog>
      )}
    </Panel>
  );
}

const addressOf = ({ vhost, record }: Transaction) => `/api/transactions${path(vhost, `${record}`)}`;

function Details({ of: listed }: { of: Transaction }) {
  const of = usePolled<Transaction>(addressOf(listed), () => undefined).body ?? listed;
  return (
    <Facts
      of={[
        ['ID', <Name of={of.id} mono />],
        ['Kind', of.kind === 'xa' ? 'XA branch' : 'transactional message'],
        ['Virtual host', <Name of={of.vhost} />],
        ['User', <Name of={of.user} />],
        ['Prepared', dateTime(Date.parse(of.prepared_at))],
        ['Publishes', of.messages > 0 && `${counted(of.messages, 'message')}, ${size(of.bytes)}`],
        ['Acks', of.acks > 0 && counted(of.acks, 'message')],
        ['Queues', of.queues?.map((name) => <Name key={name} of={name} />)],
        ['Check-backs', of.check_queue && `${count(of.checks)} sent to queue ${visible(of.check_queue)}`],
        ['Decided by', of.decided_by && <Name of={of.decided_by} />],
      ]}
    />
  );
}
