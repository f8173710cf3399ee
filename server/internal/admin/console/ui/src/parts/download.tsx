import { request } from '../api';
import { decodeAs } from '../decoding';
import { count, counted } from '../format';
import { type Choice, cutShort, type Report, useScan } from '../triage';
import { Dialog } from './dialog';
import { Doubts } from './gap';
import { type Notice, run } from './notice';
import { visible } from './text';

interface Props {
  address: string; // of the queue's messages
  queue: string;
  choice: Choice;
  onClose: () => void;
}

/** DownloadDialog counts the chosen messages, and saves those that were in the queue at that time. */
export function DownloadDialog({ address, queue, choice, onClose }: Props) {
  const { body: found, fault, progress } = useScan(`${address}/groups`, choice);
  const asked = { ...choice, up_to: found?.up_to, decode_as: decodeAs() };
  return (
    <Dialog
      title={`Download from ${visible(queue)}`}
      submit={found ? `Download ${counted(found.matched, 'message')}` : 'Download'}
      act={() => run((signal, tell) => download(`${address}/download`, asked, queue, signal, tell))}
      waits={!found?.matched}
      onClose={onClose}
    >
      <p>The file has a line of JSON for each message. The messages stay in the queue.</p>
      <div class="effects" role="status">
        {!found && <p class={fault ? 'fault' : 'dim'}>{fault || progress}</p>}
        {!!found?.gone && <p>{goneText(found.gone)}</p>}
        <Doubts of={found?.warnings} />
      </div>
    </Dialog>
  );
}

const goneText = (n: number) => `${counted(n, 'message')} skipped: already consumed, unacked or waiting.`;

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
