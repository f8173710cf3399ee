package republish

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/tools/archive"
)

// A replay of the last ten minutes that goes on an hour later is still about the same ten minutes.
func TestAProgressFileKeepsWhenTheReplayBegan(t *testing.T) {
	path := filepath.Join(t.TempDir(), "progress")
	began := time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC)
	p, err := LoadProgress(path, Progress{Source: "s", Begun: began})
	if err == nil {
		err = p.Save(path)
	}
	if err == nil {
		p, err = LoadProgress(path, Progress{Source: "s", Begun: began.Add(time.Hour)})
	}
	if err != nil || !p.Begun.Equal(began) {
		t.Errorf("began %s, want %s: %v", p.Begun, began, err)
	}
}

func TestAProgressFileNoticesThatItsRecordNumbersWereUsedAgain(t *testing.T) {
	newest := time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC)
	p, later := Progress{LSN: 10, End: 20, Newest: newest}, newest.Add(time.Hour)
	for _, c := range []struct {
		message archive.Message
		refused bool
	}{
		{archive.Message{LSN: 20, Time: newest}, false},
		{archive.Message{LSN: 21, Time: later}, false},
		{archive.Message{LSN: 9, Time: later}, true},
		{archive.Message{LSN: 20, Time: later}, true},
	} {
		if err := p.CheckHistory(&c.message); (err != nil) != c.refused {
			t.Errorf("record %d of %s: %v", c.message.LSN, c.message.Time, err)
		}
	}
}
