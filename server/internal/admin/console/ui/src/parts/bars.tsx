interface Bar {
  from: string;
  value: number;
  title: string;
}

const width = 860;

/** Bars show numbers over time. Screen readers skip them, because the page has the same facts as text. */
export function Bars({ of, onPick }: { of: Bar[]; onPick?: (from: string) => void }) {
  if (of.length < 2) return null;
  const most = Math.max(...of.map(({ value }) => value), 1);
  const step = width / Math.max(of.length, 20);
  return (
    <svg class={onPick ? 'bars picks' : 'bars'} viewBox={`0 0 ${width} 60`} preserveAspectRatio="none" aria-hidden="true">
      {of.map(({ from, value, title }, i) => (
        // biome-ignore lint/a11y/noStaticElementInteractions: a field for the time does the same
        <g key={from} onClick={() => onPick?.(from)}>
          <rect x={i * step} width={step} y="0" height="60" fill="transparent" />
          <rect x={i * step + 1} width={step - 2} y={58 - (value / most) * 54} height={(value / most) * 54 + 1} rx="1.5" />
          <title>{title}</title>
        </g>
      ))}
    </svg>
  );
}
