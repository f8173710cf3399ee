package monitor

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

// look is a queue whose numbers were seen over 10 s.
func look(ready, unsettled, consumers int, lately queue.Counts) *Queue {
	return &Queue{View: queue.View{Ready: ready, Unsettled: unsettled, Consumers: consumers, Activity: queue.Activity{Total: lately, Lately: lately, Grown: int(lately.Published) - int(lately.Acked), Span: 10_000}}}
}

func TestQueuesThatNeedAttention(t *testing.T) {
	for name, row := range map[string]struct {
		queue *Queue
		want  string
	}{
		"nobody consumes":          {look(5000, 0, 0, queue.Counts{Published: 5000}), NoConsumer},
		"consumers are too slow":   {look(5000, 10, 2, queue.Counts{Published: 5000, Delivered: 1000, Acked: 1000}), SlowConsumers},
		"nothing is acknowledged":  {look(500, 100, 2, queue.Counts{Published: 10}), NothingAcked},
		"one message comes back":   {look(3, 1, 1, queue.Counts{Delivered: 180, Redelivered: 180}), PoisonMessage},
		"a consumer came again":    {look(0, 100, 1, queue.Counts{Delivered: 100, Redelivered: 100}), ""},
		"auto-ack took them again": {look(3, 0, 1, queue.Counts{Delivered: 200, DeliveredSettled: 200, Redelivered: 200}), ""},
		"returned, and purged":     {look(0, 0, 0, queue.Counts{Delivered: 400, Redelivered: 200}), ""},
		"a parking lot":            {look(5000, 0, 0, queue.Counts{}), ""},
		"it keeps up":              {look(200, 10, 2, queue.Counts{Published: 5000, Delivered: 5000, Acked: 5000}), ""},
		"few messages":             {look(50, 0, 0, queue.Counts{Published: 50}), ""},
		"seen for the first time":  {&Queue{View: queue.View{Ready: 5000}}, ""},
		"it shrinks":               {look(5000, 10, 2, queue.Counts{Published: 10, Delivered: 1000, Acked: 1000}), ""},
		"delivered without an ack": {look(200, 0, 1, queue.Counts{Published: 5000, DeliveredSettled: 5000}), ""},
	} {
		if f, _ := row.queue.finding(); f.Kind != row.want {
			t.Errorf("%s: %q, want %q", name, f.Kind, row.want)
		}
	}
	if left, ok := look(900, 0, 1, queue.Counts{Published: 100, Acked: 1000}).EmptyIn(); !ok || left != 10*time.Second {
		t.Errorf("empty in %v", left)
	}
}

func TestAdviceFitsTheQueue(t *testing.T) {
	q := look(5000, 0, 1, queue.Counts{Published: 5000})
	q.Paused = true
	if f, _ := q.finding(); !strings.Contains(f.Advice, "queue resume") {
		t.Errorf("a paused queue grows: %+v", f)
	}
	q.Paused, q.Stream = false, true
	if f, found := q.finding(); found {
		t.Errorf("a stream grows: %+v", f)
	}
}

func TestRetriesAreNotBlamedOnConsumers(t *testing.T) {
	q := look(0, 0, 1, queue.Counts{Delivered: 30, Redelivered: 20})
	q.Waiting.Retrying = 10
	if f, found := q.finding(); found {
		t.Errorf("ten messages were retried twice: %+v", f)
	}
	q = look(5000, 0, 1, queue.Counts{Published: 5000})
	q.Waiting = queue.Waiting{Retrying: 1, BlockedGroups: 1}
	if f, _ := q.finding(); !strings.Contains(f.Advice, "queue waiting") {
		t.Errorf("a blocked group grows: %+v", f)
	}
}

func TestTimeUntilTheDiskIsFull(t *testing.T) {
	var s diskSamples
	start := time.Unix(0, 0)
	at := func(minutes int, free uint64) (time.Duration, bool) {
		return s.left(start.Add(time.Duration(minutes)*time.Minute), free, 1000)
	}
	if _, ok := at(0, 11_000); ok {
		t.Error("known at the first look")
	}
	if _, ok := at(2, 1_500); ok {
		t.Error("two minutes tell nothing: files come and go")
	}
	if left, ok := at(10, 6_000); !ok || left != 10*time.Minute {
		t.Errorf("at 500 a minute: %v, %t", left, ok)
	}
	if _, ok := at(20, 12_000); ok {
		t.Error("it does not fill")
	}
	for minute := 30; minute < 200; minute++ { // more looks than are kept
		at(minute, 12_000)
	}
	if left, ok := at(201, 11_000); !ok || left < 9*time.Hour {
		t.Errorf("by the last hour: %v, %t", left, ok)
	}
}
