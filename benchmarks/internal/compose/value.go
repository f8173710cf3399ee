package compose

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/units"
)

// nextPair matches the start of another NAME=VALUE inside a value.
var nextPair = regexp.MustCompile(`, ?[A-Za-z_][\w.-]*=`)

// action matches an action of a template, whose commas separate nothing.
var action = regexp.MustCompile(`\{\{.*?\}\}`)

// Pair splits the NAME=VALUE of a flag. It refuses a list, which PerfTest would split at its commas.
func Pair(flag, field string) (name, value string, err error) {
	name, value, ok := strings.Cut(field, "=")
	switch {
	case !ok || name == "":
		return "", "", fmt.Errorf("--%s: expected NAME=VALUE, got %q", flag, field)
	case len(name) > maxShort:
		return "", "", fmt.Errorf("--%s: the name %.20q… is longer than %d bytes", flag, name, maxShort)
	case nextPair.MatchString(action.ReplaceAllString(value, "")) && !strings.HasPrefix(value, `"`):
		return "", "", fmt.Errorf("--%s %s is a list; repeat the flag for each NAME=VALUE, or put double quotes around a value that has commas", flag, field)
	}
	return name, value, nil
}

// Value returns the value of a header or an argument. JSON's numbers, booleans and strings keep their types, and all else is text.
// So is the value of a name that brokers read as text, such as x-dead-letter-routing-key.
func Value(name, text string) any {
	var value any
	if json.Unmarshal([]byte(text), &value) != nil {
		return text
	}
	if quoted, ok := value.(string); ok {
		return quoted
	}
	if units.IsText(name) {
		return text
	}
	switch value.(type) {
	case bool:
		return value
	case float64:
		if n, err := strconv.ParseInt(text, 10, 64); err == nil {
			return n
		}
		if strings.ContainsAny(text, ".eE") { // a float would round a longer integer
			return value
		}
	}
	return text
}
