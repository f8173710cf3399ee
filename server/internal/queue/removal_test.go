package queue_test

import (
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

func FuzzDecodeRemoval(f *testing.F) {
	f.Add([]byte{3, 20, 0, 0, 0, 0, 9, 9, 1, 5, 0, 0})
	f.Fuzz(func(t *testing.T, encoded []byte) {
		r, err := queue.DecodeRemoval(encoded)
		if err != nil {
			return
		}
		for _, outside := range []segment.LSN{r.First() - 1, r.AsOf + 1} {
			if has, _ := r.Has(&segment.Restored{LSN: outside}, true); has {
				t.Errorf("has %d, which is not from %d to %d", outside, r.First(), r.AsOf)
			}
		}
	})
}
