import { path } from '../api';
import { parseObject } from '../exact';
import { type LogRecord, messageOf, useLog } from '../log';
import type { Message } from '../types';
import { Dialog, Field } from './dialog';
import { maxBodyBytes } from './messages';
import { PlanDialog } from './plan';

type Table = Record<string, unknown>;

/** changes returns the entries that are new or different, and the names of those that are gone. */
function changes(before: Table, after: Table): [Table, string[]] {
  const set = Object.entries(after).filter(([name, value]) => JSON.stringify(value) !== JSON.stringify(before[name]));
  return [Object.fromEntries(set), Object.keys(before).filter((name) => !Object.hasOwn(after, name))];
}

/** asTyped has the line breaks that a text area returns. */
const asTyped = (text: string) => text.replace(/\r\n?/g, '\n');

/** withBreaksOf restores the line breaks of a text that had only CRLF. */
const withBreaksOf = (before: string, text: string) =>
  before.includes('\r\n') && !/(?<!\r)\n/.test(before) ? asTyped(text).replaceAll('\n', '\r\n') : text;

/** escaped is JSON without invisible characters. */
const escaped = (table: Table) =>
  JSON.stringify(table).replace(/[\u200b-\u200f\u2028-\u202e\u2060-\u2069]/g, (c) => `\\u${c.charCodeAt(0).toString(16)}`);

function editable({ properties: { headers: shown, ...properties } }: Message) {
  // These two only describe what other protocols have stored.
  const { 'x-amqp-1.0': _sections, 'x-native': _native, ...headers } = (shown ?? {}) as Table;
  return { properties, headers };
}

/** editOf returns only what the user has changed in EditFields. The broker takes the rest from the log, byte for byte. */
export function editOf(message: Message, { body, ...fields }: Record<string, string>) {
  const before = editable(message);
  const [properties, remove_properties] = changes(before.properties, parseObject(fields.properties, 'Properties'));
  const [headers, remove_headers] = changes(before.headers, parseObject(fields.headers, 'Headers'));
  if (Object.keys(headers).length > 0) properties.headers = headers;
  const edited = body !== undefined && asTyped(body) !== asTyped(message.payload);
  return {
    properties,
    remove_properties,
    remove_headers,
    ...(edited && { payload: withBreaksOf(message.payload, body), payload_encoding: message.payload_encoding }),
  };
}

/** EditFields are the parts of a message that a user can change. Unless whole is set, a large body has been truncated. */
export function EditFields({ of, whole }: { of: Message; whole?: boolean }) {
  const { properties, headers } = editable(of);
  return (
    <>
      {whole || of.payload_bytes <= maxBodyBytes ? (
        <Field label={of.payload_encoding === 'base64' ? 'Body (base64)' : 'Body'} name="body" rows={6} mono value={of.payload} />
      ) : (
        <p class="hint">The body is too large to edit here. The command 'millrace queue retry --body-file' can replace it.</p>
      )}
      {of.payload_decoded?.from && <p class="hint">This is the stored body, not its decoded form. It is sent as you leave it.</p>}
      <Field label="Properties" name="properties" rows={3} mono value={escaped(properties)} />
      <Field
        label="Headers"
        name="headers"
        rows={3}
        mono
        value={escaped(headers)}
        hint="Whatever you do not edit stays exactly as it was."
      />
    </>
  );
}

interface Props {
  of: LogRecord;
  group: string;
  onClose: () => void;
}

/** RepublishDialog reads the record again without decoding, so that an edit starts from the stored bytes. */
export function RepublishDialog({ of, log, ...others }: Props & { log: Record<string, string> }) {
  const { body, fault } = useLog<LogRecord>('cat', { ...log, from: `${of.lsn}`, to: `${of.lsn}`, 'decode-as': '' });
  const stored = body?.find(({ offset }) => offset === of.offset);
  if (stored) return <StoredDialog of={stored} {...others} />;
  return body || fault ? (
    <Dialog title="Publish again" onClose={others.onClose}>
      <p class="fault">{fault || 'The message is no longer in the log.'}</p>
    </Dialog>
  ) : null;
}

function StoredDialog({ of, group, onClose }: Props) {
  const message = messageOf(of);
  const { exchange, routing_key } = message;
  const publish = ({ key, ...fields }: Record<string, string>) => {
    const keyed = key !== routing_key.replace(/[\r\n]/g, '') && { routing_key: key };
    return {
      method: 'POST',
      path: `/api/exchanges${path(of.vhost ?? '/', exchange || 'amq.default')}/republish?${new URLSearchParams({ group })}`,
      body: { record: of.lsn, offset: of.offset, ...editOf(message, fields), ...keyed },
    };
  };
  return (
    <PlanDialog live title="Publish again" action={publish} submit="Publish" onClose={onClose}>
      <Field label={exchange ? 'Routing key' : 'Queue'} name="key" value={routing_key} mono />
      <EditFields of={message} whole />
      <p class="hint">An edited message is deduplicated like any new one.</p>
    </PlanDialog>
  );
}
