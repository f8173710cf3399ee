package access

import (
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// Author names the user who made a change, for the log. It is empty for the broker itself and for a definitions file.
type Author struct {
	User string
	From string // an address
	Plan int64  `json:",omitzero"` // see [schema.Plan]; 0 unless the change is part of an applied plan
}

// AppendTo appends fields of a table that begin its names; a table's fields are in the order of their names.
func (a Author) AppendTo(dst []byte) []byte {
	if a.User == "" {
		return dst
	}
	dst = amqp.AppendTextField(dst, "by", a.User)
	if a.From != "" {
		dst = amqp.AppendTextField(dst, "from", a.From)
	}
	if a.Plan != 0 {
		dst = amqp.AppendInt64Field(dst, schema.Plan, a.Plan)
	}
	return dst
}

// EncodeBy is Encode with who asked for the change.
func EncodeBy(c Change, author Author) amqp.Table {
	return author.AddTo(Encode(c))
}

// AddTo is like [Author.AppendTo] for a decoded table. It returns t.
func (a Author) AddTo(t amqp.Table) amqp.Table {
	if a.User != "" {
		t["by"], t["from"] = a.User, a.From
	}
	if a.User != "" && a.Plan != 0 {
		t[schema.Plan] = a.Plan
	}
	return t
}
