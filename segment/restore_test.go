package segment_test

import (
	"encoding/hex"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/segment"
)

var restoredSample = []segment.Restored{
	{LSN: 3, Time: 100, Expiration: -1, Size: 11},
	{LSN: 300, Time: 99, Expiration: 0, Priority: 7, Prioritized: true, Transient: true, Redelivered: true},
}

// restoreRecord makes record 1000, of queue 5.
func restoreRecord(messages []segment.Restored) segment.Record {
	var list segment.RestoreList
	for _, m := range messages {
		list.Add(m)
	}
	var b segment.Batch
	b.AppendRestore(0, 1, 5, &list)
	b.Seal(1000, 1, 0, 0)
	return b.Record(0)
}

func TestRestoreKeepsItsLayout(t *testing.T) {
	r := restoreRecord(restoredSample)
	if got, want := hex.EncodeToString(r.Payload()), "0500000000000000"+"00030bc801"+"0fa90200010700"; got != want {
		t.Errorf("payload is %s, want %s", got, want)
	}
	got, err := r.Restore()
	if err != nil || got.Queue != 5 || got.Messages.Span() != (segment.Range{From: 3, To: 300}) || !slices.Equal(slices.Collect(got.Messages.All), restoredSample) {
		t.Errorf("decoded as %+v, %v", got, err)
	}
	if _, err := restoreRecord([]segment.Restored{{LSN: 1000}}).Restore(); err == nil {
		t.Error("a restore of a message that is not older passes")
	}
}

func FuzzRestore(f *testing.F) {
	f.Add(restoreRecord(restoredSample).Payload())
	f.Fuzz(func(t *testing.T, payload []byte) {
		var b segment.Batch
		b.Append(segment.KindRestore, 0, 1, 0, payload)
		b.Seal(1000, 1, 0, 0)
		got, err := b.Record(0).Restore()
		if err != nil {
			return
		}
		messages := slices.Collect(got.Messages.All)
		again, err := restoreRecord(messages).Restore()
		if err != nil || len(messages) != got.Messages.Len() || !slices.Equal(slices.Collect(again.Messages.All), messages) {
			t.Errorf("%v is encoded as %+v, %v", messages, again, err)
		}
	})
}
