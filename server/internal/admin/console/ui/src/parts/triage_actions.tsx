import { decodeAs } from '../decoding';
import type { Choice, Queued } from '../triage';
import { numberOf } from './destination';
import { Checkbox, Field } from './dialog';
import { counting, PlanDialog } from './plan';
import { EditFields, editOf } from './republish';

export interface Intent {
  verb: 'Retry' | 'Discard' | 'Download';
  choice: Choice;
  edits?: Queued; // the message to edit before a retry
}

interface Props extends Intent {
  address: string; // of the queue's messages
  onDone: () => void;
  onClose: () => void;
}

/** TriageDialog retries or discards the chosen messages. */
export function TriageDialog({ address, verb, choice, edits, onDone, onClose }: Props) {
  const retries = verb === 'Retry';
  const action = ({ to_queue, limit, rate, partial, ...fields }: Record<string, string>) => ({
    method: 'POST',
    path: `${address}/${verb.toLowerCase()}`,
    body: {
      ...choice,
      // The plan would list an empty field as a filter.
      text: choice.text || undefined,
      partial: partial ? true : undefined,
      selector: choice.selector || undefined,
      header: choice.header || undefined,
      value: choice.header ? choice.value : undefined,
      decode_as: decodeAs(),
      to_queue: to_queue || undefined,
      limit: numberOf(limit, 'limit'),
      rate: numberOf(rate, 'rate'),
      edit: edits && editOf(edits, fields),
    },
  });
  const title = edits ? 'Edit and retry' : `${verb} messages`;
  return (
    <PlanDialog
      live
      title={title}
      action={action}
      submit={counting(verb, retries ? 'sends' : 'loses')}
      onDone={onDone}
      onClose={onClose}
    >
      {choice.text && (
        <>
          <p class="hint">This takes only messages that have the text as whole words. The list may have more.</p>
          <Checkbox name="partial">Also match inside longer words</Checkbox>
        </>
      )}
      {edits && <EditFields of={edits} />}
      {retries && <Field label="To another queue instead" name="to_queue" hint="Optional." mono />}
      {retries && choice.records?.length !== 1 && (
        <div class="fields">
          <Field label="Limit" name="limit" type="number" hint="Leave empty to retry all." />
          <Field label="Messages per second" name="rate" type="number" hint="Leave empty for no limit." />
        </div>
      )}
    </PlanDialog>
  );
}
