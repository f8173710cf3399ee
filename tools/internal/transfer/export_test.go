package transfer_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/logtest"
)

func TestClientStateIsNeitherExportedNorReplayed(t *testing.T) {
	data := logtest.Write(t, func(w *logtest.Writer) {
		state := w.Change(amqp.Table{"op": "keeper.declare", "exchange": "", "keeps": "client-state"})
		w.Publish("", "wdevice", "\x01a will", segment.QueueID(state))
		w.Publish("", "q", "m", w.Queue("q"))
	})
	code, out, errOut := logtest.Run(t, "export", "--output", filepath.Join(t.TempDir(), "archive"), "--data", data)
	if code != 0 || !strings.Contains(out+errOut, "1 message") {
		t.Errorf("exit code %d: %s%s", code, out, errOut)
	}
	if planned := planOf(t, data); len(planned) != 1 {
		t.Errorf("the plan has %v", planned)
	}
}
