// Reads durations and sizes as the command line does: see the Go package internal/units.

const durationUnits: [spellings: RegExp, ms: number][] = [
  [/^ms$/, 1],
  [/^(s|sec|seconds?)$/, 1000],
  [/^(m|min|minutes?)$/, 60_000],
  [/^(h|hr|hours?)$/, 3_600_000],
  [/^(d|days?)$/, 86_400_000],
  [/^(w|weeks?)$/, 604_800_000],
];

/** parseDuration returns milliseconds. A bare number means seconds. */
export function parseDuration(text: string): number {
  let ms = 0;
  const rest = (/[a-z]/i.test(text) ? text.toLowerCase() : `${text}s`).replace(/([\d.]+)\s*([a-z]+)/g, (_, number, unit) => {
    ms += Number(number) * (durationUnits.find(([spellings]) => spellings.test(unit))?.[1] ?? NaN);
    return '';
  });
  if (rest.trim() || !Number.isFinite(ms)) throw new Error(`“${text}” is not a duration, such as 30s or 1h30m.`);
  return Math.round(ms);
}

/** parseSize returns bytes. kB is 1000 bytes; KiB and K are 1024. */
export function parseSize(text: string): number {
  const [, number, prefix = ' ', suffix] = text.toLowerCase().match(/^\s*([\d.]+)\s*(?:b|([kmgt])(i?b)?)?\s*$/) ?? [];
  const bytes = Number(number) * (suffix === 'b' ? 1000 : 1024) ** ' kmgt'.indexOf(prefix);
  if (!Number.isFinite(bytes)) throw new Error(`“${text}” is not a size, such as 500MB or 2GiB.`);
  return Math.round(bytes);
}
