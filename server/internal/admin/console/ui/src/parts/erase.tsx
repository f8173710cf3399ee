import { useState } from 'preact/hooks';
import { selectDecoded } from '../decoding';
import { counted, dateTime } from '../format';
import type { Plan } from '../plan';
import { usePolled } from '../poll';
import { mayAdminister, useScope } from '../scope';
import { Dialog } from './dialog';
import { notify } from './notice';
import { PlanDialog } from './plan';

const pollDelay = 500; // ms

interface Erasure {
  group: number;
  record: number;
  holders?: { node: string; what: string }[];
  in_flight?: number;
}

/** Erase is the answer of POST /api/erase. */
interface Erase {
  messages: number;
  doubts: string[];
  erasures: Erasure[];
  backup_expires?: string;
}

interface Props {
  asked: Record<string, string>; // the parameters of a search
  onErased: () => void;
}

/** EraseButton lets an administrator erase the messages of a search: the plan, and then the progress. */
export function EraseButton({ asked, onErased }: Props) {
  const [asking, setAsking] = useState(false);
  const [logged, setLogged] = useState<Erase>();
  if (!mayAdminister(useScope())) return null;
  // Empty fields are no filters. The API would read an empty exchange as the default one.
  const { text, group, ...filters } = Object.fromEntries(Object.entries(asked).filter(([, value]) => value));
  const body = { text, select: selectDecoded(filters), dry_run: false };
  const action = { method: 'POST', path: `/api/erase${group ? `?group=${group}` : ''}`, body };
  const begun = ({ answer }: Plan) => {
    notify('The erasure has begun.'); // in place of the result, whose "erased" is not yet true of the disks
    setLogged(answer as Erase | undefined);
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
      {asking && <PlanDialog action={action} submit="Erase" onDone={begun} onClose={() => setAsking(false)} />}
      {!asking && logged && <ProgressDialog of={logged} onClose={finish} />}
    </>
  );
}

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
function ProgressDialog({ of, onClose }: { of: Erase; onClose: () => void }) {
  // A later erasure may have copies of these messages.
  const ours = (all: Erasure[]) =>
    all.filter((one) => of.erasures.some(({ group, record }) => one.group === group && one.record >= record));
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
          disks' own remapped blocks.
        </p>
      </div>
    </Dialog>
  );
}
