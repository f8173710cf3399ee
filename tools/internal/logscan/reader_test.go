package logscan_test

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/logtest"
)

// Older versions could give a new virtual host the id of a deleted one.
func TestRecordsKeepTheHostOfTheirTime(t *testing.T) {
	var old segment.LSN
	data := logtest.Write(t, func(w *logtest.Writer) {
		old = w.Publish("amq.topic", "secret", "m", w.Queue("q"))
		w.Change(amqp.Table{"op": "vhost.delete", "name": "/"})
		w.Change(amqp.Table{"op": "vhost.create", "name": "successor"})
		w.Change(amqp.Table{"op": "queue.restore", "name": "q", "id": int64(99), "record": int64(1)}) // so explain reads to the end
	})
	for _, args := range [][]string{{"stat", "--by", "key"}, {"explain", fmt.Sprint(old)}, {"cat", "--kind", "publish"}} {
		code, out, errOut := logtest.Run(t, append(args, "--json", "--data", data)...)
		if code != 0 || !strings.Contains(out, "secret") || strings.Contains(out, "successor") {
			t.Errorf("%v: exit code %d: %s%s", args, code, out, errOut)
		}
	}
}

// markAsOlder clears the feature bit that says that ids are not reused in a folder's compacted file.
func markAsOlder(t *testing.T, data string) {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(data, "log", "*.old"))
	if len(paths) != 1 {
		t.Fatalf("compacted files: %v", paths)
	}
	file, err := os.ReadFile(paths[0])
	if err != nil {
		t.Fatal(err)
	}
	file[24] &^= byte(segment.FeatureWholeState)
	binary.LittleEndian.PutUint32(file[16:], crc32.Checksum(slices.Concat(file[:16], file[20:4096]), crc32.MakeTable(crc32.Castagnoli)))
	if err := os.WriteFile(paths[0], file, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestCompactedMessageIsNotGivenToANewerHostOfItsID(t *testing.T) {
	for host, later := range map[string][]amqp.Table{"/": nil, "successor": {{"op": "vhost.create", "vhost": uint32(1), "name": "successor"}}} {
		data, kept := logtest.Compacted(t, later...)
		markAsOlder(t, data)
		code, out, errOut := logtest.Run(t, "cat", "--vhost", host, "--kind", "publish", "--to", fmt.Sprint(kept), "--data", data)
		if code != 0 || strings.Contains(out, "kept") != (host == "/") {
			t.Errorf("%s: exit code %d: %s%s", host, code, out, errOut)
		}
	}
}

// Compaction drops the topology of its time. Queues that still hold its messages are found, and the output says what is missing.
func TestCompactedFileUsesTheNextTopologySnapshot(t *testing.T) {
	data, kept := logtest.Compacted(t)
	at := fmt.Sprint(kept)
	code, out, errOut := logtest.Run(t, "queue", "kept", "--at", at, "--data", data)
	if code != 0 || !strings.Contains(out, "1 message") || !strings.Contains(out, "may be missing if they were published before") {
		t.Errorf("exit code %d: %s%s", code, out, errOut)
	}
	code, _, errOut = logtest.Run(t, "queue", "gone", "--at", at, "--data", data)
	if code == 0 || !strings.Contains(errOut, "only covers queues that still existed at record") {
		t.Errorf("exit code %d: %s", code, errOut)
	}
	code, out, errOut = logtest.Run(t, "explain", at, "--data", data)
	if code != 0 || !strings.Contains(out, "kept") || !strings.Contains(out, "the original bindings are no longer in the log") {
		t.Errorf("exit code %d: %s%s", code, out, errOut)
	}
	if code, out, errOut = logtest.Run(t, "queue", "kept", "--data", data); code != 0 {
		t.Errorf("exit code %d: %s%s", code, out, errOut)
	}
}
