// The logged-in user and the selected virtual host.
import { createContext } from 'preact';
import { useContext } from 'preact/hooks';
import { path } from './api';

export interface Scope {
  user: string;
  tags: string[];
  vhost: string; // empty for all virtual hosts
  hosts: string[];
  groups: number; // raft groups, as far as the user can tell
}

export const ScopeContext = createContext<Scope>({ user: '', tags: [], vhost: '', hosts: [], groups: 1 });
export const useScope = () => useContext(ScopeContext);

const any = (scope: Scope, ...tags: string[]) => tags.some((tag) => scope.tags.includes(tag));
export const mayAdminister = (scope: Scope) => any(scope, 'administrator');
export const mayMonitor = (scope: Scope) => any(scope, 'administrator', 'monitoring');
export const mayReadLog = mayAdminister; // the log has the messages of all virtual hosts
export const maySetPolicies = (scope: Scope) => any(scope, 'administrator', 'policymaker');
export const maySeeBridges = (scope: Scope) => mayMonitor(scope) || maySetPolicies(scope);

/** listOf returns the API path of a list, for the selected virtual host or for all. */
export const listOf = (what: string, { vhost }: Scope): string => `/api/${what}${vhost ? path(vhost) : ''}`;

/** hostsOf returns the virtual hosts that a list covers. rows are given only if they are the whole list. */
export function hostsOf({ hosts }: Scope, vhost: string, rows?: { vhost?: string }[]): string[] {
  if (vhost) return [vhost];
  const listed = [...new Set(rows?.flatMap((row) => row.vhost ?? []))].sort();
  return listed.length > 0 ? listed : hosts;
}
