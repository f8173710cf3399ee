import { Line } from './plot';

interface Props {
  times: number[]; // oldest first
  values: number[];
  from: number; // the time at the left edge; the last sample is at the right edge
  color?: string;
}

/** Spark is a sparkline. It draws nothing if all values are 0. */
export function Spark({ times, values, from, color = 'in' }: Props) {
  const to = times.at(-1) ?? from;
  if (to <= from || !values.some(Boolean)) return null;
  const positions = times.map((at) => Math.max(0, ((at - from) / (to - from)) * 100));
  return (
    <svg class="spark" viewBox="0 0 100 104" preserveAspectRatio="none" aria-hidden="true">
      <Line positions={positions} values={values} top={Math.max(...values) * 1.15} color={color} filled />
    </svg>
  );
}
