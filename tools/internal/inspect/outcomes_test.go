package inspect_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/logtest"
)

func TestStatRefusesTooManyGroupsAndCountsOnlySelectedOnes(t *testing.T) {
	data := logtest.Write(t, func(w *logtest.Writer) {
		q := w.Queue("q")
		for n := range 6000 {
			if lsn := w.Publish("", "q", fmt.Sprintf(`{"id":%d}`, n), q); n >= 5998 {
				w.Settle(q, segment.SettlePurge, lsn)
			}
		}
	})
	for _, workers := range []int{0, 2} {
		if code, out := scanWith(t, workers, data, "stat", "--by", "outcome.result,body.id"); code != 2 || !strings.Contains(out, "--by body.id makes more than 5000 groups") {
			t.Errorf("%d workers: exit code %d, %.200s", workers, code, out)
		}
		code, out := scanWith(t, workers, data, "stat", "--by", "body.id", "--json", "--selector", "outcome.result = 'purged'")
		if code != 0 || strings.Count(out, `"kind":"field"`) != 2 || !strings.Contains(out, `"value":"5999","messages":1,"bytes":11,"ended":1,"p50_ms":`) {
			t.Errorf("%d workers: exit code %d, %.600s", workers, code, out)
		}
	}
}

func BenchmarkLogStatByHeader(b *testing.B) { benchCommand(b, "stat", "--by", "tenant") }

func BenchmarkLogOutcomes(b *testing.B) { benchCommand(b, "outcomes", "--json") }
