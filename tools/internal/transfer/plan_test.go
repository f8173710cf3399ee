package transfer_test

import (
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/logtest"
)

func TestPlanOrdersByArrivalHoweverLateTheLogWasWritten(t *testing.T) {
	turns := make(map[uint64]int) // by record
	data := logtest.Write(t, func(w *logtest.Writer) {
		q := w.Queue("q")
		for _, m := range []struct {
			arrival, due int64
			turn         int
		}{{10, 40, 5}, {10, 20, 2}, {11, 20, 3}, {19, 0, 0}, {20, 0, 1}, {21, 0, 4}} {
			lsn := w.Add(func(b *segment.Batch) {
				b.BeginPublish(&segment.PublishHead{
					Time: m.arrival, Due: m.due, VHost: 1, Queues: []segment.QueueID{q}, Keys: amqp.MakeKeys("", "q"),
					Header: amqp.AppendHeader(nil, 0, &amqp.Properties{}),
				})
				b.EndPublish()
			})
			turns[uint64(lsn)] = m.turn
		}
	})
	var got []int
	for _, m := range planOf(t, data) {
		got = append(got, turns[m.LSN])
	}
	if len(got) != len(turns) || !slices.IsSorted(got) {
		t.Errorf("the plan has the turns %v", got)
	}
}

// planOf returns the messages that the API would replay from a whole log.
func planOf(t *testing.T, data string) (planned []logquery.PlannedMessage) {
	t.Helper()
	q := logquery.New(logquery.Plan)
	q.Scope = logquery.WholeLog
	frames, err := logtest.Ask(t.Context(), data, q)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range frames {
		planned = append(planned, f.Send...)
	}
	return planned
}
