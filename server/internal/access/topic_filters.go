package access

import (
	"fmt"
	"slices"
	"strings"
)

// filtersPrefix starts a topic permission that lists lines of a Mosquitto ACL instead of being a regular expression:
//
//	(?mosquitto) topic:plant/+/temperature pattern:devices/%c/#
//
// In a filter, %20 is a space and %25 a percent sign. No regular expression starts with the prefix. A regular expression cannot express
// all of Mosquitto's rules, and would have to be compiled for each client.
const filtersPrefix = "(?mosquitto)"

// topicFilters permits the topics that any of its filters matches. It is immutable, and all clients of a user share it.
type topicFilters []topicFilter

type topicFilter struct {
	levels  []filterLevel
	pattern bool // from a pattern line
}

type filterLevel struct {
	kind levelKind
	text string // of a literalLevel
}

type levelKind uint8

const (
	literalLevel levelKind = iota
	anyLevel               // +
	allLevels              // #
	userLevel              // %u
	clientLevel            // %c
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
		if kind != "topic" && kind != "pattern" || text == "" {
			return nil, fmt.Errorf("%q is not topic:FILTER or pattern:FILTER", entry)
		}
		f := topicFilter{pattern: kind == "pattern"}
		levels := strings.Split(text, "/")
		for i, text := range levels {
			var level filterLevel
			switch {
			case text == "+":
				level.kind = anyLevel
			case text == "#" && i == len(levels)-1:
				level.kind = allLevels
			case text == "%u" && f.pattern:
				level.kind = userLevel
			case text == "%c" && f.pattern:
				level.kind = clientLevel
			case strings.ContainsAny(text, "+#") || strings.Count(text, "%") != strings.Count(text, "%20")+strings.Count(text, "%25"):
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
	return slices.ContainsFunc(filters, func(f topicFilter) bool { return (patterns || !f.pattern) && f.covers(who, o, key) }), nil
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
		return !bridgeState.covers(Subject{}, o, key)
	}
	return strings.HasPrefix(key, "$share") || o == Write && strings.HasPrefix(key, "$CONTROL")
}

// covers reports whether the filter matches every topic that an exact key stands for.
func (f topicFilter) covers(who Subject, o Operation, key string) bool {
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
		if !level.covers(who, o, word) {
			return false
		}
	}
	return !more
}

func (l filterLevel) covers(who Subject, o Operation, word string) bool {
	switch {
	case l.kind == anyLevel:
		return word != "#"
	case word == "#", word == "*" && o == Read:
		return false
	case l.kind == userLevel:
		return isLevel(word, who.User)
	case l.kind == clientLevel:
		return who.ClientID != "" && isLevel(word, who.ClientID)
	}
	return isLevel(word, l.text)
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
