package wal

import (
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/segment"
)

func regroupFirst(t *testing.T, l *Log) SegmentInfo {
	t.Helper()
	awaitSealed(t, l, 1)
	must(t, l.SyncTo(t.Context(), l.Last()))
	_, err := l.Regroup(t.Context(), l.First(), l.Segments()[0].Last)
	must(t, err)
	return l.Segments()[0]
}

// describeRecords tells all that a cursor gives for the records up to last, except how a route is stored.
func describeRecords(t *testing.T, c *Cursor, last segment.LSN) (records []string) {
	t.Helper()
	defer c.Close()
	for c.Next() && c.LSN() <= last {
		r := c.Record()
		text := fmt.Sprint(c.LSN(), c.Time().UnixMilli(), r.Kind(), r.Flags(), r.Time())
		if p, err := r.Publish(); err == nil {
			queues, err := c.Queues(nil)
			must(t, err)
			text += fmt.Sprint(queues, string(p.Keys), string(p.Header), string(p.Body))
		} else {
			text += string(r.Payload())
		}
		records = append(records, text)
	}
	must(t, c.Err())
	return records
}

// fillWithEveryKind returns a log whose first segment has a topology snapshot, topology, settles, and publishes with a route set.
func fillWithEveryKind(t *testing.T) *Log {
	l := openLog(t, Config{Dir: t.TempDir(), Catalogue: func() []*segment.Batch {
		var b segment.Batch
		b.Append(segment.KindTopologySnapshot, 0, 0, 0, []byte("topology"))
		return []*segment.Batch{&b}
	}})
	set := &segment.RouteSet{ID: 1, Queues: []segment.QueueID{3, 1, 2}}
	for i := 0; len(l.list()) < 3; i++ {
		var b segment.Batch
		addPublish(&b, fmt.Sprint(i, strings.Repeat("x", 500)), segment.QueueID(1+i%3))
		b.BeginPublish(&segment.PublishHead{Set: set, Keys: testKeys, Header: []byte("h")})
		b.EndPublish()
		b.Append(segment.KindTopology, 0, 0, 0, fmt.Append(nil, "change ", i))
		b.AppendSettle(0, 0, 1, segment.SettleAck, []segment.Range{{From: 1, To: l.Last()}})
		must(t, l.Append(&b, func(segment.LSN) {}))
	}
	return l
}

func TestRegroupingKeepsEveryRecord(t *testing.T) {
	t.Parallel()
	l := fillWithEveryKind(t)
	last := l.Segments()[0].Last
	want := describeRecords(t, l.Cursor(1), last)
	regroupFirst(t, l)
	check := func(l *Log) {
		t.Helper()
		if f := l.Segments()[0]; !f.Old || f.Compacted() || f.MessagesOnly || f.Continues || f.Records != int(last) || !IsComplete(f.Path) {
			t.Errorf("the file is %+v", f)
		}
		if totals := l.TotalsFrom(0); totals.LastOld != last || totals.LastCompacted != 0 {
			t.Errorf("the totals are %+v", totals)
		}
		if got := describeRecords(t, l.Cursor(1), last); !slices.Equal(got, want) {
			t.Errorf("got the records\n%q\nwant\n%q", got, want)
		}
	}
	check(l)
	if _, err := l.Regroup(t.Context(), 1, last); !errors.Is(err, ErrGone) {
		t.Errorf("a second regrouping: %v", err)
	}
	closeLog(t, l)
	if report := verify(t, l.cfg.Dir); !report.Segments[0].Complete {
		t.Errorf("verify reports %+v", report.Segments[0])
	}
	l = openLog(t, l.cfg)
	check(l)

	compactFiles(t, l, 0, 0, every(2))
	if f := l.Segments()[0]; !f.Compacted() || IsComplete(f.Path) || l.TotalsFrom(0).LastCompacted != last {
		t.Errorf("after a compaction the file is %+v", f)
	}
}

func TestARegroupedFileWithADamagedHeaderStaysInTheHistory(t *testing.T) {
	t.Parallel()
	l := fillWithEveryKind(t)
	path := regroupFirst(t, l).Path
	closeLog(t, l)
	edit(t, path, flip(100))
	for range 2 { // the first start rewrites the header
		l = openLog(t, l.cfg)
		if f := l.Segments()[0]; f.Compacted() || f.MessagesOnly {
			t.Errorf("the file is %+v", f)
		}
		closeLog(t, l)
	}
	verify(t, l.cfg.Dir)
}

