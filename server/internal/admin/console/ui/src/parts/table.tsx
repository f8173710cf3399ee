// Lists of any length. The broker filters and sorts; the page loads and renders only the visible rows.
import type { ComponentChildren, VNode } from 'preact';
import { useEffect, useLayoutEffect, useReducer, useRef, useState } from 'preact/hooks';
import { count } from '../format';
import { useAllLive } from '../live';
import { setQuery, useRoute } from '../route';
import { useScope } from '../scope';
import type { Page } from '../types';
import { useWidth } from '../width';
import { type Column, fitting, tracks, vhostColumn } from './columns';
import { Input } from './input';
import { Empty, None } from './panel';

interface Props<T> {
  from: string; // the address of the list
  fields: string; // the API's columns parameter
  parameters?: Record<string, string>;
  /** expressionOf may turn the filter's text into a regular expression. */
  expressionOf?: ((filter: string) => string | undefined) | undefined;
  columns: Column<T>[];
  id: (row: T) => string;
  nameOf: (row: T) => string; // the text of the first column
  label: string;
  empty: ComponentChildren;
}

const narrowWidth = 600; // pixels; a narrower table gives a name three lines instead of two
const pageSize = 100;
const beyond = 12; // rows drawn above and below what can be seen
const redraws = 10_000; // ms
const mostHeight = 10_000_000; // pixels; browsers limit the height of an element

