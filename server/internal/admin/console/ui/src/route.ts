// The URL after # selects the page. It has the same form as in RabbitMQ's management UI, so existing links keep working.
import { useLayoutEffect, useState } from 'preact/hooks';
import { path } from './api';

export interface Route {
  parts: string[];
  query: URLSearchParams;
}

/** href is the address of a page, such as href('queues', '/', 'orders'). */
export function href(...parts: string[]): string {
  return `#${path(...parts)}`;
}

/** tried links to an exchange's page and tests a routing key there. */
export function tried(vhost: string, exchange: string, key: string): string {
  return `${href('exchanges', vhost, exchange || 'amq.default')}?${new URLSearchParams({ try: 'key', key })}`;
}

function current(): Route {
  const [address = '', query] = location.hash.replace(/^#\/?/, '').split('?');
  return { parts: address.split('/').map(decoded), query: new URLSearchParams(query) };
}

function decoded(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part; // a literal %
  }
}

export function useRoute(): Route {
  const [route, change] = useState(current);
  // An ordinary effect runs after the next paint, and would miss a change before it.
  useLayoutEffect(() => {
    const follow = () => change(current());
    addEventListener('hashchange', follow);
    return () => removeEventListener('hashchange', follow);
  }, []);
  return route;
}

/** setQuery stores the page's state in the URL, so that it survives a reload and can be shared. */
export function setQuery(changes: Record<string, string>): void {
  const { query } = current();
  for (const [name, value] of Object.entries(changes)) {
    if (value) query.set(name, value);
    else query.delete(name);
  }
  const [address] = location.hash.split('?');
  const text = query.toString();
  history.replaceState(null, '', `${address || '#/'}${text ? `?${text}` : ''}`);
  dispatchEvent(new HashChangeEvent('hashchange'));
}

export function go(to: string): void {
  location.hash = to;
}

/** queryOf encodes the values that are not empty. */
export const queryOf = (values: Record<string, string>): string =>
  `${new URLSearchParams(Object.entries(values).filter(([, value]) => value))}`;

/** searchFor is the address of a search. q is the text of the search box. */
export const searchFor = (query: Record<string, string>): string => `${href('search')}?${queryOf(query)}`;
