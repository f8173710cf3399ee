import { useState } from 'preact/hooks';
import { path, send } from '../api';
import { counted, size } from '../format';
import { timeOf, useAnswer } from '../log';
import { go, href } from '../route';
import { Dialog } from './dialog';
import type { Notice } from './notice';
import { type SideEffects, sideEffects } from './restore';
import { visible } from './text';

/** Sought describes the effects of a seek. */
interface Sought extends SideEffects {
  to: string;
  record?: number; // absent if nothing has changed
  messages: number;
  bytes: number;
  messages_removed: number;
  unacked_left_out: number;
  waiting_left_out: number;
  repeats_left_out: number;
  expired_left_out: number;
}

/** SeekDialog shows what a seek to the chosen time would do, and makes it. at is the first choice, in ms since 1970. */
export function SeekDialog({ vhost, queue, at, onClose }: { vhost: string; queue: string; at: number; onClose: () => void }) {
  const address = `/api/queues${path(vhost, queue)}/seek`;
  const [initial] = useState(() => localTime(at));
  const [chosen, choose] = useState(initial);
  const to = new Date(chosen).getTime();
  const { body: plan, fault } = useAnswer(chosen, () => send<Sought>('POST', address, { to, dry_run: true }));
  const seek = async (): Promise<string | Notice> => {
    if (!plan) throw new Error(fault || 'The log is still being read.');
    const done = await send<Sought>('POST', address, { to });
    if (!done?.record) return 'Nothing to restore or remove.';
    return {
      text: `${counted(done.messages, 'message')} restored, ${counted(done.messages_removed, 'message')} removed.`,
      action: ['Undo…', () => go(`${href('queues', vhost, queue)}?undo=seek`)],
    };
  };
  return (
    <Dialog title={`Seek in ${visible(queue)}`} submit="Seek" danger act={seek} onClose={onClose}>
      <div class="field">
        <label>
          Move the queue to{' '}
          <input
            type="datetime-local"
            step="0.001"
            required
            defaultValue={initial}
            onChange={(event) => choose(event.currentTarget.value)}
          />
        </label>
      </div>
      <div class="effects">
        {plan && effects(plan).map((text) => <p key={text}>{text}</p>)}
        {fault && <p class="fault">{fault}</p>}
        {chosen && !plan && !fault && <p class="dim">Reading the log…</p>}
      </div>
    </Dialog>
  );
}

/** localTime formats a time for a datetime-local input. */
const localTime = (time: number) => new Date(time - new Date(time).getTimezoneOffset() * 60_000).toISOString().slice(0, -1);

function effects(plan: Sought): string[] {
  return [
    `${counted(plan.messages, 'message')} (${size(plan.bytes)}) from ${timeOf(plan.to)} on will be restored.`,
    `${counted(plan.messages_removed, 'older message')} will be removed.`,
    plan.unacked_left_out && `${counted(plan.unacked_left_out, 'older message')} will stay: unacked.`,
    plan.waiting_left_out && `${counted(plan.waiting_left_out, 'older message')} will stay: due, retried or parked later.`,
    plan.repeats_left_out && `${counted(plan.repeats_left_out, 'message')} will be skipped: the queue would have them twice.`,
    plan.expired_left_out && `${counted(plan.expired_left_out, 'message')} will be skipped: expired.`,
    ...sideEffects(plan),
  ].filter((text) => typeof text === 'string');
}
