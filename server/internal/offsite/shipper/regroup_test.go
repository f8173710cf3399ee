package shipper_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/offsite/restorer"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/tools/restoring"
	"github.com/millrace-mq/millrace/wal"
)

// interleave fills about three files with the backlogs of 20 queues.
func (n *node) interleave() {
	c := (&coretest.Fixture{TB: n.t, Broker: n.broker}).Client()
	defer c.Disconnect()
	for i := range 2800 {
		c.Send(c.Durable(fmt.Sprint("q", i%20)), strings.Repeat("x", 1000))
	}
}

func (n *node) regrouped() int {
	return len(slices.DeleteFunc(n.broker.Log().Segments(), func(f wal.SegmentInfo) bool { return !f.Complete }))
}

// wantReadable checks that the backup, read in place, has every record of the log and counts none as compacted.
func (n *node) wantReadable() {
	n.t.Helper()
	backup, err := restorer.Open(restoring.Config{
		Location: n.bucket.String(), Warn: n.t.Logf, Progress: func(string, int64, string) restoring.Progress { return unwatched{} },
	})
	must(n.t, err)
	history, err := backup.History(n.t.Context(), time.Time{})
	must(n.t, err)
	defer history.Close()
	source, err := history.Log(n.t.Context(), 0, restoring.Extent{})
	must(n.t, err)
	log, err := wal.OpenSource(source, 0)
	must(n.t, err)
	defer log.Close()
	if i := slices.IndexFunc(log.Files(), wal.SegmentInfo.Compacted); i >= 0 {
		n.t.Errorf("%+v counts as compacted", log.Files()[i])
	}
	theirs, ours := log.Cursor(log.Find(time.Time{})), n.broker.Log().Cursor(1)
	defer theirs.Close()
	defer ours.Close()
	for ours.Next() {
		if !theirs.Next() || !slices.Equal(theirs.Record(), ours.Record()) || !theirs.Time().Equal(ours.Time()) {
			n.t.Fatalf("the backup lacks record %d: %v, %v", ours.LSN(), theirs.Err(), log.Err())
		}
	}
}

func TestFilesAreRegroupedOnlyAfterTheirUpload(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.start()
		n.bucket.down.Store(true)
		n.interleave()
		pass(10 * time.Minute)
		if files := n.regrouped(); files > 0 {
			t.Fatalf("%d files are regrouped that the backup lacks", files)
		}
		n.bucket.down.Store(false)
		pass(5 * time.Minute)
		if files := n.regrouped(); files < 3 {
			t.Fatalf("%d files are regrouped", files)
		}
		n.start()
		n.wantComplete(1)
		n.wantRestorable()
	})
}

func TestASegmentThatWasRegroupedAtOnceIsRestored(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.cfg.SegmentSize = 5 << 20 // a smaller one never counts as scattered
		n.start()
		for range 2 {
			n.interleave()
		}
		pass(10 * time.Second) // less than a late regrouping waits
		if files := n.regrouped(); files != 1 {
			t.Fatalf("%d files are regrouped", files)
		}
		n.start()
		n.wantComplete(1)
		n.wantRestorable()
	})
}

func TestABaseWithRegroupedFilesHasTheWholeHistory(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.cfg.RetainBytes = 1 << 30
		var err error
		n.broker, err = broker.Open(n.cfg)
		must(t, err)
		n.interleave()
		pass(time.Minute)
		n.start()
		if files := n.regrouped(); files < 3 || !n.bases()[0].Whole {
			t.Fatalf("%d files are regrouped, and the base is %+v", files, n.bases()[0])
		}
		n.wantComplete(1)
		n.wantRestorable()
		n.wantReadable()
	})
}
