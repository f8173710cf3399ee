import type { ComponentChildren } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import type { Failure } from '../api';
import { useScope } from '../scope';
import { shortened, visible } from './text';

export function Head({
  title,
  chips,
  children,
}: {
  title: ComponentChildren;
  chips?: ComponentChildren;
  children?: ComponentChildren;
}) {
  return (
    <div class="head">
      <h1>{title}</h1>
      {chips && <div class="chips">{chips}</div>}
      {children && <div class="actions">{children}</div>}
    </div>
  );
}

interface PanelProps {
  title: string;
  note?: ComponentChildren;
  legend?: [color: string, text: string][];
  detailOf?: string | number; // the row that was chosen in a list; the panel comes into view when it changes
  children: ComponentChildren;
}

export function Panel({ title, note, legend, detailOf, children }: PanelProps) {
  const panel = useRef<HTMLElement>(null);
  useEffect(() => {
    if (detailOf) panel.current?.firstElementChild?.scrollIntoView({ block: 'nearest' });
  }, [detailOf]);
  return (
    <section ref={panel} class={detailOf ? 'panel detail' : 'panel'} aria-label={title}>
      <div class="top">
        <h2>{title}</h2>
        {legend && (
          <div class="legend">
            {legend.map(([color, text]) => (
              <span key={text}>
                <i style={{ background: `var(--${color})` }} />
                {text}
              </span>
            ))}
          </div>
        )}
        {note !== undefined && <span class="note">{note}</span>}
      </div>
      {children}
    </section>
  );
}

interface ChipProps {
  kind?: 'ok' | 'warn' | 'bad' | 'accent' | '';
  title?: string;
  children: ComponentChildren;
}

export function Chip({ kind = '', title, children }: ChipProps) {
  return (
    <span class={`chip ${kind}`} title={title}>
      {children}
    </span>
  );
}

/** HostChip tells apart the objects that have the same name in several virtual hosts. */
export function HostChip({ of = '' }: { of: string | undefined }) {
  if (useScope().hosts.length < 2 || !of) return null;
  return (
    <Chip kind="accent" title={`Virtual host ${visible(of)}`}>
      in <bdi>{shortened(of)}</bdi>
    </Chip>
  );
}

/** Missing replaces a page whose object is loading, forbidden or not found. children are shown only if it is not found. */
export function Missing({
  what,
  failure,
  children,
}: {
  what: string;
  failure: Failure | undefined;
  children?: ComponentChildren;
}) {
  if (!failure) return <p class="empty">Loading…</p>;
  if (failure.status !== 404)
    return (
      <p class="fault">
        {what} unavailable: {failure.message}
      </p>
    );
  return (
    <div class="empty chips">
      {what} not found. {children}
    </div>
  );
}

export const Empty = ({ children }: { children: ComponentChildren }) => <p class="empty">{children}</p>;

/** None says that a list is empty, unless raft groups are missing from it. */
export const None = ({ missing, children }: { missing: number[] | undefined; children: ComponentChildren }) => (
  <Empty>{missing ? 'Unknown until every group answers.' : children}</Empty>
);

export type Fact = [name: string, value: ComponentChildren];

/** Facts lists names and values. Empty and false values are left out. */
export function Facts({ of }: { of: Fact[] }) {
  return (
    <dl class="facts">
      {of
        .filter(([, value]) => value !== undefined && value !== '' && value !== null && value !== false)
        .map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
    </dl>
  );
}
