package wal

import (
	"bufio"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/lane"
	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/segment"
)

func TestWhatWasReadLeavesMemory(t *testing.T) {
	if platform.Portable {
		lane.Unsupported(t, "reads /proc")
	}
	dir := t.TempDir()
	l := openLog(t, Config{Dir: dir, SegmentSize: 1 << 20})
	body := make([]byte, 1024)
	var batch segment.Batch
	for len(l.list()) < 4 {
		fillBatch(&batch, 64, 1024, body)
		must(t, l.Append(&batch, nil))
	}
	must(t, l.Close())

	l = openOnly(t, Config{Dir: dir}) // no page releaser but us
	read := func() {
		t.Helper()
		v := l.NewView()
		defer v.Release()
		for lsn := l.First(); lsn <= l.Last(); lsn++ {
			if _, err := v.Record(lsn); err != nil {
				t.Fatal(err)
			}
		}
	}
	read()
	if resident := residentBelow(t, dir); resident < 2<<20 {
		t.Fatalf("%d bytes are resident after all was read", resident)
	}
	held := l.NewView()
	record, err := held.Record(l.First())
	must(t, err)
	l.releaseRead()
	if resident := residentBelow(t, dir); resident != 0 {
		t.Fatalf("%d bytes are resident after cooling", resident)
	}
	if !record.Valid() {
		t.Fatal("a record that is held was changed by cooling")
	}
	held.Release()
	read()
	l.releaseRead()
	if resident := residentBelow(t, dir); resident != 0 {
		t.Fatalf("%d bytes are resident after cooling again", resident)
	}
}

// residentBelow is how much of the files below a folder is mapped and in this process's memory.
func residentBelow(t *testing.T, dir string) (bytes int64) {
	t.Helper()
	maps, err := os.Open("/proc/self/smaps")
	must(t, err)
	defer maps.Close()
	ours := false
	for lines := bufio.NewScanner(maps); lines.Scan(); {
		switch fields := strings.Fields(lines.Text()); {
		case !strings.HasSuffix(fields[0], ":"): // address, permissions, offset, device, inode, path
			ours = strings.HasPrefix(fields[len(fields)-1], dir)
		case ours && fields[0] == "Rss:":
			kib, err := strconv.ParseInt(fields[1], 10, 64)
			must(t, err)
			bytes += kib << 10
		}
	}
	return bytes
}

func TestCursorDoesNotWaitForACompaction(t *testing.T) {
	l := openLog(t, Config{Dir: t.TempDir(), SegmentSize: 1 << 20})
	var batch segment.Batch
	fillBatch(&batch, 1, 1024, make([]byte, 1024))
	must(t, l.Append(&batch, nil))
	l.retiring.Lock() // as a compaction does while it syncs
	defer l.retiring.Unlock()
	c := l.Cursor(l.First())
	defer c.Close()
	if !c.Next() {
		t.Fatalf("no record: %v", c.Err())
	}
}
