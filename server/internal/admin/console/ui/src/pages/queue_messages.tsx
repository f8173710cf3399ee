import { useState } from 'preact/hooks';
import { path } from '../api';
import { decodeHint } from '../decoding';
import { count, counted, size } from '../format';
import { useLive } from '../live';
import { timeOf } from '../log';
import { OwnChanges } from '../parts/changes';
import { DownloadDialog } from '../parts/download';
import { Doubts } from '../parts/gap';
import { Input } from '../parts/input';
import { Journey } from '../parts/journey';
import { atOnce, ColdLeftOut, Content, maxBodyBytes, previewOf } from '../parts/messages';
import { Chip, Empty, Head, HostChip, Missing, Panel } from '../parts/panel';
import { useApplied } from '../parts/plan';
import { Action, Rows } from '../parts/rows';
import { Name, visible } from '../parts/text';
import { type Intent, TriageDialog } from '../parts/triage_actions';
import { href, setQuery, useRoute } from '../route';
import { type Choice, type Group, type Queued, useScan } from '../triage';
import type { Queue } from '../types';
import '../triage.css';

interface PartProps {
  address: string;
  choice: Choice;
  version: number; // rises after each change of the queue
  verbs: Intent['verb'][];
  intend: (intent: Intent) => void;
}

/** QueueMessages is where a user works through a queue, usually one of dead letters. */
export function QueueMessages({ vhost, name }: { vhost: string; name: string }) {
  const { body: queue, failure } = useLive<Queue>(`/api/queues${path(vhost, name)}`);
  const { query } = useRoute();
  const [intent, intend] = useState<Intent>();
  const [reloads, setReloads] = useState(0);
  const version = reloads + useApplied();
  const [group, setGroup] = useState<Group>();
  if (!queue) return <Missing what="Queue" failure={failure} />;

  const filter = {
    text: query.get('text') ?? '',
    selector: query.get('selector') ?? '',
    header: query.get('header') ?? '',
    ...rangeOf(query),
  };
  const choice = { ...filter, ...(group && keyOf(group)) };
  const address = `/api/queues${path(vhost, name)}/messages`;
  const verbs: PartProps['verbs'] = queue.type === 'stream' ? ['Download'] : ['Retry', 'Download', 'Discard'];
  const common = { address, version, verbs, intend };
  const close = () => intend(undefined);
  const apply = (event: SubmitEvent) => {
    event.preventDefault();
    setQuery(Object.fromEntries(new FormData(event.target as HTMLFormElement)) as Record<string, string>);
    setGroup(undefined);
    setReloads(reloads + 1);
  };
  return (
    <>
      <Head
        title={
          <>
            Messages in{' '}
            <a href={href('queues', vhost, name)}>
              <Name of={name} />
            </a>
          </>
        }
        chips={
          <>
            <HostChip of={vhost} />
            <Chip>{counted(queue.messages, 'message')}</Chip>
          </>
        }
      />
      <div class="grid triage">
        <form class="query" onSubmit={apply}>
          <Input label="Contains text" placeholder="Contains text" name="text" value={filter.text} />
          <Input label="Selector" placeholder="Selector: body.total > 100" name="selector" value={filter.selector} />
          <Input label="Group by header" placeholder="Group by header" name="header" value={filter.header} />
          <Input label="Decode as" placeholder={decodeHint} name="decode" value={query.get('decode') ?? ''} />
          {bounds.map(([field, label]) => (
            <label key={`${field} ${query.get(field)}`}>
              {label} <input type="datetime-local" step="1" name={field} defaultValue={query.get(field) ?? ''} />
            </label>
          ))}
          <button type="submit" class="btn primary">
            Show
          </button>
        </form>
        <ColdLeftOut parts={queue.millrace.parts} />
        <OwnChanges vhost={vhost} name={name} group={queue.group} version={version} />
        {queue.messages > 0 && (queue.type !== 'stream' || filter.header) && (
          <Groups {...common} choice={filter} chosen={group} onChoose={setGroup} />
        )}
        <List key={JSON.stringify([choice, version])} {...common} choice={choice} log={{ group: `${queue.group || ''}` }} />
      </div>
      {intent?.verb === 'Download' && <DownloadDialog address={address} queue={name} choice={intent.choice} onClose={close} />}
      {intent && intent.verb !== 'Download' && (
        <TriageDialog {...intent} address={address} onDone={() => intent.choice.records || setGroup(undefined)} onClose={close} />
      )}
    </>
  );
}

