// The fields that say from where moved or replayed messages come, and where they go.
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

/** destinationOf turns the fields into those of the API request. It returns undefined until the user has named a destination. */
export function destinationOf(way: Way, { to, key }: Record<string, string>): object | undefined {
  if (way === 'to_origin') return { to_origin: true };
  return to ? { [way]: to, ...(way === 'to_exchange' && key && { routing_key: key }) } : undefined;
}

/** numberOf reads an optional limit or rate. It refuses 0, which the API would take for no limit. */
export function numberOf(text: string | undefined, what: string): number | undefined {
  if (text && !(Number(text) >= 1)) throw new Error(`The ${what} must be at least 1.`);
  return text ? Number(text) : undefined;
}

/** HostChoice is the field vhost of an action on a list. If the list covers several virtual hosts, it is empty until the user chooses. */
export const HostChoice = ({ of }: { of: string[] }) =>
  of.length === 1 ? (
    <input type="hidden" name="vhost" value={of[0]} />
  ) : (
    <Field
      label="Virtual host"
      name="vhost"
      options={[['', 'Choose…'], ...of]}
      hint="The list covers several. This acts on one at a time."
      required
    />
  );
