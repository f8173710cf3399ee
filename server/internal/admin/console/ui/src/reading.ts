// The ways to read the text in the search box.

export const readings = {
  words: 'words',
  selector: 'a selector',
  id: 'a message id',
  record: 'a record number',
  correlation: 'a correlation id',
  trace: 'a trace id',
};
export type Reading = keyof typeof readings;

/** recordIn parses a record number, such as 16, #1,024 or "record 2:16@5", which has a raft group and a stream offset. */
export function recordIn(text: string) {
  const [, group, number, offset = ''] = text.match(/^(?:#|record\s+)?(?:(\d+):)?([1-9][\d,]*)(?:@(\d+))?$/i) ?? [];
  return number ? { group, number: number.replaceAll(',', ''), offset } : undefined;
}

// A selector starts with a name and has a comparison. Prose, XML, URLs, base64 and key=value do not qualify.
const startsWithName = /^[(\s]*[\p{L}_$][^\s:?=<>']*[\s=<>]/u;
const comparison =
  /\s(=|[<>!]=|<>?|>)\s|[=<>]\s*('|-?[\d.]+(\s|\)|$)|true\b|false\b)|\s(like\s+'|in\s*\(|between\s+-?\d|is\s+(not\s+)?null\b)/i;

/** traceIn returns the trace id in a traceparent header, or the text itself if it is one. */
export const traceIn = (text: string) =>
  text.match(/^(?:[\da-f]{2}-(?=.{32}-))?([\da-f]{32})(?:-[\da-f]{16}-[\da-f]{2}(?:-.*)?)?$/i)?.[1];

/** readingsOf returns the possible readings, the most likely first. A bare id or number is read as words, which find it in any field. */
export function readingsOf(text: string): [Reading, ...Reading[]] {
  if (traceIn(text))
    return text.includes('-') ? ['trace', 'words', 'id', 'correlation'] : ['words', 'id', 'correlation', 'trace'];
  if (recordIn(text))
    return /^\d/.test(text) ? ['words', 'id', 'correlation', 'record'] : ['record', 'words', 'id', 'correlation'];
  const unquoted = text.replace(/"[^"]*"/g, 'name');
  return startsWithName.test(unquoted) && comparison.test(unquoted)
    ? ['selector', 'words', 'id', 'correlation']
    : ['words', 'id', 'correlation', 'selector'];
}
