// The offsets that a stream stores for its consumers.
import { useState } from 'preact/hooks';
import { path } from '../api';
import { count } from '../format';
import { usePolled } from '../poll';
import { Field } from './dialog';
import { Empty, Panel } from './panel';
import { openPlan, PlanDialog } from './plan';
import { Action, Rows } from './rows';
import { Name, visible } from './text';

interface Offset {
  name: string;
  protocol: 'stream' | 'amqp';
  offset: number;
  lag?: number;
  expired: boolean;
}

const atOnce = 50;
const pollDelay = 2000; // ms

/** Offsets lists a stream's stored offsets, and sets or deletes them. */
export function Offsets({ vhost, stream }: { vhost: string; stream: string }) {
  const address = `/api/stream-offsets${path(vhost, stream)}`;
  const [filter, setFilter] = useState('');
  const [setting, setSetting] = useState<Partial<Offset>>();
  const query = new URLSearchParams({ page: '1', page_size: `${atOnce}`, name: filter });
  const { body, failure } = usePolled<{ items: Offset[]; filtered_count: number }>(`${address}?${query}`, () => pollDelay);
  const remove = (which: Record<string, string>) =>
    openPlan({ method: 'DELETE', path: `${address}?${new URLSearchParams(which)}` }, 'Delete');
  const actions = (one: Offset) => (
    <>
      <Action label={`Set the offset of ${visible(one.name)}`} does={() => setSetting(one)}>
        Set
      </Action>
      <Action
        label={`Delete the offset of ${visible(one.name)}`}
        does={() => remove({ name: one.name, protocol: one.protocol })}
        bad
      >
        Delete
      </Action>
    </>
  );
  return (
    <Panel
      title="Stored offsets"
      note={body && body.filtered_count > atOnce ? `first ${atOnce} of ${count(body.filtered_count)}` : undefined}
    >
      <div class="waiting">
        <input
          class="pick"
          type="search"
          aria-label="Filter offsets"
          placeholder="Filter by name"
          onInput={(event) => setFilter(event.currentTarget.value)}
        />
        <button type="button" class="btn" onClick={() => setSetting({})}>
          Add offset…
        </button>
        <button type="button" class="btn danger" disabled={!!filter} onClick={() => remove({ prefix: '', expired: 'true' })}>
          Delete all expired…
        </button>
      </div>
      {failure && <p class="fault">{failure.message}</p>}
      {body?.items.length === 0 && <Empty>{filter ? 'No names match.' : 'No stored offsets.'}</Empty>}
      {!!body?.items.length && (
        <Rows
          stacks
          label="Stored offsets"
          of={body.items}
          id={({ name, protocol }) => `${protocol} ${name}`}
          columns={[
            { title: 'Consumer', wraps: true, cell: ({ name }) => <Name of={name} /> },
            { title: 'Protocol', cell: ({ protocol }) => (protocol === 'amqp' ? 'AMQP' : 'Stream') },
            { title: 'Offset', num: true, cell: ({ offset, expired }) => `${offset}${expired ? ' (expired)' : ''}` },
            { title: 'Lag', num: true, cell: ({ lag }) => (lag === undefined ? 'unknown' : count(lag)) },
            { title: 'Actions', untitled: true, num: true, cell: actions },
          ]}
        />
      )}
      {setting && <SetOffset address={address} of={setting} onClose={() => setSetting(undefined)} />}
    </Panel>
  );
}

interface SetProps {
  address: string;
  of: Partial<Offset>;
  onClose: () => void;
}

function SetOffset({ address, of: { name, protocol, offset }, onClose }: SetProps) {
  const set = (fields: Record<string, string>) => ({ method: 'PUT', path: address, body: { name, protocol, ...fields } });
  return (
    <PlanDialog
      title={name === undefined ? 'Add an offset' : `Set the offset of ${name}`}
      action={set}
      submit="Set"
      onClose={onClose}
    >
      {name === undefined && (
        <>
          <Field label="Consumer" name="name" required />
          <Field
            label="Protocol"
            name="protocol"
            options={[
              ['stream', 'Stream'],
              ['amqp', 'AMQP consumer tag'],
            ]}
          />
        </>
      )}
      <Field
        label="Offset"
        name="offset"
        type="number"
        value={`${offset ?? ''}`}
        required
        hint="A stream client resumes after this offset, and an AMQP consumer at it. Stop the consumer first."
      />
    </PlanDialog>
  );
}
