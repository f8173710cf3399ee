package schema

import (
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// Forgotten replaces a name or key in the audit trail, once it is older than the bound on the history.
const Forgotten = "(forgotten)"

// trailTexts are the fields whose texts no client chooses. "removed" lists record numbers.
var trailTexts = map[string]bool{
	"op": true, "by": true, "from": true, "vhost_name": true, "how": true, "cause": true, "seek_to": true, "destination_type": true,
	"component": true, "removed": true,
}

// Anonymous returns the payload of a topology record with only what the audit trail may keep beyond the bound on the history: who did what,
// when and to how many. It is nil if the record has no author. Only operators make users, virtual hosts, policies and parameters, so
// their records stay as they are. Applying it twice changes nothing more.
func Anonymous(payload []byte) []byte {
	t, err := amqp.RawTable(payload).Decode()
	op, _ := t["op"].(string)
	switch shared := op == PutShared || op == DeleteShared; {
	case err != nil:
		return nil
	case Operations[op].Scope == Broker && !shared, op == PutPolicy, op == DeletePolicy:
		return payload
	case t["by"] == nil:
		return nil
	}
	for _, name := range []string{Definition, "undo_path", "undo_body"} { // the time for an undo is over
		delete(t, name)
	}
	for name, value := range t {
		if title, ok := value.(string); ok && name == "title" {
			t[name] = anonymousTitle(title)
		} else if !trailTexts[name] {
			t[name] = anonymousValue(value)
		}
	}
	return t.Raw()
}

// anonymousValue returns a value of the same type without its texts, so that the record can still be decoded.
func anonymousValue(value any) any {
	switch value := value.(type) {
	case string:
		if value != "" {
			return Forgotten
		}
	case amqp.Table:
		return amqp.Table{}
	case []any:
		for i := range value {
			value[i] = anonymousValue(value[i])
		}
		return slices.CompactFunc(value, func(a, b any) bool { return a == Forgotten && b == Forgotten })
	}
	return value
}

// anonymousTitle cuts the title of a plan before its first name. That is in quotes, unless it is a transaction's id.
func anonymousTitle(title string) string {
	title, _, _ = strings.Cut(title, `"`)
	if before, _, found := strings.Cut(title, " transaction "); found {
		return before + " transaction"
	}
	return strings.TrimSpace(title)
}