func TestADamagedRegroupedFileIsRepairedFromASegment(t *testing.T) {
	t.Parallel()
	l, _ := fillInterleaved(t, Config{SegmentSize: 1 << 20}, 100)
	peer, err := OpenReader(clone(t, l.cfg.Dir))
	must(t, err)
	defer peer.Close()
	file := regroupFirst(t, l)
	want, err := os.ReadFile(file.Path)
	must(t, err)
	path := filepath.Join(t.TempDir(), filepath.Base(file.Path))
	must(t, os.WriteFile(path, flip(len(want)/2)(slices.Clone(want)), 0o600))
	got, err := RepairFile(path, func(p Piece) iter.Seq[[]byte] { return slices.Values([][]byte{peer.Piece(p)}) })
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("the repair gives %d other bytes: %v", len(got), err)
	}
}

// fillInTurn fills a segment with messages for some queues, each of which gets run messages in a row. It returns each queue's records.
func fillInTurn(t *testing.T, size int64, queues, run, bodySize int) (*Log, [][]segment.LSN) {
	l, records := openLog(t, Config{Dir: t.TempDir(), SegmentSize: size, Disk: realDisk()}), make([][]segment.LSN, queues)
	body := make([]byte, bodySize)
	for i := 0; len(l.list()) < 2; {
		var b segment.Batch
		for lsn := l.Last() + 1; b.Len() < 64<<10; i, lsn = i+1, lsn+1 {
			rand.Read(body)
			addPublish(&b, string(body), segment.QueueID(1+i/run%queues))
			records[i/run%queues] = append(records[i/run%queues], lsn)
		}
		must(t, l.Append(&b, func(segment.LSN) {}))
	}
	awaitSealed(t, l, 1)
	must(t, l.SyncTo(t.Context(), l.Last()))
	for i := range records {
		records[i] = slices.DeleteFunc(records[i], func(lsn segment.LSN) bool { return lsn > l.list()[0].lastLSN() })
	}
	return l, records
}

// diskReads reads records of the first file with a cold cache. It counts one operation for each 256 KiB of adjacent pages, or less.
func diskReads(t *testing.T, l *Log, records []segment.LSN) (reads int) {
	s, v := l.list()[0], l.NewView()
	bytesRead(t, l, s)
	for _, lsn := range records {
		_, err := v.Record(lsn)
		must(t, err)
		v.Release()
	}
	run := 0
	for _, page := range residency(t, s) {
		if run = (run + 1) * int(page&1); run%(256<<10/os.Getpagesize()) == 1 {
			reads++
		}
	}
	return reads
}

func TestARegroupedBacklogIsReadInRuns(t *testing.T) {
	t.Parallel()
	for _, queues := range []int{100, 1000} {
		l, records := fillInTurn(t, 48<<20, queues, 1, 1024)
		wanted := records[7]
		if reads := diskReads(t, l, wanted); reads < len(wanted)/2 {
			t.Fatalf("%d queues: the segment takes only %d reads for %d messages", queues, reads, len(wanted))
		}
		regroupFirst(t, l)
		if reads := diskReads(t, l, wanted); reads*10 >= len(wanted) {
			t.Errorf("%d queues: %d reads for %d messages", queues, reads, len(wanted))
		}
	}
}

func TestTheBlocksOfAQueueAreRequestedTogether(t *testing.T) {
	t.Parallel()
	l, records := fillInTurn(t, 24<<20, 100, 1, 1024)
	regroupFirst(t, l)
	s, v, wanted := l.list()[0], l.NewView(), records[7]
	defer v.Release()
	bytesRead(t, l, s)
	_, err := v.Record(wanted[0])
	must(t, err)
	if !v.WantsPrefetch() {
		t.Fatal("the view wants no prefetch after it has waited for a block")
	}
	v.Prefetch(slices.Values(wanted[1:]))
	await(t, "the queue's last block", func() bool {
		block, _ := s.blockWith(wanted[len(wanted)-1])
		return s.blockPages(block).cached()
	})
	if read := cachedPages(t, s) * os.Getpagesize(); read > 2<<20 {
		t.Errorf("%d bytes were read for %d messages", read, len(wanted))
	}
}

