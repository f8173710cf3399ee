// The scheduled, retrying and parked messages of a queue.

import { useState } from 'preact/hooks';
import { send } from '../api';
import { decodeAs } from '../decoding';
import { count, counted, dateTime } from '../format';
import { useAnswer } from '../log';
import { usePolled } from '../poll';
import type { Totals, WaitingMessage, WaitState } from '../types';
import { Dialog } from './dialog';
import { Effects, type Forecast } from './forecast';
import { atOnce, Content, maxBodyBytes } from './messages';
import { act } from './notice';
import { Empty, Panel } from './panel';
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

/** Change is a request to release or cancel the messages that body selects. */
interface Change {
  verb: 'release' | 'cancel';
  messages: number;
  body: object;
}

/** Waiting lists a queue's first waiting messages, and releases or cancels them. address is the queue's. */
export function Waiting({ address, queue }: { address: string; queue: Totals }) {
  const [state, setState] = useState('');
  const [id, setId] = useState('');
  const [shown, setShown] = useState<WaitingMessage>();
  const [asking, setAsking] = useState<Change>();
  const query = new URLSearchParams({ count: `${atOnce}`, truncate: `${maxBodyBytes}`, ...(state && { state }) });
  query.set('decode_as', decodeAs() ?? '');
  if (id) query.set('message_id', id);
  // A search by id reads every waiting message, so it is not repeated.
  const { body: found, failure } = usePolled<WaitingMessage[]>(`${address}/waiting?${query}`, () => (id ? undefined : pollDelay));
  const apply = async ({ verb, body }: Change) => {
    const done = await send<{ released?: number; cancelled?: number }>('POST', `${address}/waiting/${verb}`, body);
    return `${counted(done?.released ?? done?.cancelled ?? 0, 'message')} ${verb === 'release' ? 'released' : 'cancelled'}.`;
  };
  const total = waitingIn(queue, state);
  const one = (verb: Change['verb'], record: number): Change => ({ verb, messages: 1, body: { records: [record] } });
  const all = (verb: Change['verb']): Change => ({ verb, messages: total, body: { all: true, state } });
  const actions = ({ record }: WaitingMessage) => (
    <>
      <Action label={`Release record ${record}`} does={() => act(() => apply(one('release', record)))}>
        Release
      </Action>
      <Action label={`Cancel record ${record}`} does={() => setAsking(one('cancel', record))} bad>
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
        <button type="button" class="btn" disabled={!!id || total === 0} onClick={() => setAsking(all('release'))}>
          Release all…
        </button>
        <button type="button" class="btn danger" disabled={!!id || total === 0} onClick={() => setAsking(all('cancel'))}>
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
      {asking && <Confirm address={address} of={asking} state={state} apply={apply} onClose={() => setAsking(undefined)} />}
    </Panel>
  );
}

function stateText({ state, retries, due, parked_at: parkedAt }: WaitingMessage): string {
  const time = dateTime(Date.parse(due ?? parkedAt ?? ''));
  if (state === 'parked') return `parked at ${time}`;
  return state === 'retrying' ? `retry${retries ? ` ${retries}` : ''} at ${time}` : `scheduled for ${time}`;
}

interface ConfirmProps {
  address: string;
  of: Change;
  state: string;
  apply: (change: Change) => Promise<string>;
  onClose: () => void;
}

function Confirm({ address, of, state, apply, onClose }: ConfirmProps) {
  const { body: plan, fault } = useAnswer(of.verb, () =>
    send<Forecast & { released?: number; cancelled?: number }>('POST', `${address}/waiting/${of.verb}/dry-run`, of.body),
  );
  const cancels = of.verb === 'cancel';
  const verb = cancels ? 'Delete' : 'Release';
  return (
    <Dialog
      title={`${verb} ${state || 'waiting'} ${of.messages === 1 ? 'message' : 'messages'}?`}
      submit={`${verb} ${counted(plan?.released ?? plan?.cancelled ?? of.messages, 'message')}`}
      danger={cancels}
      waits={!plan}
      act={() => apply({ ...of, body: { ...of.body, up_to: plan?.up_to } })}
      onClose={onClose}
    >
      <p>
        {cancels
          ? 'Cancelled messages are neither delivered nor dead-lettered.'
          : 'Released messages are ready at once. Parked ones start their retries again.'}
      </p>
      {fault && <p class="fault">{fault}</p>}
      <Effects of={plan} />
    </Dialog>
  );
}
