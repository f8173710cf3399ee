import { path, send } from '../api';
import { exactNumber, parseObject } from '../exact';
import { topicHint } from '../topic';
import { Dialog, Field } from './dialog';

interface Props {
  vhost: string;
  exchange: string; // empty for the default exchange
  routingKey: string;
  onClose: () => void;
}

/** moreProperties are the fields under "More properties", by their names in the API. */
const moreProperties: { name: string; label: string; hint?: string; type?: 'number' }[] = [
  { name: 'message_id', label: 'Message id' },
  { name: 'correlation_id', label: 'Correlation id' },
  { name: 'reply_to', label: 'Reply to' },
  { name: 'type', label: 'Type' },
  { name: 'priority', label: 'Priority', hint: 'From 0 to 255.', type: 'number' },
  { name: 'expiration', label: 'Expiration', hint: 'In milliseconds.' },
  { name: 'timestamp', label: 'Timestamp', hint: 'In seconds since 1970.', type: 'number' },
  { name: 'content_encoding', label: 'Content encoding' },
  { name: 'user_id', label: 'User id', hint: 'The broker checks it against your login.' },
  { name: 'app_id', label: 'App id' },
  { name: 'cluster_id', label: 'Cluster id' },
];

export function PublishDialog({ vhost, exchange, routingKey, onClose }: Props) {
  const publish = async ({ key = '', body, encoding, content_type, headers, mode, ...more }: Record<string, string>) => {
    const properties: Record<string, unknown> = { delivery_mode: Number(mode), headers: parseObject(headers, 'Headers') };
    if (content_type) properties.content_type = content_type;
    for (const { name, type } of moreProperties) if (more[name]) properties[name] = type ? exactNumber(more[name]) : more[name];
    const shard = new URLSearchParams({ queue: exchange ? '' : key });
    const message = { properties, routing_key: key, payload: body, payload_encoding: encoding };
    const done = await send<{ routed: boolean }>(
      'POST',
      `/api/exchanges${path(vhost, exchange || 'amq.default')}/publish?${shard}`,
      message,
    );
    if (!done?.routed) throw new Error('Message published, but not routed: no binding matches.');
    return 'Message published.';
  };
  return (
    <Dialog
      title={exchange ? 'Publish to the exchange' : 'Publish to the queue'}
      submit="Publish"
      act={publish}
      onClose={onClose}
    >
      {exchange ? (
        <Field label="Routing key" name="key" value={routingKey} mono hint={topicHint(exchange)} />
      ) : (
        <input type="hidden" name="key" value={routingKey} />
      )}
      <Field label="Body" name="body" rows={6} mono />
      <div class="fields">
        <Field label="Content type" name="content_type" value="application/json" />
        <Field
          label="Delivery mode"
          name="mode"
          value="2"
          options={[
            ['2', 'persistent'],
            ['1', 'transient (lost on restart)'],
          ]}
        />
      </div>
      <Field label="Headers" name="headers" rows={2} mono hint={'JSON, for example {"tenant": "north"}'} />
      <details class="more">
        <summary>More properties</summary>
        <div class="fields">
          {moreProperties.map((field) => (
            <Field key={field.name} {...field} />
          ))}
          <Field label="Body is" name="encoding" value="string" options={[['string', 'text'], 'base64']} />
        </div>
      </details>
    </Dialog>
  );
}
