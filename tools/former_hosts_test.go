package tools_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
)

func TestRecordsOfADeletedHostOfTheSameNameAreMarked(t *testing.T) {
	var old segment.LSN
	data := writeLog(t, func(w *logWriter) {
		old = w.publish("amq.topic", "secret", "m", w.queue("q"))
		w.change(amqp.Table{"op": "vhost.delete", "name": "/"})
		w.add(func(b *segment.Batch) {
			b.Append(segment.KindTopology, 0, 2, 0, amqp.Table{"op": "vhost.create", "name": "/", "vhost": uint32(2)}.Raw())
		})
	})
	warning := fmt.Sprintf("1 record of a deleted virtual host that was also named /; use --from %d to exclude them", old+1)
	for command, mark := range map[string]string{
		"cat --kind publish": "vhost / (deleted)", "tail --kind publish --json": `"vhost_deleted":true`, "stat --kind publish": "",
		"export --output " + filepath.Join(t.TempDir(), "archive"): "",
	} {
		code, out, errOut := log(t, append(strings.Fields(command), "--vhost", "/", "--data", data)...)
		if code != 0 || !strings.Contains(out, mark) || !strings.Contains(errOut, warning) {
			t.Errorf("%s: exit code %d: %s%s", command, code, out, errOut)
		}
	}
	code, out, errOut := log(t, "cat", "--vhost", "/", "--from", fmt.Sprint(old+2), "--data", data)
	if code != 0 || out == "" || strings.Contains(out+errOut, "deleted") {
		t.Errorf("the new host: exit code %d: %s%s", code, out, errOut)
	}
}

func TestClientStateIsNotExportedAsMessages(t *testing.T) {
	data := writeLog(t, func(w *logWriter) {
		state := w.change(amqp.Table{"op": "keeper.declare", "exchange": "", "keeps": "client-state"})
		w.publish("", "wdevice", "\x01a will", segment.QueueID(state))
		w.publish("", "q", "m", w.queue("q"))
	})
	code, out, errOut := log(t, "export", "--output", filepath.Join(t.TempDir(), "archive"), "--data", data)
	if code != 0 || !strings.Contains(out+errOut, "1 message") {
		t.Errorf("exit code %d: %s%s", code, out, errOut)
	}
}

func TestSettingsOfABridgeAreNeitherShownNorSearched(t *testing.T) {
	var record segment.LSN
	data := writeLog(t, func(w *logWriter) {
		state := w.change(amqp.Table{"op": "keeper.declare", "exchange": "", "keeps": "client-state"})
		record = w.publish("", schema.BridgeCleanup.Key("link"), "hunter2", segment.QueueID(state))
	})
	for _, command := range []string{"cat", "cat --json", "tail", fmt.Sprint("explain ", record)} {
		code, out, errOut := log(t, append(strings.Fields(command), "--data", data)...)
		if code != 0 || out == "" || strings.Contains(out+errOut, "hunter2") {
			t.Errorf("%s: exit code %d: %s%s", command, code, out, errOut)
		}
	}
	if _, out, _ := log(t, "cat", "--body", "hunter", "--data", data); out != "" {
		t.Errorf("a filter finds the password: %s", out)
	}
}
