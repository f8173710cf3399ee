package access

import (
	"fmt"
	"strings"
)

// filtersPrefix starts a topic permission that lists lines of a Mosquitto ACL instead of being a regular expression:
//
//	(?mosquitto) topic:plant/+/temperature pattern:devices/%c/#
//
// The first entry that matches decides, and one that begins with "deny-" refuses. In a filter, %20 is a space and %25 a percent sign. No regular expression starts with the prefix. A regular expression cannot express
// all of Mosquitto's rules, and would have to be compiled for each client.
const filtersPrefix = "(?mosquitto)"

// topicFilters is such a list. It is immutable, and all clients of a user share it.
type topicFilters []topicFilter

type topicFilter struct {
	levels  []filterLevel
	pattern bool // from a pattern line
	deny    bool
}

type filterLevel struct {
	kind levelKind
	text string // of a literalLevel, or of a mixedLevel with its escapes
}

type levelKind uint8

const (
	literalLevel levelKind = iota
	anyLevel               // +
	allLevels              // #
	userLevel              // %u
	clientLevel            // %c
	mixedLevel             // text with %u or %c in it
)

var unescapeLevel = strings.NewReplacer("%20", " ", "%25", "%")

// parseFilters parses the text after filtersPrefix.
func parseFilters(list string) (topicFilters, error) {
	var filters topicFilters
	for entry := range strings.SplitSeq(list, " ") {
		if entry == "" {
			continue
		}
		kind, text, _ := strings.Cut(entry, ":")
		kind, deny := strings.CutPrefix(kind, "deny-")
		if kind != "topic" && kind != "pattern" || text == "" {
			return nil, fmt.Errorf("%q is not topic:FILTER or pattern:FILTER", entry)
		}
		f := topicFilter{pattern: kind == "pattern", deny: deny}
		levels := strings.Split(text, "/")
		for i, text := range levels {
			var level filterLevel
			variables := strings.Count(text, "%u") + strings.Count(text, "%c")
			unescaped := strings.Count(text, "%") - strings.Count(text, "%20") - strings.Count(text, "%25")
			switch {
			case text == "+":
				level.kind = anyLevel
			case text == "#" && i == len(levels)-1:
				level.kind = allLevels
			case text == "%u" && f.pattern:
				level.kind = userLevel
			case text == "%c" && f.pattern:
				level.kind = clientLevel
			case f.pattern && variables > 0 && variables == unescaped && !strings.ContainsAny(text, "+#"):
				level = filterLevel{mixedLevel, text}
			case strings.ContainsAny(text, "+#") || unescaped > 0:
				return nil, fmt.Errorf("%q has an invalid level %q", entry, text)
			default:
				level.text = unescapeLevel.Replace(text)
			}
			f.levels = append(f.levels, level)
		}
		filters = append(filters, f)
	}
	return filters, nil
}

func (filters topicFilters) matches(who Subject, o Operation, key string) (bool, error) {
	if !isTopicKey(o, key) || reservedByMosquitto(o, key) {
		return false, nil
	}
	// Mosquitto ignores all pattern lines, even those without a variable, if either name contains a wildcard.
	patterns := !strings.ContainsAny(who.User, "+#") && !strings.ContainsAny(who.ClientID, "+#")
	for _, f := range filters {
		if (patterns || !f.pattern) && f.applies(who, o, key) {
			return !f.deny, nil
		}
	}
	return false, nil
}

// isTopicKey reports whether an exact key stands for an MQTT topic or, if it is read, a filter. AMQP allows other keys too.
func isTopicKey(o Operation, key string) bool {
	if o == Read && (key == "#" || strings.HasSuffix(key, ".#")) {
		return !strings.ContainsAny(key[:len(key)-1], "/+#")
	}
	return key != "" && !strings.ContainsAny(key, "/+#")
}

// bridgeState is the only part of $SYS that Mosquitto lets a client write.
var bridgeState = topicFilter{levels: []filterLevel{{text: "$SYS"}, {text: "broker"}, {text: "connection"}, {kind: anyLevel}, {text: "state"}}}

// reservedByMosquitto reports whether Mosquitto refuses a topic whatever its ACL says. It compares prefixes, not levels. It
// passes on the bare topic $CONTROL but never retains it, so that is refused too.
func reservedByMosquitto(o Operation, key string) bool {
	if o == Write && strings.HasPrefix(key, "$SYS") {
		return !bridgeState.applies(Subject{}, o, key)
	}
	return strings.HasPrefix(key, "$share") || o == Write && strings.HasPrefix(key, "$CONTROL")
}

// applies reports whether the filter matches every topic that an exact key stands for or, if it denies, may match any of them.
func (f topicFilter) applies(who Subject, o Operation, key string) bool {
	if first := f.levels[0].kind; key[0] == '$' && (first == anyLevel || first == allLevels) {
		return false
	}
	more := true
	for _, level := range f.levels {
		if level.kind == allLevels {
			return true
		}
		if !more {
			return false
		}
		var word string
		word, key, more = strings.Cut(key, ".")
		if f.deny && (word == "#" || strings.Contains(level.expand(who), "/")) {
			return true
		}
		if !level.covers(who, o, word) && !(f.deny && word == "*" && o == Read) {
			return false
		}
	}
	return !more || f.deny && key == "#"
}

func (l filterLevel) covers(who Subject, o Operation, word string) bool {
	switch {
	case l.kind == anyLevel:
		return word != "#"
	case word == "#", word == "*" && o == Read:
		return false
	case who.ClientID == "" && (l.kind == clientLevel || l.kind == mixedLevel && strings.Contains(l.text, "%c")):
		return false
	}
	return isLevel(word, l.expand(who))
}

// expand returns the text of a level for a subject.
func (l filterLevel) expand(who Subject) string {
	switch l.kind {
	case userLevel:
		return who.User
	case clientLevel:
		return who.ClientID
	case mixedLevel:
		return strings.NewReplacer("%u", who.User, "%c", who.ClientID, "%20", " ", "%25", "%").Replace(l.text)
	}
	return l.text
}

// isLevel reports whether PlainKey(word) equals text, without allocating.
func isLevel(word, text string) bool {
	if len(word) != len(text) {
		return false
	}
	for i, c := range []byte(word) {
		switch c {
		case levelDot:
			c = '.'
		case levelStar:
			c = '*'
		}
		if c != text[i] {
			return false
		}
	}
	return true
}
