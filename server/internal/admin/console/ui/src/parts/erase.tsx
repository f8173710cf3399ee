import { useRef, useState } from 'preact/hooks';
import { selectDecoded } from '../decoding';
import { counted, dateTime } from '../format';
import type { Plan } from '../plan';
import { usePolled } from '../poll';
import { mayAdminister, useScope } from '../scope';
import { Dialog } from './dialog';
import { notify } from './notice';
import { PlanDialog } from './plan';
import { visible } from './text';

const pollDelay = 500; // ms

interface Erasure {
  group: number;
  record: number;
  holders?: { node: string; what: string }[];
  in_flight?: number;
}

interface ErasedRecord {
  group: number;
  lsn: number;
  why?: string;
  matches?: string[];
  waits_in?: string[];
}

/** Erase is the answer of POST /api/erase. */
interface Erase {
  messages: number;
  shown: ErasedRecord[];
  guessed: number;
  guesses: ErasedRecord[];
  doubts: string[];
  erasures: Erasure[];
  backup_expires?: string;
  out_of_reach?: string[];
}

interface Props {
  asked: Record<string, string>; // the parameters of a search
  onErased: () => void;
}

/** EraseButton lets an administrator erase the messages of a search: the plan, and then the progress. */
export function EraseButton({ asked, onErased }: Props) {
  const [asking, setAsking] = useState(false);
  const [planned, setPlanned] = useState<Erase>();
  const [logged, setLogged] = useState<Erase & { leavesGuesses: boolean }>();
  const includesGuesses = useRef(false);
  if (!mayAdminister(useScope())) return null;
  // Empty fields are no filters. The API would read an empty exchange as the default one. A search's partial is only about numbers.
  const { text, group, partial: _, ...filters } = Object.fromEntries(Object.entries(asked).filter(([, value]) => value));
  const action = ({ partial, guesses }: Record<string, string>) => {
    includesGuesses.current = !!guesses;
    const select = selectDecoded({ ...filters, ...(partial && { partial }) });
    const body = { text, select, include_guesses: !!guesses, dry_run: false };
    return { method: 'POST', path: `/api/erase${group ? `?group=${group}` : ''}`, body };
  };
  const begun = ({ answer }: Plan) => {
    notify('The erasure has begun.'); // in place of the result, whose "erased" is not yet true of the disks
    const done = answer as Erase | undefined;
    setLogged(done && { ...done, leavesGuesses: done.guessed > 0 && !includesGuesses.current });
  };
  const finish = () => {
    setLogged(undefined);
    onErased();
  };
  return (
    <>
      <button type="button" class="btn small danger" onClick={() => setAsking(true)}>
        Erase…
      </button>
      {asking && (
        <PlanDialog
          action={action}
          live
          submit="Erase"
          onPlanned={(plan) =>
            setPlanned((before) => (plan ? (plan.answer as Erase) : before && { ...before, shown: [], guesses: [] }))
          }
          onDone={begun}
          onClose={() => setAsking(false)}
        >
          {(text || filters.body) && (
            <>
              <p class="hint">An erasure takes only whole words, and several words as a phrase. The search may list more.</p>
              <Option name="partial">Also match inside longer words</Option>
            </>
          )}
          <Records label="Records" of={planned?.shown ?? []} />
          {!!planned?.guessed && <Option name="guesses">Include the guessed copies</Option>}
          <Records label="Guessed copies" of={planned?.guesses ?? []} />
        </PlanDialog>
      )}
      {!asking && logged && <ProgressDialog of={logged} onClose={finish} />}
    </>
  );
}

const Option = ({ name, children }: { name: string; children: string }) => (
  <label class="checkbox">
    <input type="checkbox" name={name} value="true" />
    <span>{children}</span>
  </label>
);

const Records = ({ label, of }: { label: string; of: ErasedRecord[] }) =>
  of.length > 0 && (
    <ul class="plan-samples" aria-label={label}>
      {of.map(({ group, lsn, why, matches = [], waits_in }) => (
        <li key={`${group} ${lsn}`}>
          <span class="dim">
            Record {lsn}
            {group > 0 && ` of group ${group}`}
            {why && ` (${why})`}
            {waits_in && `, waits in ${visible(waits_in.join(', '))}`}
          </span>{' '}
          <bdi class="mono">{visible(matches.join(' · '))}</bdi>
        </li>
      ))}
    </ul>
  );

const Doubts = ({ of }: { of: Erase }) => (
  <>
    {of.doubts.map((doubt, i) => (
      <p key={i} class="warning">
        The search is not complete: {doubt}.
      </p>
    ))}
  </>
);

/** ProgressDialog says "erased" only once no node has the bytes, and only if every message could be searched. */
function ProgressDialog({ of, onClose }: { of: Erase & { leavesGuesses: boolean }; onClose: () => void }) {
  const ours = (all: Erasure[]) =>
    all.filter((one) => of.erasures.some(({ group, record }) => one.group === group && one.record === record));
  const holders = (all: Erasure[]) => [
    ...new Set(ours(all).flatMap((one) => (one.holders ?? []).map(({ node, what }) => `Still held by node ${node}: ${what}.`))),
  ];
  const address = `/api/erasures${of.erasures.length === 1 ? `?group=${of.erasures[0]?.group}` : ''}`;
  const { body, failure } = usePolled<Erasure[]>(address, (all) => (holders(all).length > 0 ? pollDelay : undefined));
  const held = holders(body ?? []);
  const inFlight = ours(body ?? []).reduce((sum, one) => sum + (one.in_flight ?? 0), 0);
  let status = `Erased ${counted(of.messages, 'message')}. No node has their bytes.`;
  if (!body || held.length > 0) status = 'Removing the bytes from the disks. This goes on if you close the dialog.';
  else if (of.doubts.length > 0) status = 'The messages that were found are gone from all nodes, but others may remain.';
  else if (of.leavesGuesses) status = 'The selected messages are gone from all nodes, but the guessed copies stay.';
  return (
    <Dialog title="Erasure" onClose={onClose}>
      <div class="effects">
        <p role="status">{status}</p>
        {failure && <p class="fault">The progress is unknown: {failure.message}</p>}
        {held.map((line) => (
          <p key={line}>{line}</p>
        ))}
        <Doubts of={of} />
        {inFlight > 0 && (
          <p>Consumers have received {counted(inFlight, 'unacked message')}, which will not be delivered again.</p>
        )}
        {of.backup_expires && (
          <p>
            The continuous backup leaves them out of reads and restores. Its last object with them expires by{' '}
            {dateTime(Date.parse(of.backup_expires))}.
          </p>
        )}
        <p class="dim">
          Out of reach: one-off backups, archives, bridged brokers, folders that a restore has set aside, removed nodes, and the
          disks' free blocks and snapshots. Delete those copies, run fstrim on each node, and revoke a leaked key.
        </p>
        {of.out_of_reach?.map((what) => (
          <p key={what} class="warning">
            Also out of reach: {what}.
          </p>
        ))}
      </div>
    </Dialog>
  );
}
