// The columns of a LiveTable. The first has the name and gets its room first; the others appear as far as they fit.
import type { ComponentChildren } from 'preact';
import { Name } from './text';

export interface Column<T> {
  title: string;
  cell: (row: T) => ComponentChildren;
  sort?: string; // the field that the broker sorts by
  inverse?: boolean; // the shown value falls as that field rises, as an age does with its start
  num?: boolean;
  width?: number; // in pixels; the first column has none
  grows?: boolean; // shares spare room with the name
  rank?: number; // the highest is hidden first; a column without one always stays
}

/** vhostColumn is shown only if the list can span several virtual hosts. */
export const vhostColumn: Column<{ vhost: string }> = {
  title: 'Virtual host',
  width: 124,
  rank: 1,
  sort: 'vhost',
  cell: ({ vhost }) => <Name of={vhost} />,
};

const characterWidth = 8; // pixels, on average in a wide font
const besideName = 124; // padding and a chip
const maxNameWidth = 440; // longer names wrap

/** fitting returns the columns that fit into a table's width beside a name of so many characters. The sorted column is hidden last. */
export function fitting<T>(columns: Column<T>[], tableWidth: number, characters: number, sort?: string): Column<T>[] {
  let room = tableWidth - Math.min(characters * characterWidth + besideName, maxNameWidth);
  const rankOf = (column: Column<T>) => (!column.rank ? -1 : column.sort === sort ? 0 : column.rank);
  const hidden = new Set<Column<T>>();
  for (const column of columns.toSorted((a, b) => rankOf(a) - rankOf(b))) {
    room -= column.width ?? 0;
    if (column.rank && room < 0) hidden.add(column);
  }
  return columns.filter((column) => !hidden.has(column));
}

/** tracks is the grid template of a row. Rows are grids because a real table is laid out again whenever a row is added. */
export const tracks = <T,>(columns: Column<T>[]): string =>
  columns.map(({ width, grows }) => (!width ? 'minmax(0, 3fr)' : grows ? `minmax(${width}px, 1fr)` : `${width}px`)).join(' ');
