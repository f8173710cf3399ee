package state

import (
	"bytes"
	"testing"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

func FuzzStreamNote(f *testing.F) {
	f.Add((&Change{Op: schema.NoteStream, Queue: queue.Declaration{ID: 1}, Stream: &queue.StreamState{
		Extended: true, Whole: true, Stored: map[string]uint64{"a": 1}, Unstored: []string{"b"},
		Sequences: queue.SequencesFrom(2).Add(queue.Sequence{Reference: "c", ID: 1 << 63, Record: 3}),
	}}).AppendTo(nil))
	encodeAgain := func(payload []byte) []byte {
		table, op, err := DecodeRecord(payload)
		if err != nil || op != schema.NoteBundles {
			return nil
		}
		c, err := DecodeChange(table)
		if err != nil {
			return nil
		}
		return c.AppendTo(nil)
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		if once := encodeAgain(payload); !bytes.Equal(encodeAgain(once), once) {
			t.Errorf("%q changes when it is decoded and encoded", once)
		}
	})
}
