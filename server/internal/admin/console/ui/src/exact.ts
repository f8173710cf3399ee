// JavaScript rounds integers above 2^53 and forgets that 1.0 is a float. The properties of a message must keep both.

const { rawJSON } = JSON as { rawJSON?: (text: string) => unknown };

/** parseExactly is JSON.parse, except that a number that would change becomes an object that JSON.stringify writes as it was. */
export function parseExactly(text: string): unknown {
  return JSON.parse(text, (_, value: unknown, { source }: { source?: string } = {}) =>
    typeof value === 'number' && rawJSON && source && source !== `${value}` ? rawJSON(source) : value,
  );
}

/** parseAnswer parses an answer of the API, exactly if it has messages. */
export const parseAnswer = (text: string): unknown => (text.includes('"properties":') ? parseExactly(text) : JSON.parse(text));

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
