package measure

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestPagesShowTheStoredResults(t *testing.T) {
	if stale, err := manual("../../..").stalePages(); err != nil || len(stale) > 0 {
		t.Errorf("run 'go run ./benchmarks/figures -render' to update %v; error: %v", slices.Sorted(maps.Keys(stale)), err)
	}
}

func TestRenderedTablesHaveNoEmptyCellsAndKeepCommitIDs(t *testing.T) {
	stored := table{Columns: []string{"", "workload", "millrace /s", "peer"}, Rows: [][]string{{"W1", "fast", "12000", "commit 2372097e"}, {"", "slow", "", ""}}}
	want := `| workload | Millrace, messages/s | peer |
| --- | ---: | ---: |
| W1: fast | 12,000 | commit 2372097e |
| slow | paced | not measured |

`
	if got := stored.spellOut().markdown(); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestRunsWithoutLavinMQKeepItsFigures(t *testing.T) {
	m := manual(t.TempDir())
	err := os.MkdirAll(filepath.Join(string(m), resultsFolder), 0o755)
	for i, other := range []string{"lavinmq µs", "rabbitmq µs", "rabbitmq µs"} {
		tables := []*table{{Columns: []string{"millrace µs", other}, Rows: [][]string{{fmt.Sprint("ours", i), fmt.Sprint("theirs", i)}}}}
		err = errors.Join(err, m.store("apps", result{origin: origin{Commit: fmt.Sprint(i)}, Tables: tables}))
	}
	text, renderErr := m.render("apps", "")
	got := strings.Join(regexp.MustCompile(`(ours|theirs|commit )\d`).FindAllString(text, -1), ",")
	if err := errors.Join(err, renderErr); err != nil || got != "ours2,theirs2,commit 2,theirs0,commit 0" {
		t.Errorf("error %v, page:\n%s", err, text)
	}
}
