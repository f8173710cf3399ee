package access

import "github.com/millrace-mq/millrace/internal/wire/amqp"

// Author names the user who made a change, for the log. It is empty for the broker itself and for a definitions file.
type Author struct {
	User string
	From string // an address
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
	return dst
}

// EncodeBy is Encode with who asked for the change.
func EncodeBy(c Change, author Author) amqp.Table {
	t := Encode(c)
	if author.User != "" {
		t["by"], t["from"] = author.User, author.From
	}
	return t
}
