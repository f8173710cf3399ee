import { setQuery, useRoute } from '../route';
import { mayReadLog, useScope } from '../scope';
import { withZone } from '../zone';

/** useMoment returns the time or record number in the URL that the page shows, or an empty string for now. */
export const useMoment = (): string => withZone(useRoute().query.get('at') ?? '');

/** openMoment shows the page as of a time, in ms since 1970. */
export const openMoment = (at: number) => setQuery({ at: new Date(at).toISOString() });

/** timeOfMoment returns ms since 1970, or undefined for now and for other forms, such as a record number. */
export function timeOfMoment(moment: string): number | undefined {
  const time = Date.parse(moment);
  return moment.includes('T') && !Number.isNaN(time) ? time : undefined;
}

/** AsOf chooses the moment. */
export function AsOf() {
  const at = useMoment();
  if (!mayReadLog(useScope())) return null;
  return (
    <span class={at ? 'as-of past' : 'as-of'}>
      <MomentField label="As of" value={at} onChange={(chosen) => setQuery({ at: chosen })} />
      {at && (
        <button type="button" class="btn small" onClick={() => setQuery({ at: '' })}>
          Back to now
        </button>
      )}
    </span>
  );
}

interface Props {
  label: string;
  value: string;
  onChange: (moment: string) => void;
}

/** MomentField is an input for a time. onChange gets it in RFC 3339, or an empty string. */
export function MomentField({ label, value, onChange }: Props) {
  return (
    <label>
      {label}{' '}
      <input
        type="datetime-local"
        step="1"
        value={value && localTime(value)}
        onChange={({ currentTarget: { value } }) => onChange(value && new Date(value).toISOString())}
      />
    </label>
  );
}

/** localTime formats a moment for a datetime-local input. */
function localTime(moment: string): string {
  const time = timeOfMoment(moment);
  if (time === undefined) return '';
  return new Date(time - new Date(time).getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
}
