import { path, send } from '../api';
import { counted, size } from '../format';
import { timeOf, useAnswer } from '../log';
import { Dialog } from './dialog';
import { visible } from './text';

/** Undone is what an undo does. */
interface Undone {
  kind: keyof typeof losses;
  record: number;
  time: string;
  messages: number;
  bytes: number;
  partial: boolean;
  messages_missing: number;
  declares_queue: boolean;
  bindings: number;
  bindings_left_out: number;
  dead_letters: number;
  dead_letters_left_out: number;
}

const losses = { purge: 'The purge', delete: 'The deletion', reject: 'The rejections' };

/** lastLoss stands for a loss of any kind. */
export const lastLoss = 'last';

/** useDryRun asks what a request would do. */
function useDryRun<T>(address: string, asked: object) {
  const { body, fault } = useAnswer(JSON.stringify([address, asked]), () =>
    send<T>('POST', address, { ...asked, dry_run: true }),
  );
  const pending = fault ? <p class="fault">{fault}</p> : <p class="dim">Reading the log …</p>;
  return { plan: body, pending };
}

/** UndoDialog shows the last purge, deletion or series of rejections of a queue, and reverses it. */
export function UndoDialog({ vhost, queue, kind, onClose }: { vhost: string; queue: string; kind: string; onClose: () => void }) {
  const address = `/api/undo${path(vhost)}`;
  const { plan, pending } = useDryRun<Undone>(address, { queue, kind: kind === lastLoss ? '' : kind });
  const undo = async () => {
    if (!plan) throw new Error('Nothing has been found to undo.');
    const done = await send<Undone>('POST', address, { queue, record: plan.record });
    return `${counted(done?.messages ?? 0, 'message')} brought back.`;
  };
  return (
    <Dialog
      title={`Undo in ${visible(queue)}`}
      submit={plan ? `Bring back ${counted(plan.messages, 'message')}` : 'Bring back'}
      act={undo}
      onClose={onClose}
    >
      {plan ? effects(plan).map((text) => <p key={text}>{text}</p>) : pending}
    </Dialog>
  );
}

function effects(plan: Undone): string[] {
  return [
    `${losses[plan.kind]} of ${timeOf(plan.time)} took ${counted(plan.messages, 'message')}, ${size(plan.bytes)}. They return to their places.`,
    plan.partial && `It took more, but at least ${counted(plan.messages_missing, 'message')} left the history and cannot return.`,
    plan.declares_queue && 'The queue will be declared again, with its arguments.',
    plan.bindings && `${counted(plan.bindings, 'binding')} will be made again.`,
    plan.bindings_left_out && `${counted(plan.bindings_left_out, 'binding')} cannot be made: the exchange is gone.`,
    plan.dead_letters && `${counted(plan.dead_letters, 'dead letter')} will be removed.`,
    plan.dead_letters_left_out &&
      `${counted(plan.dead_letters_left_out, 'dead letter')} cannot be removed: consumed already, or in a stream.`,
  ].filter((text) => typeof text === 'string');
}

interface Rescued {
  queues: Record<string, number>;
  left: number;
}

const total = (of: Rescued | undefined) =>
  counted(
    Object.values(of?.queues ?? {}).reduce((sum, n) => sum + n, 0),
    'message',
  );

/** RescueDialog shows which queues the unroutable messages of a virtual host reach now, and delivers them. */
export function RescueDialog({ vhost, onClose }: { vhost: string; onClose: () => void }) {
  const address = `/api/rescue${path(vhost)}`;
  const { plan, pending } = useDryRun<Rescued>(address, {});
  const rescue = async () => {
    if (!plan) throw new Error('Nothing has been found to rescue.');
    return `${total(await send<Rescued>('POST', address, {}))} rescued.`;
  };
  return (
    <Dialog
      title={`Rescue all unroutable messages of ${visible(vhost)}`}
      submit={`Deliver ${total(plan)}`}
      act={rescue}
      onClose={onClose}
    >
      {Object.entries(plan?.queues ?? {}).map(([queue, n]) => (
        <p key={queue}>
          {counted(n, 'message')} to {visible(queue)}
        </p>
      ))}
      {plan ? <p class="dim">Still without a binding: {counted(plan.left, 'message')}.</p> : pending}
    </Dialog>
  );
}
