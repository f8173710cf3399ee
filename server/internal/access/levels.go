package access

import "strings"

// Topics are checked by their exact key, which has one word for each level of an MQTT topic. Control characters stand for a dot within a
// level and for a level that is an asterisk; see package routingkey. In a key that is read, the words * and # are wildcards.
const (
	levelDot  = '\x1f'
	levelStar = '\x1e'
)

var (
	toPlainKey = strings.NewReplacer(string(levelDot), ".", string(levelStar), "*")
	toTopic    = strings.NewReplacer(string(levelDot), ".", string(levelStar), "*", ".", "/")
	toMarked   = strings.NewReplacer(".", string(levelDot), "*", string(levelStar), "#", "\x1d", "/", "\x1c")
)

// PlainKey converts an exact key to the routing key that AMQP clients see, in which every dot separates words.
func PlainKey(key string) string { return toPlainKey.Replace(key) }

// topicOf converts an exact key to its MQTT topic or filter.
func topicOf(key string) string {
	if !strings.Contains(key, "*") {
		return toTopic.Replace(key)
	}
	words := strings.Split(key, ".")
	for i, word := range words {
		if word == "*" {
			words[i] = "+"
		}
	}
	return toTopic.Replace(strings.Join(words, "."))
}

// MarkName replaces the characters of a name that could be mistaken for a separator or a wildcard. See [MarkKey].
func MarkName(name string) string { return toMarked.Replace(name) }

// MarkKey helps a pattern for plain keys to treat names as literal text within one level. The pattern permits an exact key if it matches
// twice: with the names in it against [PlainKey], and with each [MarkName] in it against MarkKey. The second match can only refuse.
//
// MarkKey returns the plain key with the names marked, except where a name would be a wildcard or span levels. A dot beside a name is
// marked too if it belongs to the same level, so that "ann" does not match the level "ann.smith". If spanLevels is set, a name may span
// levels.
func MarkKey(o Operation, key string, names []string, spanLevels bool) string {
	plain := PlainKey(key)
	marked := plain
	for _, name := range names {
		for start := 0; name != ""; start++ {
			offset := strings.Index(plain[start:], name)
			if offset < 0 {
				break
			}
			start += offset
			from, to := start, start+len(name)
			if o == Read && hasWildcard(key, from, to) || !spanLevels && spansLevels(key[from:to]) {
				continue
			}
			if from > 0 && key[from-1] == levelDot {
				from--
			}
			if to < len(key) && key[to] == levelDot {
				to++
			}
			if text := MarkName(plain[from:to]); text != marked[from:to] {
				marked = marked[:from] + text + marked[to:]
			}
		}
	}
	return marked
}

// hasWildcard reports whether key[from:to] contains a wildcard of the binding key.
func hasWildcard(key string, from, to int) bool {
	for i := from; i < to; i++ {
		if (key[i] == '*' || key[i] == '#') && (i == 0 || key[i-1] == '.') && (i == len(key)-1 || key[i+1] == '.') {
			return true
		}
	}
	return false
}

// spansLevels reports whether a name, as it appears in an exact key, reaches into the levels of a shorter name. A slash counts, because
// MQTT clients see a separator there. A name with a leading slash, as virtual hosts often have, is the exception: no name is empty.
func spansLevels(name string) bool {
	return strings.Contains(name, ".") || strings.Index(name, "/") > 0
}
