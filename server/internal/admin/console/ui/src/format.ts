// Formatting of numbers and times. Sizes and durations are spelled as by the Go package internal/units.
import type { Stats } from './types';

const whole = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat('en', { notation: 'compact', maximumFractionDigits: 2 });

/** count formats a number in full. */
export function count(n: number | undefined): string {
  return n === undefined ? '–' : whole.format(`${n}`); // as a text, an integer above 2^53 stays exact
}

/** brief abbreviates large numbers: 1.92M. */
export function brief(n: number): string {
  return n < 1_000_000 ? whole.format(n) : short.format(n);
}

/** perSecond formats a rate, with a decimal below 10. */
export function perSecond(rate: number | undefined): string {
  if (!rate || Math.abs(rate) < 0.0005) return '0';
  if (Math.abs(rate) < 0.1) return rate.toPrecision(1);
  return Math.abs(rate) < 10 ? rate.toFixed(1) : whole.format(rate);
}

/** outRate is the number of messages per second that consumers ack, automatic acks included. */
export const outRate = (stats: Stats | undefined): number =>
  (stats?.ack_details?.rate ?? 0) + (stats?.deliver_no_ack_details?.rate ?? 0) + (stats?.get_no_ack_details?.rate ?? 0);

/** size formats bytes in decimal units: 512 B, 1.5 kB, 268 MB. */
export function size(n: number): string {
  const units = ['B', 'kB', 'MB', 'GB', 'TB', 'PB'];
  let unit = 0;
  for (; n >= 999.5 && unit < units.length - 1; unit++) n /= 1000;
  return `${n.toFixed(unit > 0 && n < 99.95 ? 1 : 0)} ${units[unit]}`;
}

/** dateTime formats ms since 1970 as local time, with the date unless it is today. */
export function dateTime(at: number): string {
  const time = new Date(at);
  const clock = time.toLocaleTimeString('en-GB');
  if (time.toDateString() === new Date().toDateString()) return clock;
  return `${time.toLocaleDateString('en-GB', { day: 'numeric', month: 'short' })} ${clock}`;
}

const [second, minute, hour, day] = [1000, 60_000, 3_600_000, 86_400_000];

/** duration rounds seconds to at most two units: 250ms, 1.5s, 1m30s, 2d3h. */
export function duration(seconds: number): string {
  const exact = Math.max(seconds * second, 0); // the browser's clock may be behind the broker's
  const step = exact < second ? 1 : exact < 10 * second ? 100 : exact < hour ? second : exact < day ? minute : hour;
  const ms = Math.round(exact / step) * step;
  if (ms < second) return ms ? `${ms}ms` : '0s';
  const parts = {
    d: Math.floor(ms / day),
    h: Math.floor((ms % day) / hour),
    m: Math.floor((ms % hour) / minute),
    s: (ms % minute) / second,
  };
  return Object.entries(parts)
    .map(([unit, n]) => (n ? n + unit : ''))
    .join('');
}

export const counted = (n: number, one: string, many = `${one}s`): string => `${count(n)} ${n === 1 ? one : many}`;

/** age is the time since an RFC 3339 time. */
export const age = (since: string): string => duration(Math.max(Date.now() - Date.parse(since), 0) / 1000);
