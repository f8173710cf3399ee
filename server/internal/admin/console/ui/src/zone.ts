// The console shows times in the browser's time zone, so it reads them in that zone too. The broker would use its own.
import { dateTime } from './format';

/** zoneless matches a date, a time of day or both, as the Go package timeflag reads them. */
const zoneless =
  /^(?:(today|yesterday|(\d{4})[-/](\d\d?)[-/](\d\d?))(?:[t ] *|$))?(?:(\d\d?):(\d\d)(?::\d\d(?:[.,]\d+)?)?(?: ?([ap])m)?)?$/;

/** withZone adds the browser's offset at that time to a time without a zone. Ages, record numbers and other texts stay as they are. */
export function withZone(typed: string): string {
  const text = typed.trim();
  const [, date, year, month, day, hour, minute, half] = text.toLowerCase().match(zoneless) ?? [];
  if (!date && !hour) return text;
  const time = year ? new Date(Number(year), Number(month) - 1, Number(day)) : new Date();
  if (date === 'yesterday') time.setDate(time.getDate() - 1);
  time.setHours(half ? (Number(hour) % 12) + (half === 'p' ? 12 : 0) : Number(hour ?? 0), Number(minute ?? 0));
  const west = time.getTimezoneOffset();
  const offset = new Date(Math.abs(west) * 60_000).toISOString().slice(11, 16);
  return `${text}${hour ? '' : ' '}${west > 0 ? '-' : '+'}${offset}`;
}

/** withLocalTimes rewrites the UTC times in a text of the broker. Quoted names and values stay as they are. */
export const withLocalTimes = (text: string): string =>
  text.replace(/"(?:[^"\\]|\\.)*"|'[^']*'|(?<= )(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z)/g, (quoted, time?: string) =>
    time ? dateTime(Date.parse(time)) : quoted,
  );
