package message

import (
	wire "github.com/millrace-mq/millrace/internal/amqp1"
)

// overlay returns a section with the annotations of top, and those of base that top does not have.
func overlay(base, top wire.Value) wire.Value {
	replaced := make(map[string]bool)
	for it := top.Content().Items(); it.Len() > 0; it.Next() {
		replaced[string(it.Next().Data())] = true
	}
	w := beginMap(nil, wire.CodeMessageAnnotations)
	for it := base.Content().Items(); it.Len() > 0; {
		if key, value := it.Next(), it.Next(); !replaced[string(key.Data())] {
			w.add(key, value)
		}
	}
	for it := top.Content().Items(); it.Len() > 0; {
		w.add(it.Next(), it.Next())
	}
	return w.end()
}
