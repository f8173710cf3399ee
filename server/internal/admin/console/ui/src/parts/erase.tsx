import { useState } from 'preact/hooks';
import { send } from '../api';
import { selectDecoded } from '../decoding';
import { count, counted, dateTime } from '../format';
import { usePolled } from '../poll';
import { mayAdminister, useScope } from '../scope';
import { Checkbox, Dialog, Field } from './dialog';
import { useDryRun } from './restore';
import { Name } from './text';

const mostWithoutCount = 10_000;
const pollDelay = 500; // ms

interface Erasure {
  group: number;
  record: number;
  holders?: { node: string; what: string }[];
  in_flight?: number;
}

/** Erase is the answer of POST /api/erase. */
interface Erase {
  messages: number; // includes the next three
  copies: number;
  batched: number;
  elsewhere: number;
  places: { vhost: string; queue: string; messages: number }[];
  doubts: string[];
  erasures: Erasure[];
  backup_expires?: string;
}

interface Props {
  asked: Record<string, string>; // the parameters of a search
  onErased: () => void;
}

/** EraseButton lets an administrator erase the messages of a search: a dry run, a confirmation, and then the progress. */
export function EraseButton({ asked, onErased }: Props) {
  const [asking, setAsking] = useState(false);
  const [logged, setLogged] = useState<Erase>();
  if (!mayAdminister(useScope())) return null;
  const finish = () => {
    setLogged(undefined);
    onErased();
  };
  return (
    <>
      <button type="button" class="btn small danger" onClick={() => setAsking(true)}>
        Erase…
      </button>
      {asking && <EraseDialog asked={asked} onLogged={setLogged} onClose={() => setAsking(false)} />}
      {!asking && logged && <ProgressDialog of={logged} onClose={finish} />}
    </>
  );
}

interface DialogProps {
  asked: Record<string, string>;
  onLogged: (answer: Erase | undefined) => void;
  onClose: () => void;
}

function EraseDialog({ asked, onLogged, onClose }: DialogProps) {
  // Empty fields are no filters. The API would read an empty exchange as the default one.
  const { text, group, ...filters } = Object.fromEntries(Object.entries(asked).filter(([, value]) => value));
  const address = `/api/erase${group ? `?group=${group}` : ''}`;
  const selection = { text, select: selectDecoded(filters) };
  const { plan, pending } = useDryRun<Erase>(address, selection);
  const [confirmed, setConfirmed] = useState(false);
  const erase = async () => {
    // With the count, the broker refuses a selection that has grown or shrunk since the dry run.
    onLogged(await send<Erase>('POST', address, { ...selection, count: plan?.messages, dry_run: false }));
    return 'The erasure has begun.';
  };
  return (
    <Dialog title="Erase for good?" submit="Erase" danger act={erase} waits={!confirmed} onClose={onClose}>
      <div class="effects">{plan ? <Plan of={plan} /> : pending}</div>
      {plan && plan.messages > mostWithoutCount && (
        <Field
          label="Number of messages"
          name="count"
          hint={`There is no undo. Type ${plan.messages} to confirm.`}
          onInput={(typed) => setConfirmed(typed.trim() === `${plan.messages}`)}
        />
      )}
      {plan && plan.messages > 0 && plan.messages <= mostWithoutCount && (
        <Checkbox name="confirmed" onChange={setConfirmed}>
          I understand that there is no undo.
        </Checkbox>
      )}
    </Dialog>
  );
}

function Plan({ of }: { of: Erase }) {
  const included: [number, string][] = [
    [of.copies, 'Copies or originals of the selected ones'],
    [of.batched, 'Not selected, but in a compressed batch that can only go as a whole'],
    [of.elsewhere, 'Left only on other nodes than the leader'],
  ];
  return (
    <>
      <p>
        {of.messages
          ? `This erases ${counted(of.messages, 'message')} from all queues, the history and all disks.`
          : 'No message matches.'}
      </p>
      {included.map(([n, what]) => n > 0 && <p key={what}>{`${what}: ${count(n)} of them.`}</p>)}
      {of.places.map(({ vhost, queue, messages }, i) => (
        <p key={i}>
          Routed to {queue ? <Name of={queue} /> : 'no queue'} in virtual host <Name of={vhost || '(deleted)'} />:{' '}
          {count(messages)}
        </p>
      ))}
      <Doubts of={of} />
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
