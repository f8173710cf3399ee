package inspect_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/logtest"
)

func TestBookkeepingIsNeitherAMessageNorADrop(t *testing.T) {
	var mark segment.LSN
	data := logtest.Write(t, func(w *logtest.Writer) {
		hidden := func(purpose string) segment.QueueID {
			return segment.QueueID(w.Change(amqp.Table{"op": "keeper.declare", "exchange": "", "keeps": purpose}))
		}
		state, keys, lookalike := hidden("client-state"), hidden("deduplication"), w.Queue("client state")
		mark = w.Publish("", schema.BridgeNumbers.Key("link"), "ours", state)
		w.Publish("", schema.MQTTSession.Key("device"), "ours", state)
		w.Publish("", schema.MQTTSession.Key("of a deleted host"), "ours", 9999)
		w.Publish("", "producer", "ours", keys)
		for _, q := range []segment.QueueID{state, keys, hidden("history"), hidden(schema.BranchPurpose), hidden("delayed")} {
			w.Settle(q, segment.SettleDrop, mark)
		}
		w.Settle(lookalike, segment.SettleDrop, w.Publish("", schema.MQTTSession.Key("device"), "theirs", lookalike))
	})
	for _, c := range []struct {
		command, text string
		count         int
	}{
		{"cat --json --kind publish", "\n", 1},
		{"cat --json --kind drop", "\n", 2},
		{`cat --json --where reason=="drop"`, "\n", 2},
		{"cat --json --kind internal", `"kind":"internal"`, 8},
		{"cat --body ours", "\n", 0},
		{"cat --output raw", "ours", 0},
		{"cat", "internal  bridge state", 1},
		{"tail -n 99", "internal  MQTT session state", 2},
		{"stat --by kind", "internal", 1},
		{fmt.Sprint("explain ", mark), "is not a message", 1},
	} {
		_, out, errOut := logtest.Run(t, append(strings.Fields(c.command), "--data", data)...)
		if strings.Count(out+errOut, c.text) != c.count {
			t.Errorf("%s: want %d of %q in:\n%s%s", c.command, c.count, c.text, out, errOut)
		}
	}
}
