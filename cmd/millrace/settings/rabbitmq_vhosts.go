package settings

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/units"
)

const limitKeys, policyKeys = "default_limits.vhosts", "default_policies.operator"

// The names that may follow an id below limitKeys and policyKeys.
var (
	limitNames  = []string{"pattern", "max_connections", "max_queues"}
	policyNames = strings.Fields(`vhost_pattern queue_pattern apply_to expires message_ttl delivery_limit max_length max_length_bytes
		max_in_memory_length max_in_memory_bytes`)
)

// vhostDefaults makes one value of all the limits and operator policies for new virtual hosts.
func vhostDefaults(l line, f file) (string, error) {
	names := policyNames
	if matches(limitKeys+".*", strings.ToLower(l.key)) {
		names = limitNames
	}
	if _, name := splitKey(l.key); !slices.Contains(names, name) || strings.Count(l.key, ".") != 3 {
		return "", errNextRow
	}
	if _, err := defaultValue(l); err != nil {
		return "", err
	}
	var all []map[string]any
	for _, prefix := range []string{limitKeys, policyKeys} {
		byID := make(map[string]map[string]any)
		for _, other := range f.withKeys(prefix + ".*.*") {
			parts := strings.Split(other.key, ".")
			if value, err := defaultValue(other); err == nil && len(parts) == 4 { // the other line reports its own error
				if byID[parts[2]] == nil {
					byID[parts[2]] = make(map[string]any)
				}
				byID[parts[2]][strings.ReplaceAll(strings.ToLower(parts[3]), "_", "-")] = value
			}
		}
		for _, id := range slices.Sorted(maps.Keys(byID)) {
			all = append(all, vhostDefault(prefix, id, byID[id]))
		}
	}
	text, err := json.Marshal(all)
	return string(text), err
}

// vhostDefault returns an element of the list that --vhost-defaults takes.
func vhostDefault(prefix, id string, values map[string]any) map[string]any {
	one := map[string]any{"limits": values}
	if prefix == policyKeys {
		one = map[string]any{"policy": id, "definition": values}
	}
	for name, field := range map[string]string{"pattern": "vhosts", "vhost-pattern": "vhosts", "queue-pattern": "queues", "apply-to": "apply-to"} {
		if value, ok := values[name]; ok {
			one[field] = value
			delete(values, name)
		}
	}
	return one
}

// defaultValue reads a text, a time in ms, a size or a count, as its key asks.
func defaultValue(l line) (any, error) {
	_, name := splitKey(l.key)
	n, isNumber := integer(l.value)
	switch {
	case strings.HasSuffix(name, "pattern"), name == "apply_to":
		return l.value, nil
	case isNumber:
		return n, nil
	case name == "expires", name == "message_ttl":
		d, err := units.ParseDuration(l.value)
		return d.Milliseconds(), err
	case strings.HasSuffix(name, "_bytes"):
		return bytesOf(l.value)
	}
	return nil, errNotAllowed(l.value, "a whole number")
}
