import { path, send } from '../api';
import { count } from '../format';
import { useLive } from '../live';
import { useLog } from '../log';
import { href } from '../route';
import { bindingKeyOf } from '../topic';
import type { Binding, Page } from '../types';
import { act } from './notice';
import { Empty, Panel } from './panel';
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
  const { body: page } = useLive<Page<Binding>>(`${from}?page=1&page_size=${maxShown}`);
  return <BindingList title={title} of={page?.items} total={page?.total_count ?? 0} shows={shows} now />;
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
  const [state, ...lines] = body as [{ bindings: number }, ...Binding[]];
  const bindings = lines.map((line) => ({ ...line, properties_key: JSON.stringify([line.routing_key, line.arguments]) }));
  return { body: { total: state.bindings, bindings }, fault };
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
  const remove = () =>
    act(async () => {
      const kind = of.destination_type === 'queue' ? 'q' : 'e';
      await send('DELETE', `/api/bindings${path(of.vhost, 'e', of.source, kind, of.destination, of.properties_key)}`);
      return 'Binding removed.';
    });
  return (
    <Action label={`Unbind ${of.destination} from ${of.source}, key ${of.routing_key}`} does={remove}>
      Unbind
    </Action>
  );
}
