import { useState } from 'preact/hooks';
import { PlanDialog } from './plan';

const firstChoice = 600_000; // ms ago

/** localTime formats a time for a datetime-local input. */
const localTime = (time: number) => new Date(time - new Date(time).getTimezoneOffset() * 60_000).toISOString().slice(0, -1);

/** SeekDialog moves the queue at an address to a time. */
export function SeekDialog({ address, onClose }: { address: string; onClose: () => void }) {
  const [initial] = useState(() => localTime(Date.now() - firstChoice));
  const seek = ({ to }: Record<string, string>) =>
    to ? { method: 'POST', path: `${address}/seek`, body: { to: new Date(to).getTime() } } : undefined;
  return (
    <PlanDialog live title="Seek" action={seek} submit="Seek" onClose={onClose}>
      <div class="field">
        <label>
          Move the queue to <input type="datetime-local" name="to" step="0.001" required defaultValue={initial} />
        </label>
      </div>
    </PlanDialog>
  );
}
