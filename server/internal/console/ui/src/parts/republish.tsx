import { type LogRecord, messageOf } from '../log';
import { Dialog, Field } from './dialog';
import { exactTable, publishTo } from './publish';

type Table = Record<string, unknown>;

/** changes returns the entries that are new or different, and the names of those that are gone. */
function changes(before: Table, after: Table): [Table, string[]] {
  const set = Object.entries(after).filter(([name, value]) => JSON.stringify(value) !== JSON.stringify(before[name]));
  return [Object.fromEntries(set), Object.keys(before).filter((name) => !Object.hasOwn(after, name))];
}

/** asTyped has the line breaks that a text area returns. */
const asTyped = (text: string) => text.replace(/\r\n?/g, '\n');

/** RepublishDialog sends only what the user has edited. The broker takes the rest from the log, byte for byte. */
export function RepublishDialog({ of, group, onClose }: { of: LogRecord; group: string; onClose: () => void }) {
  const { exchange, routing_key, payload, payload_encoding, properties: all } = messageOf(of);
  const { headers: shown, ...properties } = all;
  // These two only describe what other protocols have stored.
  const { 'x-amqp-1.0': _sections, 'x-native': _native, ...headers } = (shown ?? {}) as Table;
  const publish = async ({ key, body = '', ...fields }: Record<string, string>) => {
    const [setProperties, remove_properties] = changes(properties, exactTable(fields.properties, 'Properties'));
    const [setHeaders, remove_headers] = changes(headers, exactTable(fields.headers, 'Headers'));
    if (Object.keys(setHeaders).length > 0) setProperties.headers = setHeaders;
    return publishTo(
      of.vhost ?? '/',
      exchange,
      'republish',
      {
        record: of.lsn,
        offset: of.offset,
        properties: setProperties,
        remove_properties,
        remove_headers,
        ...(key !== routing_key.replace(/[\r\n]/g, '') && { routing_key: key }),
        ...(asTyped(body) !== asTyped(payload) && { payload: body, payload_encoding }),
      },
      { group },
    );
  };
  return (
    <Dialog title="Publish again" submit="Publish" act={publish} onClose={onClose}>
      <Field label={exchange ? 'Routing key' : 'Queue'} name="key" value={routing_key} mono />
      <Field label={payload_encoding === 'base64' ? 'Body (base64)' : 'Body'} name="body" rows={6} mono value={payload} />
      <Field label="Properties" name="properties" rows={3} mono value={JSON.stringify(properties)} />
      <Field
        label="Headers"
        name="headers"
        rows={3}
        mono
        value={JSON.stringify(headers)}
        hint="Whatever you do not edit stays exactly as it was. An edited message is deduplicated like any new one."
      />
    </Dialog>
  );
}
