// Undo and rescue: the two ways to get lost messages back.
import { useState } from 'preact/hooks';
import { path } from '../api';
import type { Action, Plan } from '../plan';
import { setQuery, useRoute } from '../route';
import { mayAdminister, useScope } from '../scope';
import { HostChoice } from './destination';
import { Checkbox } from './dialog';
import type { Notice } from './notice';
import { counting, openPlan, PlanDialog, undoLabel } from './plan';

/** lastLoss stands for a loss of any kind. */
const lastLoss = 'last';

/** Answer has the fields of an undo's or a rescue's own answer that lead to further choices. */
interface Answer {
  record?: number;
  missed?: Record<string, number>; // by queue, since its bindings were deleted
  finished_left_out?: number;
  withheld?: number;
  bindings_withheld?: number;
  queues_withheld?: number;
}

/** useOptions offers --force and --include-finished, from the first plan or refusal that they would change. */
function useOptions() {
  const isAdministrator = mayAdminister(useScope());
  const [offered, setOffered] = useState({ force: false, finished: false });
  const onPlanned = (plan: Plan | undefined, fault: string) => {
    const { withheld, bindings_withheld, queues_withheld, finished_left_out } = (plan?.answer ?? {}) as Answer;
    setOffered({
      force: offered.force || fault.includes('--force') || !!(withheld || bindings_withheld || queues_withheld),
      finished: offered.finished || fault.includes('--include-finished') || !!finished_left_out,
    });
  };
  const options = (
    <>
      {offered.force && isAdministrator && (
        <Checkbox name="force">
          Force: match queues and exchanges by name, even if another user has declared them again. That user may then read the
          messages.
        </Checkbox>
      )}
      {offered.finished && (
        <Checkbox name="finished">
          Also restore the messages that consumers have finished since. Their work may be done twice.
        </Checkbox>
      )}
    </>
  );
  return { onPlanned, options };
}

const optionsOf = ({ force, finished }: Record<string, string>) => ({
  ...(force && { force: true }),
  ...(finished && { include_finished: true }),
});

const deliverLabel = (plan?: Plan) => counting('Deliver', 'sends')(plan);

/** UndoDialog is the dialog of any undo. If queues have missed messages meanwhile, its result offers their rescue. */
export function UndoDialog({ action, onClose }: { action: Action; onClose: () => void }) {
  const { onPlanned, options } = useOptions();
  const isAdministrator = mayAdminister(useScope());
  const undo = (fields: Record<string, string>) => ({ ...action, body: { ...(action.body as object), ...optionsOf(fields) } });
  const follows = ({ answer = {} }: Plan): Notice['actions'] => {
    const { missed = {}, record } = answer as Answer;
    const rescue = { method: 'POST', path: action.path.replace('/api/undo/', '/api/rescue/'), body: { from: record } };
    return isAdministrator && Object.keys(missed).length > 0 ? [['Rescue…', () => openPlan(rescue, deliverLabel)]] : [];
  };
  return (
    <PlanDialog live action={undo} submit={undoLabel} follows={follows} onPlanned={onPlanned} onClose={onClose}>
      {options}
    </PlanDialog>
  );
}

/** UndoLast opens the undo of a queue's or an exchange's last loss, if the URL asks for it. The URL may name a kind or a record. */
export function UndoLast({ vhost, of }: { vhost: string; of: { queue: string } | { exchange: string } }) {
  const loss = useRoute().query.get('undo');
  if (!loss) return null;
  const which = Number(loss) ? { record: Number(loss) } : loss !== lastLoss && { kind: loss };
  const action = { method: 'POST', path: `/api/undo${path(vhost)}`, body: { ...of, ...which } };
  return <UndoDialog key={loss} action={action} onClose={() => setQuery({ undo: '' })} />;
}

export const UndoLastButton = ({ children }: { children: string }) => (
  <button type="button" class="btn" onClick={() => setQuery({ undo: lastLoss })}>
    {children}
  </button>
);

interface RescueProps {
  hosts: string[]; // that the list covers
  group: string;
  select: Record<string, string>; // the list's filters
  onClose: () => void;
}

/** RescueDialog routes the unroutable messages of a list again. */
export function RescueDialog({ hosts, group, select, onClose }: RescueProps) {
  const { onPlanned, options } = useOptions();
  const query = new URLSearchParams({ group });
  const rescue = ({ vhost, ...fields }: Record<string, string>) =>
    vhost ? { method: 'POST', path: `/api/rescue${path(vhost)}?${query}`, body: { select, ...optionsOf(fields) } } : undefined;
  return (
    <PlanDialog
      live
      title="Rescue unroutable messages"
      action={rescue}
      submit={deliverLabel}
      onPlanned={onPlanned}
      onClose={onClose}
    >
      <p class="hint">The messages are routed by the current bindings, so bind a queue first.</p>
      <HostChoice of={hosts} />
      {options}
    </PlanDialog>
  );
}
