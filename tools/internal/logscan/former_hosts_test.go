package logscan_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/logtest"
)

func TestRecordsOfADeletedHostOfTheSameNameAreMarked(t *testing.T) {
	var old segment.LSN
	data := logtest.Write(t, func(w *logtest.Writer) {
		old = w.Publish("amq.topic", "secret", "m", w.Queue("q"))
		w.Change(amqp.Table{"op": "vhost.delete", "name": "/"})
		w.Add(func(b *segment.Batch) {
			b.Append(segment.KindTopology, 0, 2, 0, amqp.Table{"op": "vhost.create", "name": "/", "vhost": uint32(2)}.Raw())
		})
	})
	warning := fmt.Sprintf("1 record of a deleted virtual host that was also named /; use --from %d to exclude them", old+1)
	for command, mark := range map[string]string{
		"cat --kind publish": "vhost / (deleted)", "tail --kind publish --json": `"vhost_deleted":true`, "stat --kind publish": "",
		"export --output " + filepath.Join(t.TempDir(), "archive"): "",
	} {
		code, out, errOut := logtest.Run(t, append(strings.Fields(command), "--vhost", "/", "--data", data)...)
		if code != 0 || !strings.Contains(out, mark) || !strings.Contains(errOut, warning) {
			t.Errorf("%s: exit code %d: %s%s", command, code, out, errOut)
		}
	}
	code, out, errOut := logtest.Run(t, "cat", "--vhost", "/", "--from", fmt.Sprint(old+2), "--data", data)
	if code != 0 || out == "" || strings.Contains(out+errOut, "deleted") {
		t.Errorf("the new host: exit code %d: %s%s", code, out, errOut)
	}
}

func TestSettingsOfABridgeAreNeitherShownNorSearched(t *testing.T) {
	var record segment.LSN
	data := logtest.Write(t, func(w *logtest.Writer) {
		state := w.Change(amqp.Table{"op": "keeper.declare", "exchange": "", "keeps": "client-state"})
		record = w.Publish("", schema.BridgeCleanup.Key("link"), "hunter2", segment.QueueID(state))
	})
	for _, command := range []string{"cat", "cat --json", "tail", fmt.Sprint("cat --output hex --from ", record)} {
		code, out, errOut := logtest.Run(t, append(strings.Fields(command), "--data", data)...)
		if code != 0 || out == "" || strings.Contains(out+errOut, "hunter2") {
			t.Errorf("%s: exit code %d: %s%s", command, code, out, errOut)
		}
	}
	if _, out, _ := logtest.Run(t, "cat", "--body", "hunter", "--data", data); out != "" {
		t.Errorf("a filter finds the password: %s", out)
	}
}
