package transfer_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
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
				b.BeginPublish(segment.PublishHead{
					Time: m.arrival, Due: m.due, VHost: 1, Queues: []segment.QueueID{q}, Keys: amqp.MakeKeys("", "q"),
					Header: amqp.AppendHeader(nil, 0, &amqp.Properties{}),
				})
				b.EndPublish()
			})
			turns[uint64(lsn)] = m.turn
		}
	})
	_, out, errOut := logtest.Run(t, "plan", "--data", data)
	var got []int
	for text := range strings.Lines(out) {
		var line api.PlanLine
		if json.Unmarshal([]byte(text), &line) == nil && line.Kind == "send" {
			got = append(got, turns[line.LSN])
		}
	}
	if len(got) != len(turns) || !slices.IsSorted(got) {
		t.Errorf("the plan has the turns %v: %s%s", got, out, errOut)
	}
}