const bounds = [
  ['since', 'Arrived from'],
  ['until', 'Arrived until'],
] as const;

/** rangeOf reads the times of a URL. It passes on a malformed one for the broker to refuse, since leaving it out would choose more. */
const rangeOf = (query: URLSearchParams): Choice =>
  Object.fromEntries(
    bounds.flatMap(([field]) => {
      const text = query.get(field);
      return text ? [[field, Date.parse(text.replace(/^\d{4}-\d\d-\d\d$/, '$&T00:00')) || text]] : [];
    }),
  );

const keyOf = ({ cause, source, value }: Group) => ({ cause, source, value });
const idOf = (group: Group | undefined) => JSON.stringify(group && keyOf(group));
const titleOf = (group: Group) => visible(Object.values(keyOf(group)).filter(Boolean).join(', ')) || 'the other messages';
const secondOf = (time: string) => timeOf(time).slice(0, -4);

const Pending = ({ fault, progress }: { fault: string; progress: string }) => (
  <p class={fault ? 'fault' : 'empty'} role="status">
    {fault || progress}
  </p>
);

const fewGroups = 10;

function Groups({
  address,
  choice,
  version,
  verbs,
  intend,
  chosen,
  onChoose,
}: PartProps & { chosen: Group | undefined; onChoose: (group?: Group) => void }) {
  const { body, ...pending } = useScan(`${address}/groups`, choice, version);
  const [all, showAll] = useState(false);
  const groups = body?.groups ?? [];
  const isChosen = (group: Group) => idOf(group) === idOf(chosen);
  const name = (title: string, field: keyof ReturnType<typeof keyOf>) => ({
    title,
    wraps: true,
    cell: (group: Group) => <Name of={group[field]} empty="(none)" />,
  });
  const actions = (group: Group) => (
    <span class="verbs">
      <Action
        label={isChosen(group) ? 'List all' : `List ${titleOf(group)}`}
        does={() => onChoose(isChosen(group) ? undefined : group)}
      >
        {isChosen(group) ? 'List all' : 'List'}
      </Action>
      {verbs.map((verb) => (
        <Action
          key={verb}
          label={`${verb} ${titleOf(group)}`}
          bad={verb === 'Discard'}
          does={() => intend({ verb, choice: { ...choice, ...keyOf(group) } })}
        >
          {verb}…
        </Action>
      ))}
    </span>
  );
  return (
    <Panel title="Groups" note={body && counted(body.matched, 'message')}>
      {!body && <Pending {...pending} />}
      {groups.length > 0 && (
        <Rows
          of={all ? groups : groups.slice(0, fewGroups)}
          id={idOf}
          chosen={isChosen}
          stacks
          columns={[
            name('Cause', 'cause'),
            name('Source', 'source'),
            ...(choice.header ? [name(`Header ${visible(choice.header)}`, 'value')] : []),
            { title: 'Messages', num: true, cell: ({ messages }) => count(messages) },
            { title: 'First', cell: ({ first }) => secondOf(first) },
            { title: 'Last', cell: ({ last }) => secondOf(last) },
            { title: 'Actions', untitled: true, cell: actions },
          ]}
        />
      )}
      {groups.length > fewGroups && (
        <p class="bar">
          <button type="button" class="link" onClick={() => showAll(!all)}>
            {all ? 'Show the largest groups' : `Show ${count(groups.length)} groups`}
          </button>
          {body?.ungrouped && <span>Too many groups: {counted(body.ungrouped, 'message')} in none of these.</span>}
        </p>
      )}
    </Panel>
  );
}

