package inspect_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/logtest"
)

type searchLine struct {
	Kind      string
	LSN, Next segment.LSN
	Searched  int
	Queues    []string
	Body      string
	Truncated bool `json:"body_truncated"`
}

// searchLog returns the messages that a search prints, and its last line. It checks that each message was counted before it is printed,
// because a merge of several logs may stop there.
func searchLog(t *testing.T, data string, args ...string) (messages []searchLine, end searchLine) {
	t.Helper()
	code, out, errOut := logtest.Run(t, append([]string{"search", "--data", data, "--json", "--progress"}, args...)...)
	if code != 0 || !strings.HasPrefix(out, `{"kind":"progress"`) {
		t.Fatalf("%q: exit code %d: %s%s", args, code, out, errOut)
	}
	searched := 0
	for line := range strings.Lines(out) {
		end = searchLine{}
		if err := json.Unmarshal([]byte(line), &end); err != nil {
			t.Fatal(err)
		}
		if end.Kind != "publish" {
			searched = end.Searched
		} else if messages = append(messages, end); len(messages) > searched {
			t.Fatalf("%q: result %d follows a report of %d messages searched", args, len(messages), searched)
		}
	}
	return messages, end
}

func TestSearchPagesThroughAllFilesNewestFirst(t *testing.T) {
	var want []segment.LSN
	data := logtest.Write(t, func(w *logtest.Writer) {
		orders, other := w.Queue("orders"), w.Queue("other")
		for i := range 300 {
			if lsn := w.Publish("", "k", fmt.Sprintf("%d %1000s", i%10, ""), orders); i%10 == 7 {
				want = slices.Insert(want, 0, lsn)
				w.Publish("", "k", "7", other)
			}
		}
	})
	for _, limit := range []string{"0", "1", "4", "30"} {
		var got []segment.LSN
		for to := segment.LSN(1 << 40); to != 0 && len(got) <= len(want); {
			messages, end := searchLog(t, data, "7", "--queue", "orders", "--limit", limit, "--to", fmt.Sprint(to))
			for _, m := range messages {
				got = append(got, m.LSN)
			}
			to = end.Next
		}
		if !slices.Equal(got, want) {
			t.Errorf("--limit %s: got %v, want %v", limit, got, want)
		}
	}
}

func TestSearchReadsCompactedFiles(t *testing.T) {
	data, kept := logtest.Compacted(t)
	messages, _ := searchLog(t, data, "kept", "--to", fmt.Sprint(kept))
	if len(messages) == 0 || messages[0].LSN != kept || !slices.Equal(messages[0].Queues, []string{"kept"}) {
		t.Errorf("want record %d in queue kept first, got %.200v", kept, messages)
	}
}

func TestSearchCutsLongBodiesAndEscapesControls(t *testing.T) {
	data := logtest.Write(t, func(w *logtest.Writer) {
		w.Publish("", "k\x1b[2J", "x"+strings.Repeat("é", 5000)+"\x1b[2Jneedle", w.Queue("q\x1b[2J"))
	})
	if messages, _ := searchLog(t, data, "needle"); len(messages) != 1 || len(messages[0].Body) != 4095 || !messages[0].Truncated {
		t.Errorf("got %.100v", messages)
	}
	if _, out, _ := logtest.Run(t, "search", "--data", data, "needle"); strings.Contains(out, "\x1b") || !strings.Contains(out, "needle") {
		t.Errorf("got %q", out)
	}
}

func TestMQTTSessionStateIsNotAMessage(t *testing.T) {
	data := logtest.Write(t, func(w *logtest.Writer) {
		state := w.Change(amqp.Table{"op": "keeper.declare", "exchange": "", "keeps": "client-state"})
		w.Publish("", "\x00smeter", "meter", segment.QueueID(state))
		w.Publish("", "orders", "", w.Queue("orders"))
	})
	if _, out, _ := logtest.Run(t, "stat", "--data", data); strings.Contains(out, "meter") || !strings.Contains(out, "; 1 message,") {
		t.Errorf("log stat prints\n%s", out)
	}
	if messages, _ := searchLog(t, data, "meter"); len(messages) > 0 {
		t.Errorf("log search finds %v", messages)
	}
}
