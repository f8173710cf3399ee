package schema_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/schema"
)

func TestBranchIDsArePrintableText(t *testing.T) {
	message := func(id string) schema.BranchID { return schema.MessageID(schema.BranchUser{Name: "ann"}, id) }
	for want, id := range map[string]schema.BranchID{
		"order 17: müller":     message("order 17: müller"),
		`\x1b[2J\xff\x00`:      message("\x1b[2J\xff\x00"),
		`\x5cxff`:              message(`\xff`),
		`a\xe2\x80\xaeb`:       message("a\u202eb"),
		`xid:1:a\x3ab:c`:       schema.XID(1, "a:b", "c"),
		`xid:1:a:b\x3ac`:       schema.XID(1, "a", "b:c"),
		`xid:4294967295:\x80:`: schema.XID(1<<32-1, "\x80", ""),
	} {
		if got := id.Text(); got != want {
			t.Errorf("%v: got %s, want %s", id, got, want)
		}
	}
}
