import { reason, request } from '../api';
import { count, counted } from '../format';
import { type Choice, cutShort, type Queued, type Report, scan, useScan } from '../triage';
import { Dialog, Field } from './dialog';
import { type Notice, run } from './notice';
import { EditFields, editOf } from './republish';
import { visible } from './text';

export interface Intent {
  verb: 'Retry' | 'Discard' | 'Download';
  choice: Choice;
  edits?: Queued; // the message to edit before a retry
}

/** Outcome is what an action has done, with the record for its undo. */
export interface Outcome {
  text: string;
  undo: number;
}

interface Props extends Intent {
  address: string;
  queue: string;
  onOutcome: (outcome: Outcome | undefined) => void;
  onClose: () => void;
}

const shownGroups = 4;

/** TriageDialog shows what an action will do. The action then takes only messages that were in the queue at that time. */
export function TriageDialog({ address, queue, verb, choice, edits, onOutcome, onClose }: Props) {
  const to = `${address}/${verb.toLowerCase()}`;
  const changes = verb !== 'Download';
  const {
    body: plan,
    fault,
    progress,
  } = useScan(changes ? to : `${address}/groups`, changes ? { ...choice, dry_run: true } : choice);
  const act = async ({ to_queue, ...fields }: Record<string, string>) => {
    const asked = { ...choice, up_to: plan?.up_to, ...(to_queue && { to_queue }), ...(edits && { edit: editOf(edits, fields) }) };
    return run((signal, tell) =>
      changes ? change(to, asked, verb, signal, tell, onOutcome) : download(to, asked, queue, signal, tell),
    );
  };
  return (
    <Dialog
      title={`${edits ? 'Edit and retry' : verb} from ${visible(queue)}`}
      submit={`${verb} ${counted(plan?.matched ?? 0, 'message')}`}
      danger={verb === 'Discard'}
      {...(plan?.matched ? { act } : {})}
      onClose={onClose}
    >
      <div class="effects" role="status">
        {plan ? (
          effects(verb, plan).map((text) => <p key={text}>{text}</p>)
        ) : (
          <p class={fault ? 'fault' : 'dim'}>{fault || progress}</p>
        )}
      </div>
      {edits && <EditFields of={edits} />}
      {verb === 'Retry' && <Field label="To another queue instead" name="to_queue" hint="Optional." mono />}
    </Dialog>
  );
}

function effects(verb: Intent['verb'], { groups = [], matched, gone }: Report): string[] {
  const shown = groups.slice(0, shownGroups);
  const others = shown.reduce((left, { messages }) => left - messages, matched);
  return [
    ...shown.map(({ messages, cause, source, value, stays }) => {
      const why = [cause, value].filter(Boolean).join(', ');
      const what = counted(messages, 'message') + (why && ` (${visible(why)})`);
      if (verb !== 'Retry') return source ? `${what} from ${visible(source)}` : what;
      return stays ? `${what} will stay, unless you name a queue: ${stays}.` : `${what} will return to ${visible(source)}.`;
    }),
    others > 0 && `And ${counted(others, 'more message')}.`,
    gone && goneText(gone),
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
  onOutcome: Props['onOutcome'],
): Promise<Notice> {
  let outcome: Outcome | undefined;
  try {
    const end = await scan(to, asked, signal, (report) => {
      const { undo, kind, done, scanned, total } = report;
      if (undo) outcome = { text: (kind === 'progress' ? 'At least ' : '') + resultText(verb, report), undo };
      tell(`${verb}: ${count(done)} done, ${count(scanned)} of ${count(total)} read`);
    });
    return { text: resultText(verb, end), bad: !!end.left };
  } catch (fault) {
    if (!outcome || signal.aborted) throw fault;
    return { text: `${outcome.text} ${reason(fault)}`, bad: true };
  } finally {
    onOutcome(outcome);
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
