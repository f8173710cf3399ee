import { timeOf } from '../log';

/** Gap is the field history_gap of an answer whose range begins before the history does. */
export interface Gap {
  complete_since: string;
}

export const gapText = (gap: Gap) =>
  `The result may be incomplete: the history reaches back only to ${timeOf(gap.complete_since)}.`;

export const GapWarning = ({ of }: { of: Gap | undefined }) => (of ? <p class="warning">{gapText(of)}</p> : null);
