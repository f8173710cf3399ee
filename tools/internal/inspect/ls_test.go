package inspect_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/tools/logtest"
)

func TestListShowsFilesAndTheirRatio(t *testing.T) {
	data := logtest.Compressed(t)
	code, out, errOut := logtest.Run(t, "ls", "--data", data)
	if code != 0 || errOut != "" {
		t.Fatalf("exit code %d: %s", code, errOut)
	}
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if len(lines) != 4 || len(strings.Fields(lines[1])) != 14 || !strings.Contains(lines[1], "  #7 ") || !strings.HasPrefix(strings.TrimSpace(lines[1]), "old ") ||
		!strings.HasPrefix(strings.TrimSpace(lines[2]), "sealed ") || !strings.HasPrefix(strings.TrimSpace(lines[3]), "files: 2") {
		t.Fatalf("said\n%s", out)
	}

	code, out, errOut = logtest.Run(t, "ls", "--json", "--data", data)
	if code != 0 {
		t.Fatalf("exit code %d: %s", code, errOut)
	}
	type line struct {
		Generation           string
		First, Last, Records int64
		Bytes                int64
		Raw                  int64 `json:"raw_bytes"`
		Ratio                float64
		From, To             time.Time
	}
	var files []line
	for text := range strings.Lines(out) {
		var f line
		if err := json.Unmarshal([]byte(text), &f); err != nil {
			t.Fatalf("%s: %s", text, err)
		}
		files = append(files, f)
	}
	if len(files) != 2 {
		t.Fatalf("%d files:\n%s", len(files), out)
	}
	old, newer := files[0], files[1]
	if old.Generation != "old" || old.First != 1 || old.Records != old.Last || old.Ratio < 2 ||
		old.Ratio != float64(old.Raw)/float64(old.Bytes) || old.From.IsZero() || old.To.Before(old.From) {
		t.Errorf("%+v", old)
	}
	if newer.Generation != "sealed" || newer.First != old.Last+1 || newer.Records != newer.Last-newer.First+1 || newer.Ratio != 1 {
		t.Errorf("%+v", newer)
	}
}

func TestListNamesWhatIsWrong(t *testing.T) {
	for _, c := range []struct {
		name string
		args []string
		code int
		want string
	}{
		{"no folder", []string{"ls", "--data", "/nowhere"}, 1, "no such file"},
		{"nothing to do", nil, 2, "choose a command"},
		{"unknown", []string{"lsx"}, 2, `unknown command "lsx", did you mean ls?`},
		{"no flag", []string{"verify", "--nope"}, 2, "unknown flag: --nope"},
	} {
		if code, _, errOut := logtest.Run(t, c.args...); code != c.code || !strings.Contains(errOut, c.want) {
			t.Errorf("%s: exit code %d, said %q", c.name, code, errOut)
		}
	}
}