export function LiveTable<T extends object>(props: Props<T>) {
  const { from, fields, parameters, expressionOf, id, nameOf, label, empty } = props;
  const { vhost, hosts } = useScope();
  const spansHosts = !vhost && hosts.length > 1;
  const [width, table] = useWidth();
  const narrow = width < narrowWidth;
  const rowHeight = narrow ? 64 : 42;
  const { query } = useRoute();
  const [name, sort, reverse] = ['name', 'sort', 'reverse'].map((part) => query.get(part) ?? '');
  const asked = new URLSearchParams({ ...parameters, columns: fields, page_size: `${pageSize}` });
  const expression = name && (query.get('regex') ? name : expressionOf?.(name));
  if (name) asked.set('name', expression || name);
  if (expression) asked.set('use_regex', 'true');
  if (sort) asked.set('sort', sort);
  if (reverse) asked.set('sort_reverse', 'true');
  const list = `${from}?${asked}`;

  const body = useRef<HTMLTableSectionElement>(null);
  const last = useRef({ list: '', total: 0, rows: new Map<number, T>(), bodies: [] as unknown[] });
  const lines = useRef(new WeakMap<object, VNode>()); // caches rendered rows while the page scrolls
  const longestName = useRef(0); // never shrinks, so that columns do not come and go while the page scrolls
  const [, redraw] = useReducer((n: number) => n + 1, 0);
  useEffect(() => {
    const timer = setInterval(() => {
      if (document.hidden) return;
      lines.current = new WeakMap(); // cells that show a duration change with time
      redraw(undefined);
    }, redraws);
    return () => clearInterval(timer);
  }, []);
  const [seen, setSeen] = useState({ first: 0, end: 40 });
  const total = last.current.list === list ? last.current.total : 0;
  const first = Math.min(Math.max(seen.first - beyond, 0), Math.max(total - 1, 0));
  const end = Math.max(first + 1, Math.min(seen.end + beyond, total || pageSize));
  const pages: number[] = [];
  for (let page = Math.floor(first / pageSize); page * pageSize < end; page++) pages.push(page);
  const answers = useAllLive<Page<T>>(pages.map((page) => `${list}&page=${page + 1}`));

  const arrived = answers.some((answer) => answer.body);
  const bodies = answers.map((answer) => answer.body);
  if (arrived && (last.current.list !== list || bodies.some((body, i) => body !== last.current.bodies[i]))) {
    const rows = new Map<number, T>();
    let found = 0;
    answers.forEach(({ body: page }, i) => {
      if (!page) return;
      found = page.filtered_count;
      page.items.forEach((row, n) => {
        rows.set((pages[i] ?? 0) * pageSize + n, row);
        longestName.current = Math.max(longestName.current, nameOf(row).length);
      });
    });
    last.current = { list, total: found, rows, bodies };
  }
  const { total: length, rows } = last.current; // the old rows stay until the new ones arrive

  const offered = props.columns.filter((column) => spansHosts || column !== (vhostColumn as unknown));
  const columns = fitting(offered, width, longestName.current, sort);
  const titles = columns.map(({ title }) => title).join();
  const cachedTitles = useRef(titles);
  if (cachedTitles.current !== titles) lines.current = new WeakMap();
  cachedTitles.current = titles;

  useLayoutEffect(() => {
    let start = 0; // of the rows, in the page
    const look = () => {
      const top = start - scrollY;
      const from = Math.max(0, Math.floor(-top / rowHeight));
      const to = Math.max(from + 1, Math.ceil((innerHeight - top) / rowHeight));
      setSeen((old) =>
        Math.abs(old.first - from) < beyond / 2 && Math.abs(old.end - to) < beyond / 2 ? old : { first: from, end: to },
      );
    };
    const measure = () => {
      start = (body.current?.getBoundingClientRect().top ?? 0) + scrollY;
      look();
    };
    measure();
    addEventListener('scroll', look, { passive: true });
    addEventListener('resize', measure);
    return () => {
      removeEventListener('scroll', look);
      removeEventListener('resize', measure);
    };
  }, [rowHeight]);

  const failure = answers.find((answer) => answer.failure)?.failure;
  const behind = failure?.status === 400 && first > 0; // the list has become shorter
  useEffect(() => {
    if (behind) scrollTo({ top: 0 });
  }, [behind]);
  if (failure && !behind) return <Empty>{failure.message}</Empty>;
  if (arrived && length === 0) return <None missing={answers[0]?.missing}>{name ? `No matches for “${name}”.` : empty}</None>;

  const order = (column: Column<T>) => {
    if (column.sort !== sort)
      return setQuery({ sort: column.sort ?? '', reverse: !!column.num !== !!column.inverse ? 'true' : '' });
    return setQuery({ reverse: reverse ? '' : 'true' });
  };
  const drawn = Array.from({ length: Math.max(0, Math.min(end, length) - first) }, (_, i) => first + i);
  return (
    <table
      ref={table}
      class={narrow ? 'long narrow' : 'long'}
      role="table"
      style={{ '--columns': tracks(columns), '--row': `${rowHeight}px` }}
      aria-label={label}
      aria-rowcount={length + 1}
    >
      <thead role="rowgroup">
        <tr role="row">
          {columns.map((column) => (
            <th
              key={column.title}
              role="columnheader"
              scope="col"
              class={column.num ? 'num' : ''}
              aria-sort={
                column.sort && column.sort === sort ? (!!reverse !== !!column.inverse ? 'descending' : 'ascending') : undefined
              }
            >
              {column.sort ? (
                <button type="button" onClick={() => order(column)}>
                  {column.title}
                </button>
              ) : (
                column.title
              )}
            </th>
          ))}
        </tr>
      </thead>
      <tbody role="rowgroup" ref={body}>
        <Gap height={first * rowHeight} />
        {drawn.map((i) => {
          const row = rows.get(i);
          if (!row) {
            return (
              <tr role="row" key={i} aria-rowindex={i + 2}>
                <td role="cell" class="dim">
                  {count(i + 1)}
                </td>
              </tr>
            );
          }
          const line = lines.current.get(row) ?? (
            <tr role="row" key={id(row)} aria-rowindex={i + 2}>
              {columns.map((column) => (
                <td role="cell" key={column.title} class={column.num ? 'num' : ''}>
                  {column.cell(row)}
                </td>
              ))}
            </tr>
          );
          lines.current.set(row, line);
          return line;
        })}
        <Gap height={(length - first - drawn.length) * rowHeight} />
      </tbody>
    </table>
  );
}

/** Gap takes the place of rows that are not rendered. */
function Gap({ height }: { height: number }) {
  if (height <= 0) return null;
  return (
    <tr class="gap" aria-hidden="true">
      <td style={{ height: `${Math.min(height, mostHeight)}px` }} />
    </tr>
  );
}

/** Filter is the input that filters a LiveTable. A plain one offers no regular expressions. */
export function Filter({
  label,
  placeholder = 'Filter by name',
  plain,
}: {
  label: string;
  placeholder?: string;
  plain?: boolean;
}) {
  const { query } = useRoute();
  const timer = useRef<ReturnType<typeof setTimeout>>(undefined);
  return (
    <>
      <Input
        class="pick"
        search
        label={label}
        placeholder={placeholder}
        value={query.get('name') ?? ''}
        onInput={(value) => {
          clearTimeout(timer.current);
          timer.current = setTimeout(() => setQuery({ name: value }), 150);
        }}
      />
      {!plain && (
        <label class="option">
          <input
            type="checkbox"
            checked={!!query.get('regex')}
            onChange={(event) => setQuery({ regex: event.currentTarget.checked ? 'true' : '' })}
          />
          Regex
        </label>
      )}
    </>
  );
}
