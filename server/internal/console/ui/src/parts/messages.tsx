import { count, size } from '../format';
import { href } from '../route';
import type { Message } from '../types';
import { Empty, Facts, Panel } from './panel';
import { indented, Name, visible, visibleLines } from './text';

/** atOnce is how many messages are shown together. */
export const atOnce = 20;
/** maxBodyBytes is where the display of a body is truncated. */
export const maxBodyBytes = 64 << 10;

/** Messages leads from a queue's page to its messages. */
export const Messages = ({ vhost, name }: { vhost: string; name: string }) => (
  <Panel title="Messages" note={<a href={href('queues', vhost, name, 'messages')}>Browse messages</a>}>
    <Empty>Read and group messages without consuming them. Then retry, edit, download or discard them.</Empty>
  </Panel>
);

export const previewOf = ({ payload, payload_encoding }: Message) => (payload_encoding === 'string' ? visible(payload.slice(0, 200)) : '(binary)');

export const MessageList = ({ of }: { of: Message[] }) => (
  <div class="messages">
    {of.map((message, i) => (
      <details key={i}>
        <summary>
          <span class="dim">{count(i + 1)}</span>
          <Name of={message.routing_key} empty="(no key)" mono />
          <span class="preview mono">
            {previewOf(message)}
          </span>
          <span class="dim">{size(message.payload_bytes)}</span>
        </summary>
        <Content of={message} />
      </details>
    ))}
  </div>
);

/** ambiguous matches text that needs quotes, because it would be invisible or look like another type. */
const ambiguous = /^(|true|false|null|-?\d+(\.\d+)?(e[-+]?\d+)?)$|^[\s"[{]|\s$/;

/** Content is a message in full: its properties, its headers and its body. */
export function Content({ of }: { of: Message }) {
  const { headers, ...properties } = of.properties;
  const rows = Object.entries(properties);
  for (const [name, value] of Object.entries(headers ?? {}))
    rows.push([Object.hasOwn(properties, name) || ['Exchange', 'Routing key'].includes(name) ? `${name} (header)` : name, value]);
  return (
    <>
      <Facts
        of={[
          ['Exchange', <Name key="exchange" of={of.exchange} empty="(default)" />],
          ['Routing key', <Name key="key" of={of.routing_key} mono />],
          ...rows.map(([name, value]): [string, string] => [
            visible(name),
            visible(typeof value === 'string' && !ambiguous.test(value) ? value : JSON.stringify(value)),
          ]),
        ]}
      />
      <Body payload={of.payload} isBase64={of.payload_encoding === 'base64'} bytes={of.payload_bytes} />
    </>
  );
}

/** Body shows a message body. bytes is its size before truncation. */
export const Body = ({ payload, isBase64, bytes }: { payload: string; isBase64: boolean; bytes: number }) => (
  <>
    {/* biome-ignore lint/a11y/noNoninteractiveTabindex: a long body must scroll by keyboard */}
    <pre tabIndex={0}>{visibleLines(isBase64 ? payload : indented(payload))}</pre>
    {bytes > maxBodyBytes && <p class="hint">Truncated. The full body is {size(bytes)}.</p>}
    {isBase64 && <p class="hint">Binary body, shown as base64.</p>}
  </>
);
