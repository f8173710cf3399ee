// Formatting of numbers and times.
import type { Stats } from './types';

const whole = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat('en', { notation: 'compact', maximumFractionDigits: 2 });

/** count formats a number in full. */
export function count(n: number | undefined): string {
  return n === undefined ? '–' : whole.format(n);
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

/** bytes returns a number and its unit. */
export function bytes(n: number): [string, string] {
  const units = ['B', 'KB', 'MB', 'GB', 'TB', 'PB'];
  let unit = 0;
  for (; n >= 1000 && unit < units.length - 1; unit++) n /= 1000;
  return [n < 10 && unit > 0 ? n.toFixed(1) : n.toFixed(0), units[unit] as string];
}

export const size = (n: number): string => bytes(n).join(' ');

/** dateTime formats ms since 1970 as local time, with the date unless it is today. */
export function dateTime(at: number): string {
  const time = new Date(at);
  const clock = time.toLocaleTimeString('en-GB');
  if (time.toDateString() === new Date().toDateString()) return clock;
  return `${time.toLocaleDateString('en-GB', { day: 'numeric', month: 'short' })} ${clock}`;
}

/** duration formats seconds in the two largest units. */
export function duration(seconds: number): string {
  if (seconds < 1) return `${Math.round(seconds * 1000)} ms`;
  if (seconds < 10) return `${seconds.toFixed(1)} s`;
  const units: [string, number][] = [
    ['d', 86400],
    ['h', 3600],
    ['min', 60],
    ['s', 1],
  ];
  const first = units.findIndex(([, length]) => seconds >= length);
  let left = Math.round(seconds);
  const shown: string[] = [];
  for (const [unit, length] of units.slice(first, first + 2)) {
    const n = Math.floor(left / length);
    left -= n * length;
    if (n > 0 || shown.length === 0) shown.push(`${n} ${unit}`);
  }
  return shown.join(' ');
}

export const counted = (n: number, one: string, many = `${one}s`): string => `${count(n)} ${n === 1 ? one : many}`;
