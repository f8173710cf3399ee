package api

import (
	"cmp"
	"fmt"

	"github.com/millrace-mq/millrace/internal/units"
)

// The flags that make a log command decode bodies. The second has the content of the caller's schema files.
const (
	DecodeAsFlag   = "decode-as"
	SchemaDataFlag = "schema-data"
)

// DecodedPayload is the field payload_decoded of a message. The field payload still has the stored bytes.
type DecodedPayload struct {
	From      string  `json:"from,omitzero"` // what was undone, such as "gzip, protobuf"
	Text      *string `json:"text,omitzero"` // absent if the body is still binary
	Truncated bool    `json:"truncated,omitzero"`
	Note      string  `json:"note,omitzero"`
}

// IncludeUndecodedFlag is the flag that lets a filter select a body which it could not read.
const (
	IncludeUndecodedFlag  = "include-undecoded"
	IncludeUndecodedUsage = "take the fields of a body that cannot be decoded for NULL, so that IS NULL selects it"
)

// Undecoded counts the bodies that a filter needed, but could not decode.
type Undecoded struct {
	Bodies uint64 `json:"bodies"`
	Record uint64 `json:"record"` // of the first
	Reason string `json:"reason"` // for the first
}

// Count adds one body.
func (u *Undecoded) Count(record uint64, reason string) { u.Add(Undecoded{1, record, reason}) }

// Add adds a later count.
func (u *Undecoded) Add(later Undecoded) {
	*u = Undecoded{u.Bodies + later.Bodies, cmp.Or(u.Record, later.Record), cmp.Or(u.Reason, later.Reason)}
}

// Warning returns the count as a sentence.
func (u Undecoded) Warning() string {
	return fmt.Sprintf("%s could not be decoded, so the result may be incomplete; record %d: %s", units.Count(u.Bodies, "message"), u.Record, u.Reason)
}
