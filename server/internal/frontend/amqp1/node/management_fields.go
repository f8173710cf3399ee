package node

import (
	"maps"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// pathName returns the name of the queue or exchange in the request's path (A1-MGMT-05).
func (r *request) pathName() (string, error) {
	name, err := unescapeName(r.name)
	if err != nil {
		return "", failf(400, "bad name '%s': %v", excerpt(r.name), err)
	}
	return name, nil
}

// fields maps the keys that a body may have to their variables: *bool, *string, **string or *amqp.Table.
type fields map[string]any

// read stores the entries of the request's body. A null body has none.
func (r *request) read(into fields) error {
	entries, ok := r.body.(wire.Map)
	if !ok && r.body != nil {
		return failf(400, "the body must be a map")
	}
	for _, e := range entries {
		key, _ := wire.Text(e.Key)
		var want string
		switch field := into[key].(type) {
		case *bool:
			want = "boolean"
			*field, ok = e.Value.(bool)
		case *string:
			want = "string"
			*field, ok = wire.Text(e.Value)
		case **string:
			want, *field = "string", new(string)
			**field, ok = wire.Text(e.Value)
		case *amqp.Table:
			want = "map"
			var arguments wire.Map
			if arguments, ok = e.Value.(wire.Map); !ok && e.Value == nil {
				continue
			}
			var exact bool
			if *field, exact = message.TableOf(arguments); !exact || field.Validate() != nil {
				return failf(400, "arguments need string keys of at most %d bytes, and values that AMQP 0-9-1 has too: "+
					"no uuid, char, decimal or described type", maxName)
			}
		default:
			return failf(400, "unknown key '%s' in the body; it may have %s", excerpt(key), strings.Join(slices.Sorted(maps.Keys(into)), ", "))
		}
		if !ok {
			return failf(400, "'%s' must be a %s", key, want)
		}
	}
	return nil
}
