// The scheduled, retrying and parked messages of a queue.

import { useState } from 'preact/hooks';
import { decodeAs } from '../decoding';
import { count, dateTime } from '../format';
import { usePolled } from '../poll';
import type { Totals, WaitingMessage, WaitState } from '../types';
import { Dialog } from './dialog';
import { atOnce, Content, maxBodyBytes } from './messages';
import { Empty, Panel } from './panel';
import { counting, openPlan } from './plan';
import { Action, Rows } from './rows';
import { Name } from './text';

const states: WaitState[] = ['scheduled', 'retrying', 'parked'];
const pollDelay = 2000; // ms

/** waitingIn counts the waiting messages in one state, or in all. */
export const waitingIn = (of: Totals, only = ''): number =>
  states.filter((state) => !only || state === only).reduce((sum, state) => sum + of[`messages_${state}`], 0);

/** waitingTexts has a text such as "3 parked" for each state that has messages. */
export const waitingTexts = (of: Totals): string[] =>
  states.filter((state) => waitingIn(of, state) > 0).map((state) => `${count(waitingIn(of, state))} ${state}`);

/** Waiting lists a queue's first waiting messages, and releases or cancels them. address is the queue's. */
export function Waiting({ address, queue }: { address: string; queue: Totals }) {
  const [state, setState] = useState('');
  const [id, setId] = useState('');
  const [shown, setShown] = useState<WaitingMessage>();
  const query = new URLSearchParams({ count: `${atOnce}`, truncate: `${maxBodyBytes}`, ...(state && { state }) });
  query.set('decode_as', decodeAs() ?? '');
  if (id) query.set('message_id', id);
  // A search by id reads every waiting message, so it is not repeated.
  const { body: found, failure } = usePolled<WaitingMessage[]>(`${address}/waiting?${query}`, () => (id ? undefined : pollDelay));
  const total = waitingIn(queue, state);
  const release = (body: object) =>
    openPlan({ method: 'POST', path: `${address}/waiting/release`, body }, counting('Release', 'sends'));
  const cancel = (body: object) =>
    openPlan({ method: 'POST', path: `${address}/waiting/cancel`, body }, counting('Delete', 'loses'));
  const actions = ({ record }: WaitingMessage) => (
    <>
      <Action label={`Release record ${record}`} does={() => release({ records: [record] })}>
        Release
      </Action>
      <Action label={`Cancel record ${record}`} does={() => cancel({ records: [record] })} bad>
        Cancel
      </Action>
    </>
  );
  return (
    <Panel title="Waiting messages" note={!id && total > atOnce ? `first ${atOnce} of ${count(total)}` : undefined}>
      <div class="waiting">
        <select class="pick" aria-label="State" value={state} onChange={(event) => setState(event.currentTarget.value)}>
          <option value="">All states</option>
          {states.map((name) => (
            <option key={name}>{name}</option>
          ))}
        </select>
        <input
          class="pick"
          type="search"
          aria-label="Message ID"
          placeholder="Message ID"
          onChange={(event) => setId(event.currentTarget.value)}
        />
        <button type="button" class="btn" disabled={!!id || total === 0} onClick={() => release({ all: true, state })}>
          Release all…
        </button>
        <button type="button" class="btn danger" disabled={!!id || total === 0} onClick={() => cancel({ all: true, state })}>
          Cancel all…
        </button>
      </div>
      {failure && <p class="fault">{failure.message}</p>}
      {found?.length === 0 && <Empty>No waiting messages match.</Empty>}
      {!!found?.length && (
        <Rows
          stacks
          label="Waiting messages"
          of={found}
          id={({ record }) => record}
          columns={[
            {
              title: 'Message ID',
              wraps: true,
              cell: ({ properties }) => <Name of={`${properties.message_id ?? ''}`} empty="–" mono />,
            },
            {
              title: 'Record',
              cell: (message) => (
                <Action label={`Show record ${message.record}`} does={() => setShown(message)}>
                  {count(message.record)}
                </Action>
              ),
            },
            { title: 'State', wraps: true, cell: stateText },
            { title: 'Actions', untitled: true, num: true, cell: actions },
          ]}
        />
      )}
      {shown && (
        <Dialog title={`Record ${count(shown.record)}`} onClose={() => setShown(undefined)}>
          <Content of={shown} />
        </Dialog>
      )}
    </Panel>
  );
}

function stateText({ state, retries, due, parked_at: parkedAt }: WaitingMessage): string {
  const time = dateTime(Date.parse(due ?? parkedAt ?? ''));
  if (state === 'parked') return `parked at ${time}`;
  return state === 'retrying' ? `retry${retries ? ` ${retries}` : ''} at ${time}` : `scheduled for ${time}`;
}
