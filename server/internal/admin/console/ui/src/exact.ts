// JavaScript rounds integers above 2^53 and forgets that 1.0 is a float. The console must show and send numbers as they are.

const { rawJSON } = JSON as { rawJSON?: (text: string) => unknown };

/** Exact is a number that keeps its spelling in texts and in JSON. Arithmetic uses the nearest double. */
class Exact extends Number {
  readonly #source: string;

  constructor(source: string) {
    super(source);
    this.#source = source;
  }

  override toString(): string {
    return this.#source;
  }

  toJSON(): unknown {
    return rawJSON?.(this.#source) ?? this.valueOf();
  }
}

/** parseExactly is JSON.parse, except that a number whose spelling would change becomes an Exact. */
export function parseExactly(text: string): unknown {
  return JSON.parse(text, (_, value: unknown, { source }: { source?: string } = {}) =>
    typeof value === 'number' && source && source !== `${value}` ? new Exact(source) : value,
  );
}

const needsExact = /"properties":|[:,[]\s*-?\d{16}/;

/** parseAnswer parses an answer of the API. It takes the slower, exact way only for messages and long integers. */
export const parseAnswer = (text: string): unknown => (needsExact.test(text) ? parseExactly(text) : JSON.parse(text));

/** exactNumber reads a number field for a request. */
export const exactNumber = (text: string): unknown => (/^-?\d{16,}$/.test(text) ? new Exact(`${BigInt(text)}`) : Number(text));

/** parseObject parses a field that holds a JSON object. An empty field gives an empty object. */
export function parseObject(text: string | undefined, label: string): Record<string, unknown> {
  if (!text?.trim()) return {};
  let value: unknown;
  try {
    value = parseExactly(text);
  } catch (fault) {
    throw new Error(`${label}: ${(fault as Error).message}`);
  }
  if (!text.trimStart().startsWith('{')) throw new Error(`${label} must be a JSON object, for example {"name": "value"}`);
  return value as Record<string, unknown>;
}

/** withBodyAsText turns the field json of a log record into the field body. Parsing would reorder its keys, and fail on deep nesting. */
export function withBodyAsText(line: string): string {
  const key = ',"json":';
  if (!line.includes(key)) return line;
  for (let i = 0, depth = 0, start = 0; i < line.length; i++) {
    const c = line[i];
    if (depth === 1 && start && (c === ',' || c === '}'))
      return `${line.slice(0, start)},"body":${JSON.stringify(line.slice(start + key.length, i))}${line.slice(i)}`;
    if (depth === 1 && line.startsWith(key, i)) start = i;
    if (c === '{' || c === '[') depth++;
    if (c === '}' || c === ']') depth--;
    if (c === '"') for (i++; i < line.length && line[i] !== '"';) i += line[i] === '\\' ? 2 : 1;
  }
  return line;
}
