import { useState } from 'preact/hooks';
import { path } from '../api';
import { count, counted } from '../format';
import { useLive } from '../live';
import { AsOf, useMoment } from '../parts/as_of';
import { BindDialog, Bindings, useBoundThen } from '../parts/bindings';
import { Input } from '../parts/input';
import { Chip, Empty, Facts, Head, HostChip, Missing, Panel } from '../parts/panel';
import { openPlan } from '../parts/plan';
import { PublishDialog } from '../parts/publish';
import { UndoLast, UndoLastButton } from '../parts/restore';
import { Routes } from '../parts/routes';
import { Name, visible } from '../parts/text';
import { go, href, setQuery, useRoute } from '../route';
import type { Binding, Destinations, Exchange, Page, Route } from '../types';

const maxDrawn = 60;

type Asked = 'publish' | 'bind';

/** ExchangePage is an exchange now, or as of a moment. */
export const ExchangePage = ({ vhost, name }: { vhost: string; name: string }) => (
  <>
    <Details vhost={vhost} name={name} />
    <UndoLast vhost={vhost} of={{ exchange: name }} />
  </>
);

function Details({ vhost, name }: { vhost: string; name: string }) {
  const address = `/api/exchanges${path(vhost, name)}`;
  const { query } = useRoute();
  const at = useMoment();
  const [key, headers] = [query.get('key') ?? '', query.get('headers') ?? ''];
  const { body: exchange, failure } = useLive<Exchange>(address);
  const now = useNow(address, !at, query.has('try') ? { routing_key: key, headers } : undefined);
  const then = useThen({ vhost, exchange: name, at }, query.has('try') ? key : undefined);
  const { bindings, total, route, fault } = at ? then : now;
  const [asked, ask] = useState<Asked>();
  if (!at && (!exchange || failure))
    return (
      <Missing what="Exchange" failure={failure}>
        <AsOf />
        <UndoLastButton>Undo last deletion…</UndoLastButton>
      </Missing>
    );
  const close = () => ask(undefined);
  const isBuiltIn = name.startsWith('amq.');
  const shown = name === 'amq.default' ? '' : name;
  return (
    <>
      <Head
        title={<Name of={shown} empty="(default)" />}
        chips={
          <>
            <HostChip of={vhost} />
            {exchange && <Chip>{exchange.type}</Chip>}
            {exchange?.durable && <Chip>durable</Chip>}
            {exchange?.internal && <Chip>internal</Chip>}
            {exchange?.auto_delete && <Chip>auto-delete</Chip>}
            {shown && <AsOf />}
          </>
        }
      >
        {shown && !at && (
          <button type="button" class="btn" onClick={() => ask('bind')}>
            Bind…
          </button>
        )}
        {!at && (
          <button type="button" class="btn" onClick={() => ask('publish')}>
            Publish
          </button>
        )}
        {shown && !at && <UndoLastButton>Undo last deletion…</UndoLastButton>}
        {!isBuiltIn && !at && (
          <button
            type="button"
            class="btn danger"
            onClick={() => openPlan({ method: 'DELETE', path: address }, 'Delete', () => go(href('exchanges')))}
          >
            Delete…
          </button>
        )}
      </Head>
      <Panel
        title="Routing"
        note={total > maxDrawn ? `first ${maxDrawn} of ${count(total)} bindings` : !at && 'line width shows the rate'}
      >
        <TryKey headers={exchange?.type === 'headers' && !at} keyNow={key} headersNow={headers} />
        {fault && <p class="fault">{fault}</p>}
        <div aria-live="polite">{route && <Result of={route} past={!!at} />}</div>
        {!bindings && !fault && <Empty>{at ? 'Reading the log…' : 'Loading…'}</Empty>}
        {bindings && (
          <Routes
            exchange={shown}
            bindings={bindings}
            route={route}
            flow={now.flow}
            published={at ? undefined : exchange?.message_stats?.publish_in_details?.rate}
          />
        )}
      </Panel>
      {!at && exchange && (
        <div class="grid two">
          <Bindings title="Outgoing bindings" from={`${address}/bindings/source`} shows="destination" />
          <div class="grid">
            <Bindings title="Incoming bindings" from={`${address}/bindings/destination`} shows="source" />
            {(exchange.policy || Object.keys(exchange.arguments).length > 0) && (
              <Panel title="Settings">
                <Facts
                  of={[
                    ['Policy', exchange.policy && <Name of={exchange.policy} />],
                    ...Object.entries(exchange.arguments).map(([name, value]): [string, string] => [
                      visible(name),
                      visible(JSON.stringify(value)),
                    ]),
                  ]}
                />
              </Panel>
            )}
          </div>
        </div>
      )}
      {asked === 'publish' && <PublishDialog vhost={vhost} exchange={shown} routingKey={key} onClose={close} />}
      {asked === 'bind' && <BindDialog vhost={vhost} exchange={name} onClose={close} />}
    </>
  );
}

