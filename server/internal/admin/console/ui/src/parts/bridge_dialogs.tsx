import { useState } from 'preact/hooks';
import { create, Failure, path, reason, send } from '../api';
import { parseObject } from '../exact';
import type { Bridge, Policy } from '../types';
import { Dialog, Field, HostField } from './dialog';

type Fields = Record<string, string>;

const components = { shovel: 'shovel', upstream: 'federation-upstream' };
const parameter = (kind: Bridge['kind'], vhost: string, name: string) => `/api/parameters${path(components[kind], vhost, name)}`;

/** An upstream is turned on by a policy for each of these. They have the same names as with 'millrace bridge add upstream'. */
const targets = ['exchanges', 'queues'];
const policyName = (name: string, target: string) => `federate-${name}-${target}`;
const policy = (vhost: string, name: string, target: string) => `/api/policies${path(vhost, policyName(name, target))}`;

/** withPassword puts a password into a URI that names a user. */
function withPassword(uri: string, password: string | undefined): string {
  if (!password) return uri;
  const [, start, rest] = uri.match(/^(\w+:\/\/[^:@/]+)(@.*)$/) ?? [];
  if (!start) throw new Error('A password needs a URI with a user and no password, as in amqps://user@host/vhost.');
  return `${start}:${encodeURIComponent(password)}${rest}`;
}

const Login = ({ prefix, label, hint }: { prefix: string; label: string; hint?: string }) => (
  <div class="fields">
    <Field
      label={`${label} URI`}
      name={`${prefix}-uri`}
      mono
      required={!hint}
      hint={`For example amqps://user@host/vhost. ${hint ?? ''}`}
    />
    <Field label={`${label} password`} name={`${prefix}-password`} type="password" />
  </div>
);

const Settings = ({ hint }: { hint: string }) => (
  <Field label="Other settings" name="settings" rows={2} mono hint={`A JSON object. Common keys: ${hint}.`} />
);

const kindsOfEnd: [string, string][] = [
  ['queue', 'Queue'],
  ['exchange', 'Exchange'],
  ['address', 'AMQP 1.0 address'],
];

function EndFields({ prefix, label }: { prefix: string; label: string }) {
  const [kind, setKind] = useState('queue');
  return (
    <>
      <div class="fields">
        <Field label={`${label} type`} name={`${prefix}-kind`} value={kind} options={kindsOfEnd} onInput={setKind} />
        <Field label={`${label} name`} name={`${prefix}-name`} required />
        {kind === 'exchange' && <Field label={`${label} routing key`} name={`${prefix}-key`} />}
      </div>
      <Login prefix={prefix} label={label} hint="Leave it empty for this broker." />
    </>
  );
}

/** endOf returns the keys of a shovel's source or destination. */
function endOf(fields: Fields, prefix: string) {
  const [kind, name, key, uri, password] = ['kind', 'name', 'key', 'uri', 'password'].map((part) => fields[`${prefix}-${part}`]);
  return {
    [`${prefix}-uri`]: withPassword(uri || `amqp://${path(fields.vhost ?? '/')}`, password),
    [`${prefix}-protocol`]: kind === 'address' ? 'amqp10' : undefined,
    [`${prefix}-${kind}`]: name,
    [`${prefix}-exchange-key`]: key || undefined,
  };
}

export function ShovelDialog({ onClose }: { onClose: () => void }) {
  const save = async (fields: Fields) => {
    const { name = '', vhost = '/', settings } = fields;
    const value = { ...endOf(fields, 'src'), ...endOf(fields, 'dest'), ...parseObject(settings, 'Other settings') };
    await create(parameter('shovel', vhost, name), `Shovel "${name}"`, { value });
    return 'Shovel created.';
  };
  return (
    <Dialog title="New shovel" submit="Create" act={save} onClose={onClose}>
      <div class="fields">
        <Field label="Name" name="name" required />
        <HostField />
      </div>
      <EndFields prefix="src" label="Source" />
      <EndFields prefix="dest" label="Destination" />
      <Settings hint="src-prefetch-count, reconnect-delay, ack-mode, src-delete-after" />
    </Dialog>
  );
}

/** replaceable reports whether a policy of an upstream is missing, or does nothing but apply that upstream. */
async function replaceable(vhost: string, name: string, target: string): Promise<boolean> {
  const all = await send<Policy[]>('GET', `/api/policies${path(vhost)}`);
  const found = all?.find((one) => one.name === policyName(name, target));
  return Object.entries(found?.definition ?? {}).every(
    ([key, value]) => key === 'additive' || (key === 'federation-upstream' && value === name),
  );
}

/** federate sets a policy of an upstream. It is additive, so that it displaces no other policy. */
async function federate(vhost: string, name: string, target: string, pattern: string) {
  if (!(await replaceable(vhost, name, target))) throw new Error(`"${policyName(name, target)}" exists with other settings.`);
  const definition = { 'federation-upstream': name, additive: true };
  await send('PUT', policy(vhost, name, target), { pattern, 'apply-to': target, definition });
}

export function UpstreamDialog({ onClose }: { onClose: () => void }) {
  const save = async (fields: Fields) => {
    const { name = '', vhost = '/', settings } = fields;
    const uri = withPassword(fields['upstream-uri'] ?? '', fields['upstream-password']);
    const value = { uri, ...parseObject(settings, 'Other settings') };
    await create(parameter('upstream', vhost, name), `Upstream "${name}"`, { value });
    try {
      for (const target of targets) {
        const pattern = fields[target];
        if (pattern) await federate(vhost, name, target, pattern);
      }
    } catch (failed) {
      await deleteBridge({ kind: 'upstream', vhost, name }); // so that the corrected form can be sent again
      throw new Error(`The policy was refused: ${reason(failed)}`);
    }
    return 'Upstream created.';
  };
  return (
    <Dialog title="New upstream" submit="Create" act={save} onClose={onClose}>
      <div class="fields">
        <Field label="Name" name="name" required />
        <HostField />
      </div>
      <Login prefix="upstream" label="Upstream" />
      <div class="fields">
        <Field label="Federate exchanges" name="exchanges" mono hint="A regular expression for names." />
        <Field label="Federate queues" name="queues" mono hint="A regular expression for names." />
      </div>
      <p class="hint">Each expression becomes an additive policy: an exchange or queue keeps its other policy.</p>
      <Settings hint="max-hops, prefetch-count, expires, message-ttl" />
    </Dialog>
  );
}

/** deleteBridge also deletes the policies of an upstream, unless they have been given other settings. */
export async function deleteBridge({ kind, vhost, name }: Pick<Bridge, 'kind' | 'vhost' | 'name'>): Promise<string> {
  for (const target of kind === 'upstream' ? targets : []) {
    try {
      if (await replaceable(vhost, name, target)) await send('DELETE', policy(vhost, name, target));
    } catch (failed) {
      if (!(failed instanceof Failure) || failed.status !== 404) throw failed;
    }
  }
  await send('DELETE', parameter(kind, vhost, name));
  return kind === 'shovel' ? 'Shovel deleted.' : 'Upstream deleted.';
}
