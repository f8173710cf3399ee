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
