package wal

import (
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/segment"
)

func TestClosedCursorKeepsNoLargeRouteSets(t *testing.T) {
	t.Parallel()
	l := openLog(t, Config{Dir: t.TempDir(), SegmentSize: 1 << 20})
	wide := &segment.RouteSet{ID: 1}
	for q := range 5000 {
		wide.Queues = append(wide.Queues, segment.QueueID(q+1))
	}
	var b segment.Batch
	for range 2 {
		b.BeginPublish(&segment.PublishHead{Set: wide, Keys: testKeys})
		b.EndPublish()
	}
	var first segment.LSN
	must(t, l.Append(&b, func(lsn segment.LSN) { first = lsn }))
	c := l.Cursor(first)
	for range 2 {
		if !c.Next() {
			t.Fatal("no record:", c.Err())
		}
		if queues, err := c.Queues(nil); err != nil || !slices.Equal(queues, wide.Queues) {
			t.Errorf("record %d has %d queues: %v", c.LSN(), len(queues), err)
		}
		c.Close()
		if len(c.sets) > 0 {
			t.Error("the closed cursor keeps the set")
		}
	}
}
