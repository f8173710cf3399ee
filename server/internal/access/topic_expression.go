package access

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/pattern"
)

// The variables of a topic expression.
const (
	userVariable   = "{username}"
	vhostVariable  = "{vhost}"
	clientVariable = "{client_id}"
)

// maxClientText limits how many bytes a client identifier may add to an expression, over all its occurrences. Each MQTT connection
// compiles such an expression for itself, and the client chooses the identifier.
const maxClientText = 8 << 10

var errClientText = fmt.Errorf("the client identifier adds more than %d bytes to the expression of the permission", maxClientText)

// topicExpression is a regular expression for topics, compiled with one subject's names in place of its variables. It is immutable.
type topicExpression struct {
	plain  *pattern.Pattern
	marked *pattern.Pattern // has the marked names; see MarkKey
	names  []string         // the values of the variables that the expression uses

	slashes bool // it separates levels with slashes, so MQTT topics are matched as the client wrote them
	dots    bool // it separates levels with dots
}

var (
	characterClass = regexp.MustCompile(`\[[^]]*]`)
	literalDot     = regexp.MustCompile(`\\\.|\[[^]]*\.[^]]*]|\\Q`)
)

// compileTopicExpression returns an error only if the source is invalid with the names inserted as plain text. That keeps every stored
// permission valid.
func compileTopicExpression(source string, who Subject) (topicMatcher, error) {
	if exceedsClientText(source, who) {
		return noTopics{errClientText}, nil
	}
	e := &topicExpression{
		slashes: strings.Contains(characterClass.ReplaceAllString(source, ""), "/"),
		dots:    literalDot.MatchString(source),
	}
	for variable, name := range who.variables {
		if name != "" && strings.Contains(source, variable) {
			e.names = append(e.names, name)
		}
	}
	literal := func(name string) string {
		switch {
		case name == "":
			return "(?:$x)" // matches nothing
		case strings.Contains(source, `\Q`): // a group would be quoted too
			return regexp.QuoteMeta(name)
		}
		return "(?:" + regexp.QuoteMeta(name) + ")"
	}
	var err error
	e.plain, err = compileAccess(who.expand(source, literal))
	e.marked = e.plain
	if err == nil && !e.slashes && slices.ContainsFunc(e.names, func(name string) bool { return MarkName(name) != name }) {
		e.marked, err = compileAccess(who.expand(source, func(name string) string { return literal(MarkName(name)) }))
	}
	if err == nil {
		return e, nil
	}
	_, err = compileAccess(strings.NewReplacer(userVariable, regexp.QuoteMeta(who.User), vhostVariable, regexp.QuoteMeta(who.VHost)).Replace(source))
	return noTopics{}, err
}

func exceedsClientText(source string, who Subject) bool {
	return strings.Count(source, clientVariable)*len(who.ClientID) > maxClientText
}

// expressionMemory estimates the memory of the result of compileTopicExpression, without compiling.
func expressionMemory(source string, who Subject) int {
	const perPattern, perByte = 1024, 128
	if exceedsClientText(source, who) {
		return 0
	}
	size, patterns := len(source), 1
	for variable, name := range who.variables {
		n := strings.Count(source, variable)
		if size += n * len(name); n > 0 && MarkName(name) != name {
			patterns = 2
		}
	}
	return patterns * (perPattern + perByte*size)
}

// variables yields each variable with its value.
func (who Subject) variables(yield func(variable, name string) bool) {
	_ = yield(userVariable, who.User) && yield(vhostVariable, who.VHost) && yield(clientVariable, who.ClientID)
}

// expand replaces the variables in one pass, so a name that contains a variable stays as it is.
func (who Subject) expand(source string, quote func(name string) string) string {
	var pairs []string
	for variable, name := range who.variables {
		if strings.Contains(source, variable) {
			pairs = append(pairs, variable, quote(name))
		}
	}
	return strings.NewReplacer(pairs...).Replace(source)
}

func (e *topicExpression) matches(who Subject, o Operation, key string) (bool, error) {
	isMQTT := who.ClientID != ""
	if e.slashes {
		return e.matchesWithSlashes(isMQTT, key)
	}
	plain := PlainKey(key)
	if allowed, err := e.plain.Test(plain); !allowed || len(e.names) == 0 {
		return allowed, err
	}
	// For AMQP, an expression without separators, such as ^{username}-, has no levels that a name could span.
	marked := MarkKey(o, key, e.names, !isMQTT && !e.dots)
	if marked == plain && e.marked == e.plain {
		return true, nil
	}
	return e.marked.Test(marked)
}

// matchesWithSlashes matches an MQTT topic, or an AMQP key as it is. A name that is not one literal level there gets nothing.
func (e *topicExpression) matchesWithSlashes(isMQTT bool, key string) (bool, error) {
	special := "/+#.*"
	if isMQTT {
		special, key = "/+#", topicOf(key)
	}
	for _, name := range e.names {
		if strings.ContainsAny(name, special) {
			return false, nil
		}
	}
	return e.plain.Test(key)
}
