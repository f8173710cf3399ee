// One plot of a chart. It is an SVG stretched to its box, so it needs no code for resizing or themes.
import type { ComponentChildren } from 'preact';

export interface Series {
  label: string;
  color: string; // a token of style.css
  values: number[];
  text: (value: number) => string;
}

interface Props {
  title: string;
  series: Series[]; // the first one is filled
  positions: number[]; // of the samples, from 0 at the left to 100 at the right
  minStep: number; // between two grid lines
  selected: number | undefined; // the sample under the pointer
  children: ComponentChildren; // drawn on top of the lines
}

const axisNumber = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });

/** gridOf returns round values from 0 to at least max. */
function gridOf(max: number, minStep: number): number[] {
  const rough = Math.max(max / 4, minStep);
  const magnitude = 10 ** Math.floor(Math.log10(rough));
  const step = magnitude * ([1, 2, 5].find((factor) => factor * magnitude >= rough) ?? 10);
  return Array.from({ length: Math.max(Math.ceil(max / step), 2) + 1 }, (_, i) => i * step);
}

interface LineProps {
  positions: number[];
  values: number[];
  top: number; // the value at the upper edge
  color: string;
  filled: boolean;
}

/** Line draws values into an SVG whose view box is 100 by 100. */
export function Line({ positions, values, top, color, filled }: LineProps) {
  if (values.length === 0) return null;
  const points = values.map((value, i) => `${positions[i]?.toFixed(2)},${(100 - (value / top) * 100).toFixed(2)}`);
  const line = `M${points.join('L')}h0`; // h0 makes a single sample visible as a dot
  return (
    <g style={{ color: `var(--${color})` }}>
      {filled && <path class="area" d={`${line}V100H${positions[0]?.toFixed(2)}Z`} />}
      <path class="line" d={line} />
    </g>
  );
}

export function Plot({ title, series, positions, minStep, selected, children }: Props) {
  const grid = gridOf(Math.max(0, ...series.flatMap(({ values }) => values)), minStep);
  const top = grid.at(-1) ?? 1;
  const height = (value: number) => `${(value / top) * 100}%`;
  const lines = series.map(({ label, color, values }, i) => (
    <Line key={label} positions={positions} values={values} top={top} color={color} filled={i === 0} />
  ));
  return (
    <div class="plot">
      <div class="legend">
        <b>{title}</b>
        {series.map(({ label, color }) => (
          <span key={label}>
            <i style={{ background: `var(--${color})` }} />
            {label}
          </span>
        ))}
      </div>
      <div class="canvas">
        {grid.map((value) => (
          <div key={value} class="grid-line" style={{ bottom: height(value) }}>
            <span>{axisNumber.format(value)}</span>
          </div>
        ))}
        <svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">
          {lines.reverse()}
        </svg>
        {children}
        {selected !== undefined &&
          series.map(({ label, color, values }) => (
            <i
              key={label}
              class="point"
              style={{ left: `${positions[selected]}%`, bottom: height(values[selected] ?? 0), background: `var(--${color})` }}
            />
          ))}
      </div>
    </div>
  );
}
