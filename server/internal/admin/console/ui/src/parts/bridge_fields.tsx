// What the forms of shovels and upstreams share.
import { path } from '../api';
import type { Bridge } from '../types';
import { Field, HostField } from './dialog';

export type Fields = Record<string, string>;

/** Parameter has the settings of a bridge. */
export interface Parameter {
  vhost: string;
  name: string;
  value: Record<string, unknown>;
}

const components = { shovel: 'shovel', upstream: 'federation-upstream' };

const masked = '****'; // a password that the user may not see

export const parameterPath = ({ kind, vhost, name }: Pick<Bridge, 'kind' | 'vhost' | 'name'>) =>
  `/api/parameters${path(components[kind], vhost, name)}`;

export const NameFields = () => (
  <div class="fields">
    <Field label="Name" name="name" required />
    <HostField />
  </div>
);

/** partsOf splits a URI that names a user. The password keeps its escapes. */
function partsOf(uri: unknown) {
  const [, start, password, host, rest] = `${uri}`.match(/^(\w+:\/\/[^:@/]+)(?::([^/?]*))?@([^/?]*)(.*)$/) ?? [];
  return typeof uri === 'string' && start ? { start, password, host, rest } : undefined;
}

interface LoginProps {
  name: string; // the key of the URI
  label: string;
  stored: unknown;
  hint?: string;
}

/** LoginFields shows a URI without its password. A list of URIs is left to the other settings. */
export function LoginFields({ name, label, stored, hint = '' }: LoginProps) {
  const parts = partsOf(stored);
  return (
    <div class="fields">
      <Field
        label={`${label} URI`}
        name={name}
        value={parts ? `${parts.start}@${parts.host}${parts.rest}` : typeof stored === 'string' ? stored : ''}
        mono
        hint={Array.isArray(stored) ? 'Replaces the list in the other settings.' : `For example amqps://user@host/vhost. ${hint}`}
      />
      <Field
        label={`${label} password`}
        name={`${name}-password`}
        type="password"
        hint={
          parts?.password === masked
            ? 'Enter it again, since another user has set it.'
            : parts?.password
              ? 'Leave it empty to keep the password.'
              : ''
        }
      />
    </div>
  );
}

/** uriOf reads LoginFields. The stored password is kept only for the same user at the same host. */
export function uriOf(fields: Fields, name: string, stored: unknown): string {
  const [uri = '', typed = ''] = [fields[name], fields[`${name}-password`]];
  const [parts, old] = [partsOf(uri), partsOf(stored)];
  if (!parts || parts.password !== undefined) {
    if (typed) throw new Error('A password needs a URI with a user and no password, as in amqps://user@host/vhost.');
    return uri;
  }
  if (!typed && old?.password && (old.start !== parts.start || old.host !== parts.host))
    throw new Error('Enter the password, because the user or host has changed.');
  const password = typed ? encodeURIComponent(typed) : old?.password;
  return password === undefined ? uri : `${parts.start}:${password}@${parts.host}${parts.rest}`;
}

/** OtherSettings has the keys of a parameter that no other field shows. */
export function OtherSettings({ of = {}, shown, hint }: { of: Parameter['value'] | undefined; shown: string[]; hint: string }) {
  const others = Object.entries(of).filter(([key, value]) => !shown.includes(key) || typeof value !== 'string' || !value);
  return (
    <Field
      label="Other settings"
      name="settings"
      value={others.length > 0 ? JSON.stringify(Object.fromEntries(others), null, 2) : ''}
      rows={Math.min(others.length, 4) + 2}
      mono
      hint={`A JSON object. Common keys: ${hint}.`}
    />
  );
}