func TestRegroupingSkipsCompressionOnlyForQueuesThatGainLittle(t *testing.T) {
	t.Parallel()
	l, body := openLog(t, Config{Dir: t.TempDir(), SegmentSize: 4 << 20}), make([]byte, 4000)
	for len(l.list()) < 2 {
		var b segment.Batch
		rand.Read(body)
		addPublish(&b, string(body), 1)
		addPublish(&b, strings.Repeat("x", len(body)), 2)
		must(t, l.Append(&b, func(segment.LSN) {}))
	}
	last := l.Segments()[0].Last
	want := describeRecords(t, l.Cursor(1), last)
	if file := regroupFirst(t, l); file.Size > file.Bytes*6/10 {
		t.Errorf("%d bytes of records take %d", file.Bytes, file.Size)
	}
	if !slices.Equal(describeRecords(t, l.Cursor(1), last), want) {
		t.Error("the records have changed")
	}
	stored, footer := 0, &l.list()[0].old.head
	for i := range footer.Blocks() {
		if b := footer.Block(i); b.Compressed > b.Raw {
			stored++
		}
	}
	if stored < 6 {
		t.Errorf("only %d of %d blocks are stored as they are", stored, footer.Blocks())
	}
}

func TestOnlyScatteredRecordsSaveReads(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		queues, run, bodySize int
		least, most           int // reads saved for 100 messages
	}{
		{queues: 100, run: 1, bodySize: 1024, least: 90, most: 100},
		{queues: 10, run: 50, bodySize: 1024, least: 1, most: 2},
		{queues: 1, run: 1, bodySize: 1024},
		{queues: 2, run: 1, bodySize: 16 << 10},
		{queues: 10, run: 1, bodySize: 100},
	} {
		l, records := fillInTurn(t, 2<<20, c.queues, c.run, c.bodySize)
		saved, err := l.NewView().ReadsSaved(1, func(yield func(iter.Seq[segment.LSN]) bool) {
			for _, queue := range records {
				yield(slices.Values(queue))
			}
		})
		must(t, err)
		if got := 100 * saved / int(l.list()[0].lastLSN()); got < c.least || got > c.most {
			t.Errorf("%+v: %d reads saved for 100 messages", c, got)
		}
	}
}

func TestBroadcastsAreNotRegrouped(t *testing.T) {
	t.Parallel()
	l, wide := openLog(t, Config{Dir: t.TempDir()}), &segment.RouteSet{ID: 1}
	for q := range segment.QueueID(500) {
		wide.Queues = append(wide.Queues, q+1)
	}
	for len(l.list()) < 2 {
		var b segment.Batch
		b.BeginPublish(&segment.PublishHead{Set: wide, Keys: testKeys})
		b.EndPublish()
		must(t, l.Append(&b, func(segment.LSN) {}))
	}
	awaitSealed(t, l, 1)
	must(t, l.SyncTo(t.Context(), l.Last()))
	if _, err := l.Regroup(t.Context(), 1, l.Segments()[0].Last); !errors.Is(err, ErrWideRoutes) || l.Segments()[0].Old {
		t.Errorf("got %v, and the file %+v", err, l.Segments()[0])
	}
	if left, _ := filepath.Glob(filepath.Join(l.cfg.Dir, "*"+temporarySuffix)); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

func TestARepairCountsOnlyTheDamagedRecordsOfARegroupedFile(t *testing.T) {
	t.Parallel()
	l := fillWithEveryKind(t)
	file, lost := regroupFirst(t, l), 0
	closeLog(t, l)
	edit(t, file.Path, func(data []byte) []byte {
		epoch, _ := segment.TrailerEpoch(data)
		footer, err := segment.ParseOldFooter(data, epoch)
		must(t, err)
		for i := range footer.Blocks() {
			if b := footer.Block(i); footer.OnlyPublishes(i) {
				lost = b.Count
				return flip(int(b.Offset) + b.Compressed/2)(data)
			}
		}
		return data
	})
	var repairs []Repaired
	must(t, repairLog(t, l.cfg.Dir, filepath.Join(t.TempDir(), "aside"), func(r Repaired) error { repairs = append(repairs, r); return nil }))
	if len(repairs) != 1 || repairs[0].Lost != lost {
		t.Errorf("got %+v, want one file with %d lost records", repairs, lost)
	}
	verify(t, l.cfg.Dir)
}
