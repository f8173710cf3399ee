package tools_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
)

func TestExplainNamesADeletedDelayedExchange(t *testing.T) {
	var lsn segment.LSN
	data := writeLog(t, func(w *logWriter) {
		w.exchange("later")
		lsn = w.publish("later", "k", "m", segment.QueueID(w.change(amqp.Table{"op": "keeper.declare", "exchange": "later", "keeps": "delayed"})))
		w.change(amqp.Table{"op": "exchange.delete", "name": "later"})
	})
	if _, out, errOut := log(t, "explain", fmt.Sprint(lsn), "--data", data); !strings.Contains(out, "with its delayed exchange; see 'millrace rescue'") {
		t.Error(out, errOut)
	}
}
