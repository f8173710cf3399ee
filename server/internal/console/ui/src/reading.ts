// The ways to read the text in the search box.

export const readings = { words: 'words', selector: 'a selector', id: 'a message id', record: 'a record number' };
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

/** readingsOf returns the possible readings, the most likely first. A bare id or number is read as words, which find it in any field. */
export function readingsOf(text: string): [Reading, ...Reading[]] {
  if (recordIn(text)) return /^\d/.test(text) ? ['words', 'id', 'record'] : ['record', 'words', 'id'];
  const unquoted = text.replace(/"[^"]*"/g, 'name');
  return startsWithName.test(unquoted) && comparison.test(unquoted) ? ['selector', 'words', 'id'] : ['words', 'id', 'selector'];
}
