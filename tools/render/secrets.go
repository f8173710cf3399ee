package render

import (
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
)

// maskedPayload returns a record's payload without its secrets.
func maskedPayload(r segment.Record) []byte {
	if r.Kind() != segment.KindTopology && r.Kind() != segment.KindTopologySnapshot {
		return r.Payload()
	}
	return schema.Masked(r.Payload())
}
