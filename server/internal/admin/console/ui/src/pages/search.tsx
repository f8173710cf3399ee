import { useState } from 'preact/hooks';
import { decodeHint } from '../decoding';
import { Input } from '../parts/input';
import { Head } from '../parts/panel';
import { shortened, visible } from '../parts/text';
import { readings, readingsOf, recordIn } from '../reading';
import { go, queryOf, type Route, searchFor, useRoute } from '../route';
import { mayReadLog, type Scope, useScope } from '../scope';
import { withZone } from '../zone';
import { Groups } from './search_groups';
import { LogRecords } from './search_records';
import { Results } from './search_results';
import { Timeline } from './search_timeline';
import '../search.css';

type Values = Record<string, string>;

const spans: [since: string, text: string][] = [
  ['10m', 'Last 10 minutes'],
  ['1h', 'Last hour'],
  ['1d', 'Last day'],
  ['all', 'All history'],
];

const kinds: [kind: string, text: string][] = [
  ['publish', 'Messages'],
  ['unroutable', 'Unroutable messages'],
  ['ack,requeue,reject,expire,drop,replace,cancel,seek,dead-letter', 'Acks, rejects and drops'],
  ['wait', 'Retries and releases'],
  ['transaction', 'Prepared transactions'],
  ['purge', 'Purges'],
  ['topology', 'Definition changes'],
  ['all', 'All records'],
];

const groupings = [
  'result',
  'queue',
  'consumer_connection',
  'consumer_tag',
  'consumer_user',
  'publisher_connection',
  'returns',
].map((field) => `outcome.${field}`);

const messageKinds = kinds.slice(0, 2);

/** valuesOf returns the parameters of a route. A link may fill the search box with text or selector instead of q. */
function valuesOf({ query }: Route): Values {
  const { text, ...values } = Object.fromEntries(query);
  if (text) return { ...values, q: text, as: 'words' };
  return values.selector && !values.q ? { ...values, q: values.selector, as: 'selector', selector: '' } : values;
}

/** planOf decides whether a route searches messages or lists the log's records, and with which parameters. */
function planOf(route: Route, scope: Scope) {
  const values = valuesOf(route);
  const { q = '', publisher = '', partial = '', queue = '', exchange = '', key = '', body = '', where = '' } = values;
  const handlers = { 'acked-by': values['acked-by'] ?? '', 'rejected-by': values['rejected-by'] ?? '' };
  const handled = Object.values(handlers).some(Boolean);
  const possible = readingsOf(q);
  const reading = possible.find((one) => one === values.as) ?? possible[0];
  const record = reading === 'record' ? recordIn(q) : undefined;
  const text = reading === 'words' ? q : '';
  const condition =
    q &&
    { selector: q, id: `message_id = '${q.replaceAll("'", "''")}'`, words: '', record: '', correlation: '', trace: '' }[reading];
  const selector = condition && values.selector ? `(${condition}) AND (${values.selector})` : condition || values.selector || '';

  // Only the search takes words and publishers, and only the list has records other than messages.
  const mayList = mayReadLog(scope) && (!!record || !(text || publisher));
  const kind = (mayList || values.kind === 'unroutable' ? values.kind : '') || 'publish';
  const lists = mayList && (!!record || !(selector || handled) || kind !== 'publish' || route.parts[0] === 'log');
  const since = values.since || (lists && (!q || route.parts[0] === 'log') ? '10m' : 'all');

  // Each raft group has a log. A link names its group, a virtual host in it, or both.
  const group = scope.groups > 1 ? (record?.group ?? values.group ?? '') : '';
  const vhost = values.vhost || (group ? '' : scope.vhost);
  const related = !!q && (reading === 'correlation' || reading === 'trace');
  const asked: Values = related ? {} : { vhost, group };
  if (related) {
    asked[`${reading}_id`] = q;
  } else if (record) {
    Object.assign(asked, { from: record.number, to: record.number, selector: lists ? '' : 'TRUE' }); // a search needs a term
  } else {
    Object.assign(asked, handlers, {
      selector,
      queue,
      exchange,
      key,
      body,
      where,
      since: since === 'all' ? '' : withZone(since),
    });
    if (kind === 'unroutable') asked.unroutable = 'true';
    if (!lists) Object.assign(asked, { text, publisher, partial });
    else if (kind !== 'all') asked.kind = asked.unroutable ? 'publish' : kind;
  }
  const by = record || related ? '' : (values.by ?? '');
  return { values, possible, reading, record, related, mayList, lists, kind, since, asked, by, handled };
}

type Plan = ReturnType<typeof planOf>;

