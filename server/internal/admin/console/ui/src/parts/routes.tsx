import { perSecond } from '../format';
import { href } from '../route';
import { bindingKeyOf } from '../topic';
import type { Binding, Destinations, Route } from '../types';
import { Empty } from './panel';
import { Name } from './text';

const widest = 20; // of a path

interface Path {
  binding?: Binding; // absent for unroutable messages
  taken?: boolean;
  rate?: number | undefined; // messages per second
}

interface Props {
  exchange: string;
  bindings: Binding[];
  route?: Route | undefined; // of the tested routing key
  flow?: Destinations | undefined;
  published?: number | undefined; // messages per second
}

const idOf = ({ binding }: Path) =>
  binding ? `${binding.destination_type} ${binding.destination} ${binding.properties_key}` : 'nowhere';

/** pathsOf returns a path for each binding, and a last one if messages are unroutable. */
function pathsOf({ bindings, route, flow }: Props): Path[] {
  const same = (a: Binding) => (b: Binding) => idOf({ binding: a }) === idOf({ binding: b });
  const matched = route?.steps[0]?.matched ?? [];
  const beyond = matched.filter((binding) => !bindings.some(same(binding))); // matched, but not on the loaded page
  const paths: Path[] = [...beyond, ...bindings].map((binding) => ({
    binding,
    taken: matched.some(same(binding)),
    rate: binding.destination_type === 'queue' ? flow?.queues[binding.destination] : undefined,
  }));
  if (flow?.unroutable) paths.push({ rate: flow.unroutable });
  return paths;
}

/** Routes draws an exchange's bindings and where they lead, with line widths that show the rates. */
export function Routes(props: Props) {
  const { exchange, published } = props;
  const paths = pathsOf(props);
  if (paths.length === 0)
    return (
      <Empty>
        {exchange ? 'No bindings.' : 'The default exchange routes each message to the queue named by its routing key.'}
      </Empty>
    );
  const middle = Math.min(paths.length / 2, 5); // the SVG is stretched over the rows, and each is one unit high
  const most = Math.max(...paths.map(({ rate }) => rate ?? 0));
  const drawn = [...paths.entries()].sort(([, a], [, b]) => Number(!!a.taken) - Number(!!b.taken)); // matches are drawn on top
  return (
    <div class="routes" role="group" aria-label={`Bindings of ${exchange || 'the default exchange'}`}>
      <div class="source" style={{ height: `${(200 * middle) / paths.length}%` }}>
        <b>
          <Name of={exchange} empty="(default)" />
        </b>
        <Rate of={published} />
      </div>
      <svg viewBox={`0 0 2 ${paths.length}`} preserveAspectRatio="none" aria-hidden="true">
        {drawn.map(([i, path]) => (
          <path
            key={idOf(path)}
            class={path.taken ? 'taken' : path.binding ? (path.rate ? 'flows' : '') : 'lost'}
            {...(path.rate ? { style: { strokeWidth: Math.max(2, (path.rate / most) * widest) } } : {})}
            d={`M0,${middle}C1,${middle} 1,${i + 0.5} 2,${i + 0.5}`}
          />
        ))}
      </svg>
      <div class="destinations">
        {paths.map((path) => (
          <End key={idOf(path)} of={path} />
        ))}
      </div>
    </div>
  );
}

const Rate = ({ of }: { of: number | undefined }) => <span class="rate">{!!of && `${perSecond(of)}/s`}</span>;

/** End shows a binding's key and destination. */
function End({ of: { binding, taken, rate } }: { of: Path }) {
  if (!binding)
    return (
      <div>
        <span class="key">no binding</span> <span class="lost">unroutable</span> <Rate of={rate} />
      </div>
    );
  const { key, others } = bindingKeyOf(binding);
  return (
    <a href={href(binding.destination_type === 'queue' ? 'queues' : 'exchanges', binding.vhost, binding.destination)}>
      <span class="key">
        <Name of={key || others || 'any'} />
      </span>{' '}
      <span class={taken ? 'strong' : ''}>
        <Name of={binding.destination} />
        {binding.destination_type === 'exchange' && <span class="dim"> exchange</span>}
      </span>{' '}
      <Rate of={rate} />
    </a>
  );
}
