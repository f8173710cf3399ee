import { useState } from 'preact/hooks';
import { ifNew, path } from '../api';
import { parseObject } from '../exact';
import { type Fields, LoginFields, NameFields, OtherSettings, type Parameter, parameterPath, uriOf } from './bridge_fields';
import { Field } from './dialog';
import type { Stored } from './editor';
import { PlanDialog } from './plan';
import { visible } from './text';

type End = 'src' | 'dest';

const kinds: [string, string][] = [
  ['queue', 'Queue'],
  ['exchange', 'Exchange'],
  ['address', 'AMQP 1.0 address'],
];

const localURI = (vhost: string) => `amqp://${path(vhost)}`;

const kindOf = (end: End, of: Parameter | undefined) => kinds.find(([kind]) => of?.value[`${end}-${kind}`])?.[0] ?? 'queue';

/** shownKeys are the keys of an end that its fields show. */
function shownKeys(end: End, of: Parameter | undefined): string[] {
  const kind = kindOf(end, of);
  const more = { exchange: ['exchange-key'], address: ['protocol'] }[kind] ?? [];
  return ['uri', kind, ...more].map((key) => `${end}-${key}`);
}

/** ShovelDialog edits a shovel, or creates one if none is given. */
export function ShovelDialog({ stored, onClose }: { stored?: Stored<Parameter>; onClose: () => void }) {
  const of = stored?.body;
  const action = (fields: Fields) => {
    const { name = '', vhost = '/' } = of ?? fields;
    const value = {
      'src-uri': localURI(vhost),
      'dest-uri': localURI(vhost),
      ...parseObject(fields.settings, 'Other settings'),
      ...keysOf('src', fields, of),
      ...keysOf('dest', fields, of),
    };
    return {
      method: 'PUT',
      path: parameterPath({ kind: 'shovel', vhost, name }),
      headers: stored?.headers ?? ifNew,
      body: { value },
    };
  };
  return (
    <PlanDialog
      title={of ? `Edit ${visible(of.name)}` : 'New shovel'}
      submit={of ? 'Save' : 'Create'}
      action={action}
      done={of ? 'Shovel saved.' : 'Shovel created.'}
      onClose={onClose}
    >
      {!of && <NameFields />}
      <EndFields end="src" label="Source" of={of} />
      <EndFields end="dest" label="Destination" of={of} />
      <OtherSettings
        of={of?.value}
        shown={[...shownKeys('src', of), ...shownKeys('dest', of)]}
        hint="src-prefetch-count, reconnect-delay, ack-mode, src-delete-after"
      />
    </PlanDialog>
  );
}

function EndFields({ end, label, of }: { end: End; label: string; of: Parameter | undefined }) {
  const storedKind = kindOf(end, of);
  const [kind, setKind] = useState(storedKind);
  const stored = (key: string) => `${of?.value[`${end}-${key}`] ?? ''}`;
  const uri = of?.value[`${end}-uri`];
  return (
    <>
      <div class="fields">
        <Field label={`${label} type`} name={`${end}-kind`} value={kind} options={kinds} onInput={setKind} />
        <Field label={`${label} name`} name={`${end}-name`} value={stored(storedKind)} required={!of || !!stored(storedKind)} />
        {kind === 'exchange' && <Field label={`${label} routing key`} name={`${end}-key`} value={stored('exchange-key')} />}
      </div>
      <LoginFields
        name={`${end}-uri`}
        label={label}
        stored={of && uri === localURI(of.vhost) ? '' : uri}
        hint="Leave it empty for this broker."
      />
    </>
  );
}

/** keysOf reads EndFields, and leaves out the empty ones. */
function keysOf(end: End, fields: Fields, of: Parameter | undefined) {
  const kind = fields[`${end}-kind`] ?? '';
  const keys = {
    uri: uriOf(fields, `${end}-uri`, of?.value[`${end}-uri`]),
    protocol: kind === 'address' && 'amqp10',
    [kind]: fields[`${end}-name`],
    'exchange-key': fields[`${end}-key`],
  };
  return Object.fromEntries(Object.entries(keys).flatMap(([key, value]) => (value ? [[`${end}-${key}`, value]] : [])));
}
