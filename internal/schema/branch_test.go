package schema_test

import (
	"reflect"
	"testing"

	"github.com/millrace-mq/millrace/internal/schema"
)

var (
	ann     = schema.BranchUser{Name: "ann", Backend: "oauth2", ID: 7}
	xid     = schema.XID(1, "global", "branch")
	orderID = schema.MessageID(ann, "order")
)

// branchRecords are examples of all kinds, as Decode returns them from record 100, with their bytes.
var branchRecords = []struct {
	schema.BranchRecord
	encoded string
}{
	{
		schema.BranchRecord{Kind: schema.BranchPrepared, ID: xid, User: ann, Messages: 2, Accepted: []schema.AcceptedEntry{{Queue: 3, Record: 9}}},
		"\x01\x10x\x01\x06global\x00branch\x03ann\x06oauth2\x07\x02\x01\x03\x09",
	},
	{
		schema.BranchRecord{Kind: schema.BranchHeld, ID: orderID, User: ann, Messages: 1, HeldMessage: schema.HeldMessage{
			CheckQueue: "ask", Queues: []uint64{3, 4}, Filters: []schema.HeldFilter{{Scope: 5, Entry: true, Behind: []uint64{4}}},
			Flags: 32, Sequenced: true, Keys: []byte("\x01x\x01k"), Header: []byte("header"), Body: []byte("body"),
		}},
		"\x02\x12m\x07\x03ann\x06oauth2order\x01\x03ask\x20\x02\x02\x03\x04\x01\x05\x01\x01\x04\x04\x01x\x01k\x06headerbody",
	},
	{schema.BranchRecord{Kind: schema.BranchChecked, ID: orderID, User: ann, Checks: 2}, "\x03\x12m\x07\x03ann\x06oauth2order\x02"},
	{
		schema.BranchRecord{Kind: schema.BranchCommitted, ID: orderID, User: ann, First: 10, Began: 5, Messages: 1, Bytes: 10, Checks: 2},
		"\x04\x12m\x07\x03ann\x06oauth2order\x14\x05\x01\x00\x0a\x02\x00\x00",
	},
	{
		schema.BranchRecord{Kind: schema.BranchRolledBack, ID: xid, User: ann, First: 10, Acks: 1, Operator: "op", Peer: "here"},
		"\x05\x10x\x01\x06global\x00branch\x03ann\x06oauth2\x07\x14\x00\x00\x01\x00\x00\x02op\x04here",
	},
	{schema.BranchRecord{Kind: schema.BranchForgotten, ID: xid}, "\x06\x10x\x01\x06global\x00branch"},
}

func TestBranchRecordsKeepTheirLayout(t *testing.T) {
	for _, example := range branchRecords {
		if got := string(append(example.AppendTo(nil), example.Body...)); got != example.encoded {
			t.Errorf("%s: encoded as %q", example.Kind, got)
		}
		var got schema.BranchRecord
		if err := got.Decode([]byte(example.encoded), 100); err != nil || !reflect.DeepEqual(got, example.BranchRecord) {
			t.Errorf("%s: decoded as %+v, %v", example.Kind, got, err)
		}
		for cut := range len(example.encoded) - len(example.Body) {
			if got.Decode([]byte(example.encoded[:cut]), 100) == nil {
				t.Errorf("%s: the first %d bytes were accepted", example.Kind, cut)
			}
		}
	}
}

func TestOutcomeFindsTheFirstRecordInItsOwnBatch(t *testing.T) {
	r := schema.BranchRecord{Kind: schema.BranchCommitted, ID: orderID, Back: 2}
	encoded := r.AppendTo(nil)
	if err := r.Decode(encoded, 100); err != nil || r.First != 98 {
		t.Errorf("got record %d, %v", r.First, err)
	}
	if r.Decode(encoded, 1) == nil {
		t.Error("a record before the log's first was accepted")
	}
}

func TestDifferentBranchIDsReadDifferently(t *testing.T) {
	for text, id := range map[string]schema.BranchID{
		`xid 1:"global":"branch"`:              xid,
		`xid 1:"a\":\"b":"\x00"`:               schema.XID(1, `a":"b`, "\x00"),
		`"order" of user "ann" at "oauth2" #7`: orderID,
		`"order" of user "ann"`:                schema.MessageID(schema.BranchUser{Name: "ann"}, "order"),
	} {
		if id.String() != text {
			t.Errorf("got %s, want %s", id, text)
		}
	}
}

func FuzzBranchRecord(f *testing.F) {
	for _, example := range branchRecords {
		f.Add([]byte(example.encoded))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		var first, second schema.BranchRecord
		if first.Decode(body, 100) != nil {
			return
		}
		if err := second.Decode(append(first.AppendTo(nil), first.Body...), 100); err != nil || !reflect.DeepEqual(first, second) {
			t.Fatalf("%+v became %+v, %v", first, second, err)
		}
		again := schema.MessageID(first.ID.Message())
		if first.ID.IsXA() {
			again = schema.XID(first.ID.XID())
		}
		if again != first.ID {
			t.Fatalf("%s has a second encoding", again)
		}
	})
}
