import type { ComponentChildren } from 'preact';
import { useWidth } from '../width';

interface Column<T> {
  title: string;
  cell: (row: T) => ComponentChildren;
  num?: boolean;
  class?: string;
  wraps?: boolean; // for names and other text of any length
  wide?: boolean; // hidden on a phone
  untitled?: boolean; // only screen readers get the title
}

interface Props<T> {
  of: T[];
  columns: Column<T>[];
  id: (row: T) => string | number;
  label?: string;
  bare?: boolean; // no header row
  stacks?: boolean; // if the columns do not fit, each cell gets a line of its own
  chosen?: (row: T) => boolean;
}

const classOf = <T,>({ num, wraps, wide, class: other }: Column<T>) =>
  [num && 'num', wraps && 'wraps', wide && 'wide', other].filter(Boolean).join(' ');

/** Rows is a table that is short enough to be rendered in full. */
export function Rows<T>({ of, columns, id, label, bare, stacks, chosen }: Props<T>) {
  const [width, box] = useWidth();
  const needed = columns.reduce((sum, { wraps }) => sum + (wraps ? 150 : 92), 0); // pixels
  return (
    <div class="scrolls" ref={box}>
      <table aria-label={label} class={stacks && width < needed ? 'stacks' : ''}>
        {!bare && (
          <thead>
            <tr>
              {columns.map((column) => (
                <th key={column.title} scope="col" class={`${column.num ? 'num' : ''} ${column.wide ? 'wide' : ''}`}>
                  {column.untitled ? <span class="hidden">{column.title}</span> : column.title}
                </th>
              ))}
            </tr>
          </thead>
        )}
        <tbody>
          {of.map((row) => (
            <tr key={id(row)} class={chosen?.(row) ? 'chosen' : ''}>
              {columns.map((column) => (
                <td key={column.title} class={classOf(column)} data-title={column.untitled ? undefined : column.title}>
                  <div>{column.cell(row)}</div>
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

interface ActionProps {
  label: string; // names the row too, for screen readers
  bad?: boolean;
  does: () => void;
  children: ComponentChildren;
}

/** Action is a button in a row. */
export const Action = ({ label, bad, does, children }: ActionProps) => (
  <button type="button" class={bad ? 'link bad' : 'link'} aria-label={label} onClick={does}>
    {children}
  </button>
);