/** placeOf names a message. The messages of a stream may share a record. */
const placeOf = ({ record, offset }: Queued) => `record ${record}${offset === undefined ? '' : `, offset ${offset}`}`;

function choiceOf(messages: Queued[]): Choice {
  const offsets = messages.flatMap(({ offset }) => offset ?? []);
  return { records: messages.map(({ record }) => record), ...(offsets.length > 0 && { offsets }) };
}

function List({ address, choice, verbs, intend, log }: PartProps & { log: Record<string, string> }) {
  const [starts, setStarts] = useState<string[]>([]); // of the pages after the first
  const [ticked, tick] = useState<Queued[]>([]);
  const { body, ...pending } = useScan(`${address}/list`, {
    ...choice,
    from: starts.at(-1),
    count: atOnce,
    truncate: maxBodyBytes,
  });
  const scope = ticked.length ? `${count(ticked.length)} selected` : 'all';
  return (
    <Panel
      title={choice.cause === undefined ? 'Messages' : 'Messages of the group'}
      note={
        body?.total !== 0 && (
          <span class="verbs">
            {verbs.map((verb) => (
              <button
                key={verb}
                type="button"
                class="btn small"
                onClick={() => intend({ verb, choice: ticked.length ? choiceOf(ticked) : choice })}
              >
                {verb} {scope}…
              </button>
            ))}
          </span>
        )
      }
    >
      {!body && <Pending {...pending} />}
      <Doubts of={body?.warnings} />
      {body?.messages.length === 0 && <Empty>{body.total ? 'No message matches.' : 'The queue is empty.'}</Empty>}
      <div class="messages">
        {body?.messages.map((message) => (
          <div key={placeOf(message)} class="queued">
            <input
              type="checkbox"
              aria-label={`Select ${placeOf(message)}`}
              checked={ticked.some((other) => placeOf(other) === placeOf(message))}
              onChange={({ currentTarget: { checked } }) =>
                tick(checked ? [...ticked, message] : ticked.filter((other) => placeOf(other) !== placeOf(message)))
              }
            />
            <Row of={message} verbs={verbs} intend={intend} log={log} />
          </div>
        ))}
      </div>
      {/* The buttons are never disabled, because they would lose the focus while a page loads. */}
      <p class="bar">
        <button type="button" class="btn small" aria-disabled={!starts.length} onClick={() => setStarts(starts.slice(0, -1))}>
          Previous
        </button>
        <span class="dim">Page {count(starts.length + 1)}</span>
        <button
          type="button"
          class="btn small"
          aria-disabled={!body?.next}
          onClick={() => body?.next && setStarts([...starts, body.next])}
        >
          Next
        </button>
      </p>
    </Panel>
  );
}

function Row({ of, verbs, intend, log }: Pick<PartProps, 'verbs' | 'intend'> & { of: Queued; log: Record<string, string> }) {
  const [open, setOpen] = useState(false);
  const choice = choiceOf([of]);
  return (
    <details onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <span class="dim">{secondOf(of.time)}</span>
        {of.cause && <Chip>{visible(of.cause.slice(0, 20))}</Chip>}
        <Name of={`${of.properties.message_id ?? ''}` || of.source || of.routing_key} empty="(no key)" mono />
        <span class="preview mono">{previewOf(of)}</span>
        {!of.ready && verbs.includes('Retry') && <Chip kind="warn">not ready</Chip>}
        <span class="dim">{size(of.payload_bytes)}</span>
      </summary>
      {open && (
        <>
          <p class="bar">
            {verbs.map((verb) => (
              <button key={verb} type="button" class="btn small" onClick={() => intend({ verb, choice })}>
                {verb}…
              </button>
            ))}
            {verbs.includes('Retry') && (
              <button type="button" class="btn small" onClick={() => intend({ verb: 'Retry', choice, edits: of })}>
                Edit and retry…
              </button>
            )}
          </p>
          <div class="sides">
            <div>
              <Content of={of} />
            </div>
            <Journey of={of.record} offset={of.offset} log={log} />
          </div>
        </>
      )}
    </details>
  );
}
