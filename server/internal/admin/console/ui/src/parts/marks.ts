// Chooses the marks that a chart shows. Workers that come and go cause hundreds, which must hide neither the lines nor a purge.
import type { Mark } from '../types';

/** markLabels has the most important kind first. */
export const markLabels: Record<Mark['kind'], string> = {
  purge: 'purge',
  start: 'broker started',
  policy: 'policy changed',
  consumers: 'consumers changed',
};

const kinds = Object.keys(markLabels);
const maxRules = 3; // of one kind

const byImportance = (marks: Mark[]) => marks.toSorted((a, b) => kinds.indexOf(a.kind) - kinds.indexOf(b.kind) || b.at - a.at);

/** mostImportant returns at most limit marks, newest first. */
export const mostImportant = (marks: Mark[], limit: number): Mark[] =>
  byImportance(marks)
    .slice(0, limit)
    .sort((a, b) => b.at - a.at);

/** spaced leaves out each mark that is within gap ms of a more important one. */
export function spaced(marks: Mark[], gap: number): Mark[] {
  const kept: Mark[] = [];
  for (const mark of byImportance(marks)) {
    if (kept.every(({ at }) => Math.abs(at - mark.at) >= gap)) kept.push(mark);
  }
  return kept;
}

/** rare returns the marks whose kind is rare enough for a line across the chart. */
export const rare = (marks: Mark[]): Mark[] =>
  marks.filter((mark) => marks.filter(({ kind }) => kind === mark.kind).length <= maxRules);
