import type { Undecoded } from '../decoding';
import { counted } from '../format';
import { timeOf } from '../log';
import { visible } from './text';

/** Gap is the field history_gap of an answer whose range begins before the history does. */
export interface Gap {
  complete_since: string;
  no_start?: boolean; // the selection asks only for what the history has
  cold_left_out?: boolean;
}

const isIncomplete = (gap: Gap) => !gap.no_start || gap.cold_left_out;

export const gapText = (gap: Gap) =>
  `${isIncomplete(gap) ? 'The result may be incomplete: the' : 'The'} history reaches back only to ${timeOf(gap.complete_since)}.`;

export const GapWarning = ({ of }: { of: Gap | undefined }) =>
  of ? <p class={isIncomplete(of) ? 'warning' : 'hint'}>{gapText(of)}</p> : null;

export const UndecodedWarning = ({ of }: { of: Undecoded | undefined }) =>
  of ? (
    <p class="warning">
      {counted(of.bodies, 'message')} could not be decoded, so the result may be incomplete. Record {of.record}:{' '}
      {visible(of.reason)}.
    </p>
  ) : null;

/** UnknownWarning counts the messages that a filter has left out, because the log cannot tell how they ended. */
export const UnknownWarning = ({ of }: { of: number | undefined }) =>
  of ? <p class="warning">The log cannot tell how {counted(of, 'message')} ended, so the result may be incomplete.</p> : null;

/** Doubts shows what the broker suspects to be a mistake in a filter. */
export const Doubts = ({ of = [] }: { of: string[] | undefined }) => (
  <>
    {of.map((text) => (
      <p key={text} class="warning">
        {visible(text)}
      </p>
    ))}
  </>
);