/** Picture is the data of the routing diagram. */
interface Picture {
  bindings: Binding[] | undefined;
  total: number;
  route?: Route | undefined; // of the tested routing key
  flow?: Destinations | undefined;
  fault: string;
}

function useNow(address: string, wanted: boolean, tried: Record<string, string> | undefined): Picture {
  const { body: page } = useLive<Page<Binding>>(wanted ? `${address}/bindings/source?page=1&page_size=${maxDrawn}` : '');
  const { body: route, failure } = useLive<Route>(wanted && tried ? `${address}/route?${new URLSearchParams(tried)}` : '');
  const { body: flow } = useLive<Destinations>(wanted ? `${address}/destinations` : '');
  return { bindings: page?.items, total: page?.total_count ?? 0, route, flow, fault: failure?.message ?? '' };
}

function useThen(asked: { vhost: string; exchange: string; at: string }, key: string | undefined): Picture {
  const all = useBoundThen(asked.at ? asked : undefined, maxDrawn);
  const taken = useBoundThen(asked.at && key !== undefined ? { ...asked, key } : undefined, 0).body?.bindings;
  const queues = taken?.filter((binding) => binding.destination_type === 'queue').map((binding) => binding.destination);
  const matched = taken?.filter((binding) => binding.source === asked.exchange);
  const route = queues && {
    routed: queues.length > 0,
    queues: [...new Set(queues)],
    steps: [{ exchange: asked.exchange, type: '', from: -1, matched: matched ?? [] }],
  };
  return { bindings: all.body?.bindings, total: all.body?.total ?? 0, route, fault: all.fault };
}

/** TryKey tests a routing key. The key is stored in the URL, so the result can be shared. */
function TryKey({ headers, keyNow, headersNow }: { headers: boolean; keyNow: string; headersNow: string }) {
  const send = (event: SubmitEvent) => {
    event.preventDefault();
    const form = new FormData(event.target as HTMLFormElement);
    setQuery({ try: 'key', key: `${form.get('key') ?? ''}`, headers: `${form.get('headers') ?? ''}` });
  };
  return (
    <form class="query" onSubmit={send}>
      <Input class="mono" name="key" label="Routing key to test" placeholder="Routing key" value={keyNow} />
      {headers && (
        <Input class="mono" name="headers" label="Headers to test" placeholder={'{"header": "value"}'} value={headersNow} />
      )}
      <button type="submit" class="btn">
        Test routing
      </button>
    </form>
  );
}

function Result({ of, past }: { of: Route; past: boolean }) {
  if (of.steps.some((step) => step.held))
    return <p class="result">The exchange would hold the message until its delay is over.</p>;
  if (!of.routed) return <p class="result warn">Unroutable: no binding {past ? 'matched' : 'matches'}.</p>;
  const chance = of.steps.some((step) => step.chance) ? ' Each message goes to one of them.' : '';
  return (
    <p class="result">
      {past ? 'Routed' : 'Routes'} to {counted(of.queues.length, 'queue')}:{' '}
      {of.queues.slice(0, 12).map((queue, i) => (
        <span key={queue}>
          {i > 0 && ', '}
          <b>
            <Name of={queue} />
          </b>
        </span>
      ))}
      {of.queues.length > 12 && ' …'}.{chance}
    </p>
  );
}
