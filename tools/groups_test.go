package tools_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/logtest"
)

// writeGroups makes the folder of a node that has groups 0 and 1, but not group 2.
func writeGroups(t *testing.T) (data string) {
	data = logtest.Write(t, func(w *logtest.Writer) {
		for group, name := range map[int64]string{1: "near", 2: "far"} {
			host := amqp.Table{"op": "vhost.create", "name": name, "vhost": uint32(group + 1), "group": group, "remote": true}
			w.Add(func(b *segment.Batch) { b.Append(segment.KindTopology, 0, 0, 0, host.Raw()) })
		}
		w.Publish("", "first", "hay", w.Queue("first"))
	})
	second := logtest.Write(t, func(w *logtest.Writer) { w.Publish("", "second", "needle", w.Queue("second")) })
	if err := os.MkdirAll(filepath.Dir(groupdir.Path(data, 1)), 0o750); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(second, groupdir.Path(data, 1)); err != nil {
		t.Fatal(err)
	}
	return data
}

func TestLogCommandsChooseTheirGroups(t *testing.T) {
	data := writeGroups(t)
	for _, test := range []struct {
		command    string
		code       int
		has, lacks string
	}{
		{"cat --kind publish", 0, "== group 1 ==", "== group 2"},
		{"cat --kind publish", 0, "left out: group 2", "== group 2"},
		{"cat --kind publish --json", 0, `{"group":1,`, "== group"},
		{"cat --queue second", 0, "needle", "hay"},
		{"cat --group 0", 0, "hay", "needle"},
		{"cat --group 2", 1, "group 2 is not in", "hay"},
		{"cat --vhost far", 1, "far is in group 2", "hay"},
		{"cat --vhost / --vhost near", 2, "one group at a time", "hay"},
		{"cat --from 3", 2, "each group has its own record numbers", "hay"},
		{"search needle", 0, "'millrace log explain 3 --follow --group 1 --data " + data + "'", "hay"},
		{"search --selector TRUE", 0, "group 1, vhost", "== group"},
		{"explain 3 --follow --group 1", 0, "second", "first"},
	} {
		code, out, errOut := logtest.Run(t, append(strings.Fields(test.command), "--data", data)...)
		if all := out + errOut; code != test.code || !strings.Contains(all, test.has) || strings.Contains(all, test.lacks) {
			t.Errorf("%s: exit code %d, want %d with %q and without %q:\n%s", test.command, code, test.code, test.has, test.lacks, all)
		}
	}
}