/** SearchPage finds messages. Without a search term, it shows administrators the newest records. */
export function SearchPage() {
  const scope = useScope();
  const plan = planOf(useRoute(), scope);
  const { values, record, lists, asked } = plan;
  const [round, setRound] = useState(0); // the same search again finds newer messages
  const search = (changes: Values) => {
    const next = { ...values, record: '', offset: '', ...changes };
    go(searchFor(next));
    if (queryOf(planOf({ parts: [], query: new URLSearchParams(next) }, scope).asked) === queryOf(asked)) setRound(round + 1);
  };
  const key = `${round} ${values.decode ?? ''} ${queryOf(asked)}`;
  return (
    <>
      <Head title="Search" />
      <Form plan={plan} onSearch={search} />
      {plan.by && <Groups key={`groups ${key}`} asked={asked} by={plan.by} />}
      {plan.related ? (
        <Timeline key={key} asked={asked} />
      ) : lists ? (
        <LogRecords
          key={key}
          asked={asked}
          chosen={Number(values.record ?? record?.number)}
          offset={values.offset ?? (values.record ? '' : record?.offset) ?? ''}
        />
      ) : (
        (values.q || values.publisher || plan.handled) && <Results key={key} asked={asked} chosen={values.record ?? ''} />
      )}
    </>
  );
}

function Form({ plan, onSearch }: { plan: Plan; onSearch: (changes: Values) => void }) {
  const scope = useScope();
  const { values, possible, reading, record, asked } = plan;
  const readsLog = mayReadLog(scope);
  const submit = (form: HTMLFormElement | null, changes?: Values) => {
    const fields = Object.fromEntries([...new FormData(form ?? undefined)].map(([name, value]) => [name, `${value}`.trim()]));
    onSearch({ partial: '', ...fields, ...(fields.q !== values.q && { as: '' }), ...changes });
  };
  const input = (name: string, label: string, placeholder = label, list?: string) => (
    <Input name={name} label={label} placeholder={placeholder} value={values[name] ?? ''} list={list} />
  );
  // A select is not a field of the form, so that its default can follow the kind of search.
  const choice = (name: string, label: string, chosen: string, options: [string, string][]) => (
    <select
      class="pick"
      aria-label={label}
      value={chosen}
      onChange={({ currentTarget: { form, value } }) => submit(form, { [name]: value, ...(name === 'group' && { vhost: '' }) })}
    >
      {options.map(([value, text]) => (
        <option key={value} value={value}>
          {text}
        </option>
      ))}
      {!options.some(([value]) => value === chosen) && <option>{chosen}</option>}
    </select>
  );
  const groups = Array.from({ length: scope.groups }, (_, n): [string, string] => [`${n}`, `Group ${n}`]);
  if (asked.vhost || !plan.lists) groups.unshift(['', asked.vhost ? `Group of ${shortened(asked.vhost)}` : 'All groups']);
  return (
    <form
      class="panel search-log"
      onSubmit={(event) => {
        event.preventDefault();
        submit(event.currentTarget);
      }}
    >
      <div class="query">
        {input('q', 'Search for', 'Words, selector, message id or #record')}
        {readsLog && !plan.related && scope.groups > 1 && choice('group', 'Group', asked.group || (groups[0]?.[0] ?? ''), groups)}
        <button type="submit" class="btn primary">
          Search
        </button>
      </div>
      <p class="hint chips">
        <span role="status">
          {values.q ? (
            <>
              Read as <b>{readings[reading]}</b>
              {reading === 'words' && ', to find in ids, headers and bodies'}.
            </>
          ) : (
            `For example order-4711, "payment declined", tenant = 'north' or #16.`
          )}
          {asked.vhost && ` Searches virtual host ${visible(asked.vhost)}.`}
          {!readsLog && ' Covers the queues that you may read, since you got that permission.'}
        </span>
        {values.q && (
          <span class="switch" role="group" aria-label="Read as">
            {possible.map((one) => (
              <button
                key={one}
                type="button"
                aria-pressed={one === reading}
                onClick={(event) => submit(event.currentTarget.form, { as: one })}
              >
                {readings[one].replace(/^a /, '')}
              </button>
            ))}
          </span>
        )}
      </p>
      <div hidden={!!record || plan.related}>
        <div class="query">
          {input('queue', 'Queue')}
          {input('publisher', 'Publisher', 'Publisher: user, connection name or address')}
          {readsLog && choice('kind', 'Kind', plan.kind, plan.mayList ? kinds : messageKinds)}
          {choice('since', 'Period', plan.since, spans)}
        </div>
        <div class="query">
          {input('acked-by', 'Acked by', 'Acked by: connection name, tag or user')}
          {input('rejected-by', 'Rejected by')}
          {input('by', 'Group by', 'Group by: outcome.result, body.tenant', 'groupings')}
          <datalist id="groupings">
            {groupings.map((name) => (
              <option key={name} value={name} />
            ))}
          </datalist>
        </div>
        <details
          class="more"
          open={['selector', 'exchange', 'key', 'body', 'where', 'decode', 'partial'].some((name) => values[name])}
        >
          <summary>More filters</summary>
          <div class="query">
            {input('selector', 'Additional selector')}
            {readsLog && input('exchange', 'Exchange')}
            {readsLog && input('key', 'Routing key', 'Routing key: order.*.eu')}
            {readsLog && input('body', 'Body contains')}
            {input('decode', 'Decode as', decodeHint)}
            {values.where && input('where', 'Expression')}
            <label class="option">
              <input
                key={values.partial}
                type="checkbox"
                name="partial"
                value="true"
                defaultChecked={values.partial === 'true'}
              />
              Match inside longer numbers
            </label>
          </div>
        </details>
      </div>
    </form>
  );
}
