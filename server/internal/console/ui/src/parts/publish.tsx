import { path, send } from '../api';
import { topicHint } from '../topic';
import type { Message } from '../types';
import { Dialog, Field, table } from './dialog';

interface Props {
  vhost: string;
  exchange: string; // empty for the default exchange
  routingKey: string;
  like?: Message; // prefills the form
  onClose: () => void;
}

export function PublishDialog({ vhost, exchange, routingKey, like, onClose }: Props) {
  const publish = async ({ key = '', body, type, headers, mode }: Record<string, string>) => {
    const properties: Record<string, unknown> = { delivery_mode: Number(mode), headers: table(headers, 'Headers') };
    if (type) properties.content_type = type;
    const to = `/api/exchanges${path(vhost, exchange || 'amq.default')}/publish`;
    const done = await send<{ routed: boolean }>('POST', to, {
      properties,
      routing_key: key,
      payload: body,
      payload_encoding: 'string',
    });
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
      <Field label="Body" name="body" rows={6} mono value={like?.payload ?? ''} />
      <div class="fields">
        <Field label="Content type" name="type" value={`${like?.properties.content_type ?? (like ? '' : 'application/json')}`} />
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
      <Field
        label="Headers"
        name="headers"
        rows={2}
        mono
        value={like?.properties.headers ? JSON.stringify(like.properties.headers) : ''}
        hint={'JSON, for example {"tenant": "north"}'}
      />
    </Dialog>
  );
}
