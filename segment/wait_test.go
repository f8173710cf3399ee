package segment_test

import (
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/segment"
)

func TestWaitsAndDueTimesAreReadAsWritten(t *testing.T) {
	const due = 1_800_000_000_000
	first := segment.NewWait(segment.WaitScheduled, due)
	wait := first.Next(segment.WaitRetry, due+5, 200)
	var b segment.Batch
	b.BeginPublish(&segment.PublishHead{Queues: []segment.QueueID{7, 9}, Streams: []segment.QueueID{9}, Link: segment.Link{Original: 3}, Due: due})
	b.EndPublish()
	b.AppendSettled(segment.SettleHead{Queue: 7, Reason: segment.SettleWait, Mark: 2, Wait: wait}, []segment.Range{{From: 1, To: 2}})
	var list segment.RestoreList
	list.Add(segment.Restored{LSN: 1, Expiration: 5, Due: due})
	b.AppendRestore(0, 0, 7, &list)
	b.Seal(10, 1, 0, 0)

	p, _ := b.Record(0).Publish()
	if queues, err := p.AppendQueues(nil); p.Due() != due || !slices.Equal(queues, []segment.QueueID{7, 9}) {
		t.Errorf("publish: due at %d, queues %v, %v", p.Due(), queues, err)
	}
	s, err := b.Record(1).Settle()
	if w := s.Wait; err != nil || s.Mark != 2 || w.Kind() != segment.WaitRetry || w.Until() != due+5 || w.Attempts() != 200 {
		t.Errorf("settle: %+v, %v", s, err)
	}
	r, err := b.Record(2).Restore()
	if got := slices.Collect(r.Messages.All); err != nil || len(got) != 1 || got[0].Due != due || got[0].Expiration != 5 {
		t.Errorf("restore: %+v, %v", got, err)
	}
	if !wait.Replaces(first) || first.Replaces(wait) {
		t.Error("an older wait replaces a newer one")
	}
}

func TestSettleNeedsItsWait(t *testing.T) {
	var b segment.Batch
	b.AppendSettle(0, 0, 7, segment.SettleWait, []segment.Range{{From: 1, To: 1}})
	if b.Err() == nil {
		t.Error("a settle without a wait was built")
	}
}
