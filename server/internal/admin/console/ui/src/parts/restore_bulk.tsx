import { path, send } from '../api';
import { counted } from '../format';
import { Dialog } from './dialog';
import { type Missing, missing, type SkippedBindings, skippedBindings, undoNotice, useDryRun } from './restore';
import { visible } from './text';

/** Undone counts what the undo of a deleted virtual host, or of deleted MQTT sessions or retained messages, brings back. */
interface Undone extends Missing, SkippedBindings {
  messages: number;
  retained: number;
  delayed: number;
  queues: number;
  exchanges: number;
  bindings: number;
  permissions: number;
  parameters: number;
  retained_left_out: number;
  permissions_left_out: number;
  queues_withheld: number;
  delayed_left_out: number;
  transactions_left_out?: number;
  deduplication_keys_left_out?: boolean;
}

function restored(undone: Undone): string {
  const counts: [number, string][] = [
    [undone.messages + undone.delayed, 'message'],
    [undone.retained, 'retained message'],
    [undone.queues, 'queue'],
    [undone.exchanges, 'exchange'],
    [undone.bindings, 'binding'],
    [undone.permissions, 'permission'],
    [undone.parameters, 'bridge setting'],
  ];
  return counts.flatMap(([n, noun]) => (n ? [counted(n, noun)] : [])).join(', ') || 'no messages';
}

const losses = (undone: Undone) =>
  [
    ...missing(undone),
    ...skippedBindings(undone),
    undone.transactions_left_out && `Lost with their messages: ${counted(undone.transactions_left_out, 'prepared transaction')}.`,
    undone.deduplication_keys_left_out && 'The deduplication keys do not return, so repeated messages are accepted once more.',
    undone.retained_left_out && `Expired or replaced since: ${counted(undone.retained_left_out, 'retained message')}.`,
    undone.permissions_left_out && `Of deleted users: ${counted(undone.permissions_left_out, 'permission')}.`,
    undone.queues_withheld && `Skipped because the name is taken: ${counted(undone.queues_withheld, 'queue')}.`,
    undone.delayed_left_out && `Waiting for a rescue: ${counted(undone.delayed_left_out, 'delayed message')}.`,
  ].filter((text) => typeof text === 'string');

interface Props {
  vhost: string;
  ofHost: boolean; // the record has deleted the virtual host itself
  record: number;
  onUndone: () => void;
  onClose: () => void;
}

/** BulkUndoDialog shows what one command has deleted, and brings it back. */
export function BulkUndoDialog({ vhost, ofHost, record, onUndone, onClose }: Props) {
  const address = ofHost ? `/api/vhosts${path(vhost)}/undo` : `/api/undo${path(vhost)}`;
  const { plan, pending } = useDryRun<Undone>(address, { record });
  const undo = async () => {
    const done = plan && (await send<Undone>('POST', address, { record }));
    if (!done) throw new Error('Nothing to undo.');
    onUndone();
    return undoNotice(`Restored ${restored(done)}.`, losses(done));
  };
  return (
    <Dialog title={`${ofHost ? 'Bring back' : 'Undo in'} ${visible(vhost)}`} submit="Restore" act={undo} onClose={onClose}>
      <div class="effects">
        {plan ? [`This restores ${restored(plan)}.`, ...losses(plan)].map((text) => <p key={text}>{text}</p>) : pending}
      </div>
    </Dialog>
  );
}
