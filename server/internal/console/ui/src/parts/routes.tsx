import { perSecond } from '../format';
import { href } from '../route';
import { bindingKeyOf } from '../topic';
import type { Binding, Destinations, Route } from '../types';
import { Empty } from './panel';
import { visible } from './text';

const row = 44;
const width = 860;
const key = { x: 330, width: 170 };
const end = key.x + key.width + 90;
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
  const height = paths.length * row + 8;
  const middle = Math.min(height / 2, 220);
  const most = Math.max(...paths.map(({ rate }) => rate ?? 0));
  const heightOf = (i: number) => i * row + row / 2 + 4;
  const drawn = [...paths.entries()].sort(([, a], [, b]) => Number(!!a.taken) - Number(!!b.taken)); // matches are drawn on top
  return (
    <div class="scrolls">
      <svg
        class="routes"
        viewBox={`0 0 ${width} ${height}`}
        role="group"
        aria-label={`Bindings of ${exchange || 'the default exchange'}`}
      >
        <text x="16" y={middle + 4} class="strong">
          {short(exchange || '(default)', 15)}
        </text>
        {!!published && (
          <text x="16" y={middle + 22} class="rate">
            {perSecond(published)}/s
          </text>
        )}
        {drawn.map(([i, path]) => (
          <path
            key={idOf(path)}
            class={path.taken ? 'taken' : path.binding ? (path.rate ? 'flows' : '') : 'lost'}
            {...(path.rate ? { style: { strokeWidth: Math.max(2, (path.rate / most) * widest) } } : {})}
            d={`M130,${middle}C240,${middle} 220,${heightOf(i)} ${key.x},${heightOf(i)}L${end - 12},${heightOf(i)}`}
          />
        ))}
        {paths.map((path, i) => (
          <End key={idOf(path)} of={path} y={heightOf(i)} />
        ))}
      </svg>
    </div>
  );
}

/** End shows a binding's key and destination. */
function End({ of: { binding, taken, rate }, y }: { of: Path; y: number }) {
  const speed = !!rate && (
    <text x={width - 8} y={y + 4} class="rate end">
      {perSecond(rate)}/s
    </text>
  );
  const box = (text: string) => (
    <>
      <rect x={key.x + 8} y={y - 12} width={key.width} height="24" rx="4" />
      <text x={key.x + 8 + key.width / 2} y={y + 4} class="key">
        {short(text, 21)}{' '}
      </text>
    </>
  );
  if (!binding)
    return (
      <g>
        {box('no binding')}
        <text x={end} y={y + 4} class="lost">
          unroutable{' '}
        </text>
        {speed}
      </g>
    );
  const shown = bindingKeyOf(binding);
  return (
    <a href={href(binding.destination_type === 'queue' ? 'queues' : 'exchanges', binding.vhost, binding.destination)}>
      {box(shown.key || shown.others || 'any')}
      <text x={end} y={y + 4} class={taken ? 'strong' : ''}>
        {short(binding.destination, 26)}
        {binding.destination_type === 'exchange' && <tspan class="dim"> exchange</tspan>}{' '}
      </text>
      {speed}
    </a>
  );
}

/** short truncates text without splitting a character. */
function short(text: string, most: number): string {
  const characters = [...visible(text)];
  return characters.length <= most ? characters.join('') : `${characters.slice(0, most - 1).join('')}…`;
}
