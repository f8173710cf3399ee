package definitions

import (
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/spelling"
)

// closestName returns the name that was probably meant by a misspelt one, or "". The most common mistake is the separator: auto-delete
// for auto_delete, apply_to for apply-to.
func closestName(written string, names []string) string {
	plain := plainSpelling(written)
	for _, name := range names {
		if plainSpelling(name) == plain {
			return name
		}
	}
	const longest = 64 // no name has more, and the distance of long ones takes long
	for _, name := range names {
		if len(written) <= longest && spelling.Distance(written, name) <= min(len(name)/4, 2) {
			return name
		}
	}
	return ""
}

// plainSpelling returns a name without what people confuse: capitals, separators, the x- of arguments, and a plural.
func plainSpelling(name string) string {
	name = strings.TrimPrefix(strings.ToLower(name), "x-")
	return strings.TrimSuffix(strings.NewReplacer("-", "", "_", "", " ", "", ".", "").Replace(name), "s")
}

// lists are the fields of a file that hold definitions.
var lists = []string{"users", "vhosts", "permissions", "topic_permissions", "policies", "parameters", "exchanges", "queues", "bindings"}

// nestedList returns the name of a list of definitions that stands within an object, however deep.
func (v *value) nestedList() string {
	for i := range v.fields {
		f := &v.fields[i]
		if f.kind == list && slices.Contains(lists, f.name) {
			return f.name
		}
		if name := f.nestedList(); name != "" {
			return name
		}
	}
	return ""
}
