import { reason, request } from '../api';
import { decodeAs } from '../decoding';
import { count, counted } from '../format';
import { type Choice, cutShort, type Queued, type Report, scan, useScan } from '../triage';
import { Dialog, Field } from './dialog';
import { Effects, useTyped } from './forecast';
import { type Notice, run } from './notice';
import { EditFields, editOf } from './republish';
import { visible } from './text';

export interface Intent {
  verb: 'Retry' | 'Discard' | 'Download';
  choice: Choice;
  edits?: Queued; // the message to edit before a retry
}

interface Props extends Intent {
  address: string;
  queue: string;
  onChanged: () => void;
  onClose: () => void;
}

const shownGroups = 4;

/** TriageDialog shows what an action will do. The action then takes only messages that were in the queue at that time. */
export function TriageDialog({ address, queue, verb, choice, edits, onChanged, onClose }: Props) {
  const to = `${address}/${verb.toLowerCase()}`;
  const changes = verb !== 'Download';
  const [typed, onInput] = useTyped();
  const { asked, wrong } = requestOf(choice, edits, typed);
  const { body: plan, ...pending } = useScan(
    changes ? to : `${address}/groups`,
    changes ? asked && { ...asked, dry_run: true } : choice,
  );
  const fault = wrong ?? pending.fault;
  const taken = plan ? plan.matched - (plan.left ?? 0) : 0;
  const act = () => {
    const shown = { ...asked, up_to: plan?.up_to };
    return run((signal, tell) =>
      changes
        ? change(to, shown, verb, signal, tell, onChanged)
        : download(to, { ...shown, decode_as: decodeAs() }, queue, signal, tell),
    );
  };
  return (
    <Dialog
      title={`${edits ? 'Edit and retry' : verb} from ${visible(queue)}`}
      submit={plan ? `${verb} ${counted(taken, 'message')}` : verb}
      danger={verb === 'Discard'}
      act={act}
      waits={!taken}
      onInput={onInput}
      onClose={onClose}
    >
      {edits && <EditFields of={edits} />}
      {verb === 'Retry' && <Field label="To another queue instead" name="to_queue" hint="Optional." mono />}
      {verb === 'Retry' && choice.records?.length !== 1 && (
        <>
          <Field label="Limit" name="limit" type="number" hint="Leave empty to retry all." />
          <Field label="Messages per second" name="rate" type="number" hint="Leave empty for no limit." />
        </>
      )}
      <div class="effects" role="status">
        {plan ? (
          effects(verb, plan, typed?.to_queue).map((text) => <p key={text}>{text}</p>)
        ) : (
          <p class={fault ? 'fault' : 'dim'}>{fault || pending.progress}</p>
        )}
        <Effects of={plan} />
      </div>
    </Dialog>
  );
}

/** requestOf returns the request for a dialog's fields, or what is wrong with them. Both the dry run and the action send it. */
function requestOf(
  choice: Choice,
  edits: Queued | undefined,
  typed?: Record<string, string>,
): { asked?: object; wrong?: string } {
  if (!typed) return {};
  const { to_queue, limit, rate, ...fields } = typed;
  if ([limit, rate].some((text) => text && !(Number(text) >= 1))) return { wrong: 'A limit or rate must be at least 1.' };
  try {
    const edit = edits && 'properties' in fields ? editOf(edits, fields) : undefined;
    return {
      asked: {
        ...choice,
        to_queue: to_queue || undefined,
        limit: Number(limit) || undefined,
        rate: Number(rate) || undefined,
        edit,
      },
    };
  } catch (fault) {
    return { wrong: reason(fault) };
  }
}

function effects(verb: Intent['verb'], { groups = [], matched, gone, edited }: Report, toQueue = ''): string[] {
  const shown = groups.slice(0, shownGroups);
  const others = shown.reduce((left, { messages }) => left - messages, matched);
  return [
    ...shown.map(({ messages, cause, source, value, stays, left = messages }) => {
      const why = [cause, value].filter(Boolean).join(', ');
      const what = counted(messages, 'message') + (why && ` (${visible(why)})`);
      if (verb !== 'Retry') return source ? `${what} from ${visible(source)}` : what;
      if (stays) return `${left < messages ? `${count(left)} of ` : ''}${what} will stay: ${visible(stays)}.`;
      return toQueue ? `${what} will go to ${visible(toQueue)}.` : `${what} will return to ${visible(source)}.`;
    }),
    others > 0 && `And ${counted(others, 'more message')}.`,
    gone && goneText(gone),
    edited && `The edit changes: ${visible(edited)}.`,
    !matched && 'Nothing to do.',
    matched &&
      (verb === 'Download'
        ? 'The file has a line of JSON for each message. The messages stay in the queue.'
        : 'You can undo this.'),
  ].filter((text) => typeof text === 'string');
}

const goneText = (n: number) => `${counted(n, 'message')} skipped: already consumed, unacked or waiting.`;

function resultText(verb: string, { done, gone, left, full, overflowed }: Report): string {
  return [
    `${counted(done, 'message')} ${verb === 'Retry' ? 'retried' : 'discarded'}.`,
    gone && goneText(gone),
    left && `${counted(left, 'message')} stayed: ${full ? `${visible(full.join(', '))} is full` : 'no queue took them'}.`,
    overflowed && `Now over the length limit: ${visible(overflowed.join(', '))}.`,
  ]
    .filter(Boolean)
    .join(' ');
}

/** change retries or discards. Whatever it has done before a failure can be undone too. */
async function change(
  to: string,
  asked: object,
  verb: string,
  signal: AbortSignal,
  tell: (text: string) => void,
  onChanged: () => void,
): Promise<Notice> {
  let outcome = '';
  try {
    const end = await scan(to, asked, signal, (report) => {
      const { undo, kind, done, scanned, total } = report;
      if (undo) outcome = (kind === 'progress' ? 'At least ' : '') + resultText(verb, report);
      tell(`${verb}: ${count(done)} done, ${count(scanned)} of ${count(total)} read`);
    });
    return { text: resultText(verb, end), bad: !!end.left };
  } catch (fault) {
    if (!outcome || signal.aborted) throw fault;
    return { text: `${outcome} ${reason(fault)}`, bad: true };
  } finally {
    onChanged();
  }
}

/** download saves the lines without parsing them, so large messages do not block the page. The last line is the report. */
async function download(
  to: string,
  asked: object,
  queue: string,
  signal: AbortSignal,
  tell: (text: string) => void,
): Promise<Notice> {
  const { body } = await request('POST', to, { body: JSON.stringify(asked), signal });
  let bytes = 0;
  const counter = new TransformStream<Uint8Array, Uint8Array>({
    transform(chunk, out) {
      bytes += chunk.length;
      tell(`Download: ${count(Math.round(bytes / 1e6))} MB`);
      out.enqueue(chunk);
    },
  });
  const all = await new Response(body?.pipeThrough(counter)).blob();
  const last = (await all.slice(-4096).text()).match(/\{"kind":"(end|error)"[^{\n]*\n$/)?.[0];
  const report = last ? (JSON.parse(last) as Report) : undefined;
  if (!last || report?.kind !== 'end') throw new Error(report?.reason ?? cutShort);
  const href = URL.createObjectURL(all.slice(0, -last.length, 'application/x-ndjson'));
  Object.assign(document.createElement('a'), { href, download: `${queue.replace(/[^\w.-]/g, '_').slice(-100)}.jsonl` }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
  return { text: `${counted(report.matched, 'message')} downloaded. ${report.gone ? goneText(report.gone) : ''}` };
}
