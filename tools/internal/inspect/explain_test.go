package inspect_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/logtest"
)

func TestReturnsOfAPoisonMessageAreCounted(t *testing.T) {
	message := segment.LSN(0)
	data := logtest.Write(t, func(w *logtest.Writer) {
		q := w.Queue("q")
		message = w.Publish("", "q", "poison", q)
		for range 2000 {
			w.Settle(q, segment.SettleReturn, message)
		}
		w.Settle(q, segment.SettleReject, message)
	})
	code, out, errOut := logtest.Run(t, "explain", fmt.Sprint(message), "--data", data)
	if code != 0 || !strings.Contains(out, "requeued 2000 times, last at ") || strings.Count(out, "\n") > 15 {
		t.Errorf("exit code %d: %.2000s%s", code, out, errOut)
	}
	if _, out, _ := logtest.Run(t, "explain", fmt.Sprint(message), "--data", data, "--json"); !strings.Contains(out, `"returns":2000`) {
		t.Errorf("%.2000s", out)
	}
}

func TestQueuesInWhichTheSameHappenedAreCounted(t *testing.T) {
	message := segment.LSN(0)
	data := logtest.Write(t, func(w *logtest.Writer) {
		var queues []segment.QueueID
		for i := range 500 {
			queues = append(queues, w.Queue(fmt.Sprint("q", i)))
		}
		message = w.Publish("", "q", "m", queues...)
		for _, q := range queues[:100] {
			w.Settle(q, segment.SettleAck, message)
		}
	})
	code, out, errOut := logtest.Run(t, "explain", fmt.Sprint(message), "--data", data)
	if code != 0 || !strings.Contains(out, "the same happened in 99 queues more") || !strings.Contains(out, "the same happened in 399 queues more") ||
		!strings.Contains(out, "480 queues more") || strings.Count(out, "\n") > 60 {
		t.Errorf("exit code %d: %.3000s%s", code, out, errOut)
	}
}

func TestExplainNamesADeletedDelayedExchange(t *testing.T) {
	var lsn segment.LSN
	data := logtest.Write(t, func(w *logtest.Writer) {
		w.Exchange("later")
		lsn = w.Publish("later", "k", "m", segment.QueueID(w.Change(amqp.Table{"op": "keeper.declare", "exchange": "later", "keeps": "delayed"})))
		w.Change(amqp.Table{"op": "exchange.delete", "name": "later"})
	})
	if _, out, errOut := logtest.Run(t, "explain", fmt.Sprint(lsn), "--data", data); !strings.Contains(out, "with its delayed exchange; see 'millrace rescue'") {
		t.Error(out, errOut)
	}
}
