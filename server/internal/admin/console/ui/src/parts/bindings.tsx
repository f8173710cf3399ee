import { useState } from 'preact/hooks';
import { path, send } from '../api';
import { parseObject } from '../exact';
import { count } from '../format';
import { useLive } from '../live';
import { useLog } from '../log';
import { href } from '../route';
import { bindingKeyOf, topicHint } from '../topic';
import type { Binding, Page } from '../types';
import { Dialog, Field } from './dialog';
import { type Gap, gapText } from './gap';
import { Empty, Panel } from './panel';
import { openPlan } from './plan';
import { Action, Rows } from './rows';
import { Name, visible } from './text';

const maxShown = 100;

interface Props {
  title: string;
  from: string;
  shows: 'source' | 'destination';
}

/** Bindings lists the bindings to or from a queue or an exchange. */
export function Bindings({ title, from, shows }: Props) {
  const { body: page, failure } = useLive<Page<Binding>>(`${from}?page=1&page_size=${maxShown}`);
  return (
    <BindingList title={title} of={page?.items} total={page?.total_count ?? 0} shows={shows} fault={failure?.message ?? ''} now />
  );
}

/** BoundThen lists bindings as of a moment, read from the log. */
export function BoundThen({ title, asked, shows }: { title: string; asked: Record<string, string>; shows: Props['shows'] }) {
  const { body, fault } = useBoundThen(asked, maxShown);
  return <BindingList title={title} of={body?.bindings} total={body?.total ?? 0} shows={shows} fault={fault} />;
}

/** useBoundThen reads bindings from the log, by the flags of 'millrace log bindings'; without any it reads nothing. */
export function useBoundThen(asked: Record<string, string> | undefined, limit: number) {
  const { body, fault } = useLog<{ bindings: number } | Binding>('bindings', asked && { ...asked, limit: `${limit}` });
  if (!body) return { body, fault };
  const [state, ...lines] = body as [{ bindings: number; history_gap?: Gap }, ...Binding[]];
  const bindings = lines.map((line) => ({ ...line, properties_key: JSON.stringify([line.routing_key, line.arguments]) }));
  return {
    body: { total: state.bindings, bindings },
    fault: state.history_gap ? `${gapText(state.history_gap)} These bindings are of a later time.` : fault,
  };
}

interface ListProps {
  title: string;
  of: Binding[] | undefined;
  total: number;
  shows: Props['shows'];
  fault?: string;
  now?: boolean; // current bindings, which can be removed
}

function BindingList({ title, of, total, shows, fault, now }: ListProps) {
  const rest = total - (of?.length ?? 0);
  return (
    <Panel title={title} note={of && count(total)}>
      {fault && <p class="fault">{fault}</p>}
      {of?.length === 0 && <Empty>No bindings.</Empty>}
      <Rows
        bare
        of={of ?? []}
        id={(binding) => `${binding.source} ${binding.destination_type} ${binding.destination} ${binding.properties_key}`}
        columns={[
          {
            title: 'Name and key',
            wraps: true,
            cell: (binding) => (
              <>
                <End of={binding} shows={shows} />
                <Key of={binding} />
              </>
            ),
          },
          { title: 'Actions', num: true, cell: (binding) => now && binding.source && <Unbind of={binding} /> },
        ]}
      />
      {rest > 0 && <p class="hint">and {count(rest)} more</p>}
    </Panel>
  );
}

function Key({ of }: { of: Binding }) {
  const { key, others } = bindingKeyOf(of);
  return (
    <p class="dim">
      <Name of={key} empty="" mono /> {others && <span class="mono">{visible(others)}</span>}
      {of.suspended && ' (suspended: its user may not read these messages)'}
    </p>
  );
}

function End({ of, shows }: { of: Binding; shows: 'source' | 'destination' }) {
  if (shows === 'source' && !of.source) return <span>(default exchange)</span>;
  const queue = shows === 'destination' && of.destination_type === 'queue';
  return (
    <a class="name" href={href(queue ? 'queues' : 'exchanges', of.vhost, of[shows])}>
      <Name of={of[shows]} />
    </a>
  );
}

function Unbind({ of }: { of: Binding }) {
  const kind = of.destination_type === 'queue' ? 'q' : 'e';
  const action = {
    method: 'DELETE',
    path: `/api/bindings${path(of.vhost, 'e', of.source, kind, of.destination, of.properties_key)}`,
  };
  return (
    <Action label={`Unbind ${of.destination} from ${of.source}, key ${of.routing_key}`} does={() => openPlan(action, 'Unbind')}>
      Unbind
    </Action>
  );
}

interface BindProps {
  vhost: string;
  exchange?: string;
  queue?: string;
  onClose: () => void;
}

/** BindDialog adds a binding from an exchange or to a queue, and asks for the other end. */
export function BindDialog({ vhost, exchange: given = '', queue = '', onClose }: BindProps) {
  const [exchange, setExchange] = useState(given);
  const bind = async ({ kind = 'q', to = queue, key = '', more }: Record<string, string>) => {
    await send('POST', `/api/bindings${path(vhost, 'e', exchange, kind, to)}`, {
      routing_key: key,
      arguments: parseObject(more, 'Arguments'),
    });
    return 'Binding added.';
  };
  return (
    <Dialog title="Add a binding" submit="Bind" act={bind} onClose={onClose}>
      {queue ? (
        <Field label="From exchange" name="from" required onInput={setExchange} />
      ) : (
        <div class="fields">
          <Field
            label="Destination type"
            name="kind"
            options={[
              ['q', 'queue'],
              ['e', 'exchange'],
            ]}
          />
          <Field label="Name" name="to" required />
        </div>
      )}
      <Field
        label="Routing key"
        name="key"
        mono
        hint={topicHint(exchange) || 'In a topic exchange, * matches one word and # matches zero or more.'}
      />
      <Field
        label="Arguments"
        name="more"
        rows={2}
        mono
        hint={'JSON. For a headers exchange, for example {"x-match": "all", "tenant": "north"}'}
      />
    </Dialog>
  );
}
