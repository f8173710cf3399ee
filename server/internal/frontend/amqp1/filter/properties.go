package filter

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/router/selector"
)

// maxEntries is the most entries in a filter on properties or application properties (A1-FILT-22).
const maxEntries = 16

// addProperties translates a filter on properties or application properties into the SQL dialect.
func (p *parser) addProperties(t filterType, value any) error {
	entries, ok := value.(wire.Map)
	if !ok {
		return wrongType("a map", value)
	}
	if len(entries) == 0 || len(entries) > maxEntries {
		return fmt.Errorf("expected 1 to %d entries, got %d", maxEntries, len(entries))
	}
	translate := applicationCondition
	if t == properties {
		translate = propertyCondition
	}
	conditions := make([]string, len(entries))
	for i, entry := range entries {
		name, err := textOf(entry.Key)
		if err != nil {
			return fmt.Errorf("key %d: %w", i+1, err)
		}
		if conditions[i], err = translate(name, entry.Value); err != nil {
			return fmt.Errorf("%.64q: %w", name, err)
		}
	}
	slices.Sort(conditions) // a durable subscription must not depend on the order of a client's map
	if earlier, ok := p.arguments[selector.ArgumentSQL].(string); ok {
		delete(p.arguments, selector.ArgumentSQL)
		if t == properties {
			conditions = append(conditions, earlier)
		} else {
			conditions = slices.Insert(conditions, 0, earlier)
		}
	}
	if p.addExpression(selector.ArgumentSQL, selector.ParseSQL, strings.Join(conditions, " AND ")) != nil {
		return fmt.Errorf("the names and values are too long; as a SQL filter they must fit in %d characters", selector.MaxLength)
	}
	return nil
}

// propertyCondition translates one entry of a properties filter (A1-FILT-22).
func propertyCondition(name string, value any) (string, error) {
	field := slices.Index(wire.PropertyNames[:], name)
	if field < 0 {
		return "", errors.New("unknown property; use one such as subject, message-id or creation-time")
	}
	if value == nil {
		return "TRUE", nil
	}
	kind := wire.Encode(value).Kind()
	text := kind == wire.KindString || kind == wire.KindSymbol
	number := kind >= wire.KindUbyte && kind <= wire.KindDouble
	want, ok := "a string", text
	switch field {
	case wire.MessageID, wire.CorrelationID:
		want, ok = "a string, ulong, uuid or binary", text || number || kind == wire.KindUUID || kind == wire.KindBinary
	case wire.UserID:
		want, ok = "a binary", text || kind == wire.KindBinary
	case wire.AbsoluteExpiryTime, wire.CreationTime:
		want, ok = "a timestamp", number || kind == wire.KindTimestamp
	case wire.GroupSequence:
		want, ok = "a number", number
	}
	if !ok {
		return "", wrongType(want, value)
	}
	return comparison("p."+strings.ReplaceAll(name, "-", "_"), value)
}

var (
	escapeName    = strings.NewReplacer("[", "[[", "]", "]]")
	escapePattern = strings.NewReplacer("!", "!!", "%", "!%", "_", "!_")
)

// applicationCondition translates one entry of an application-properties filter (A1-FILT-23).
func applicationCondition(name string, value any) (string, error) {
	name = "[" + escapeName.Replace(name) + "]"
	if value == nil {
		return "EXISTS(" + name + ")", nil
	}
	return comparison(name, value)
}

// comparison returns a condition that is true if the field matches a value other than null.
func comparison(field string, value any) (string, error) {
	if text, ok := value.(string); ok && strings.HasPrefix(text, "&") {
		if _, err := textOf(text); err != nil {
			return "", err
		}
		switch {
		case strings.HasPrefix(text, "&p:"):
			return field + " LIKE " + quote(escapePattern.Replace(text[3:])+"%") + " ESCAPE '!'", nil
		case strings.HasPrefix(text, "&s:"):
			return field + " LIKE " + quote("%"+escapePattern.Replace(text[3:])) + " ESCAPE '!'", nil
		case !strings.HasPrefix(text, "&&"):
			return "", errors.New(`write "&p:" for a prefix, "&s:" for a suffix, or "&&" for a value that begins with &`)
		}
		value = text[1:]
	}
	literal, err := literalOf(value)
	return field + " = " + literal, err
}

// literalOf writes a value in the SQL dialect.
func literalOf(value any) (string, error) {
	v := wire.Encode(value)
	switch v.Kind() {
	case wire.KindString, wire.KindSymbol:
		text, err := textOf(value)
		return quote(text), err
	case wire.KindChar:
		n, _ := v.Uint()
		return quote(string(rune(n))), nil
	case wire.KindBinary, wire.KindUUID, wire.KindDecimal:
		if len(v.Data()) == 0 {
			return "''", nil
		}
		return fmt.Sprintf("0x%X", v.Data()), nil
	case wire.KindFloat, wire.KindDouble:
		f, _ := v.Float()
		return floatLiteral(f), nil
	case wire.KindList, wire.KindMap, wire.KindArray, wire.KindDescribed:
		return "", wrongType("a simple value", value)
	}
	return fmt.Sprint(value), nil // a boolean, an integer or a timestamp
}

func floatLiteral(f float64) string {
	switch {
	case math.IsNaN(f):
		return "0/0"
	case math.IsInf(f, 1):
		return "1/0"
	case math.IsInf(f, -1):
		return "-1/0"
	}
	return strconv.FormatFloat(f, 'E', -1, 64)
}

func quote(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }
