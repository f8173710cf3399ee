// The fields that say where moved or replayed messages go.
import { useState } from 'preact/hooks';
import { topicHint } from '../topic';
import { Field } from './dialog';

/** Way is the kind of destination, by its field name in the API. */
export type Way = 'to_queue' | 'to_exchange' | 'to_origin';

interface Props<W extends string> {
  ways: [way: W, text: string][];
  way: W;
  onWay: (way: W) => void;
}

export function Destination<W extends string>({ ways, way, onWay }: Props<W>) {
  return (
    <>
      <fieldset>
        <legend>Destination</legend>
        {ways.map(([value, text]) => (
          <label key={value}>
            <input type="radio" name="way" value={value} checked={value === way} onChange={() => onWay(value)} /> {text}
          </label>
        ))}
      </fieldset>
      {way === 'to_queue' && <Field label="Queue" name="to" required />}
      {way === 'to_exchange' && <ExchangeFields />}
    </>
  );
}

function ExchangeFields() {
  const [exchange, setExchange] = useState('');
  return (
    <>
      <Field label="Exchange" name="to" required onInput={setExchange} />
      <Field
        label="Routing key"
        name="key"
        mono
        hint={`Leave empty to keep each message's routing key. ${topicHint(exchange)}`}
      />
    </>
  );
}

/** destinationOf turns the fields into those of the API request. */
export function destinationOf(way: Way, fields: Record<string, string>): Record<string, unknown> {
  if (way === 'to_origin') return { to_origin: true };
  return { [way]: fields.to, ...(way === 'to_exchange' && fields.key ? { routing_key: fields.key } : {}) };
}
