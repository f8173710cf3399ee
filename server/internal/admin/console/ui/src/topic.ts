// MQTT topics. The API takes them with slashes wherever it takes a routing key for the MQTT exchange.
import type { Binding } from './types';

/** topicHint is a hint for routing key fields, empty except on the MQTT exchange. */
export const topicHint = (exchange: string): string =>
  exchange === 'amq.topic' ? 'MQTT topics can be typed with slashes, for example plant/7/temperature.' : '';

/** bindingKeyOf returns the key to show for a binding, and its other arguments. A binding of an MQTT filter shows that filter. */
export function bindingKeyOf({ routing_key, arguments: all }: Binding): { key: string; others: string } {
  const { 'x-mqtt-filter': filter, ...others } = all;
  return {
    key: typeof filter === 'string' ? filter : routing_key,
    others: Object.keys(others).length > 0 ? JSON.stringify(others) : '',
  };
}

/** filterExpression converts a topic filter to a regular expression. It returns undefined if the text has no wildcard. */
export function filterExpression(filter: string): string | undefined {
  const levels = filter.split('/');
  const multiLevel = levels.at(-1) === '#';
  if (!multiLevel && !levels.includes('+')) return undefined;
  if (multiLevel) levels.pop();
  if (levels.length === 0) return '^';
  const patterns = levels.map((level) => (level === '+' ? '[^/]*' : level.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&')));
  return `^${patterns.join('/')}${multiLevel ? '(/|$)' : '$'}`;
}
