package index

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/segment"
)

// harm damages the middle of each of the view's tables.
func harm(t *testing.T, dir string) {
	t.Helper()
	tables, err := filepath.Glob(filepath.Join(dir, "*"+tableSuffix))
	if err != nil || len(tables) == 0 {
		t.Fatalf("tables %v, %v", tables, err)
	}
	for _, path := range tables {
		file, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		info, err := file.Stat()
		if err == nil {
			_, err = file.WriteAt(make([]byte, info.Size()/4), info.Size()/3)
		}
		if err = errors.Join(err, file.Close()); err != nil {
			t.Fatal(err)
		}
	}
}

// logged is what a log tells of a queue: all that came and has not been settled.
type logged map[segment.LSN]Item

func (l logged) between(from, to segment.LSN) (items []Item) {
	for lsn, it := range l {
		if from <= lsn && lsn <= to {
			items = append(items, it)
		}
	}
	slices.SortFunc(items, func(a, b Item) int { return int(a.LSN) - int(b.LSN) })
	return items
}

// A view whose tables are damaged is rebuilt while its queue is in use: what can be read is taken over, the log tells the rest, who
// had an entry has it still, and nothing is lost.
func TestDamagedViewIsRebuiltBesideItsQueue(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "index")
	s, err := Open(Config{Dir: dir, Reserve: true})
	if err != nil {
		t.Fatal(err)
	}
	const chunks, taken = 60, 20 * chunkSlots
	q, log := s.NewQueue(1), logged{}
	for lsn := segment.LSN(1); lsn <= chunks*chunkSlots; lsn++ {
		it := Item{LSN: lsn * 3, Size: uint32(lsn * 7919 % 100_003), Deadline: int64(lsn % 5 * 1000)}
		q.Push(it)
		log[it.LSN] = it
	}
	var held []Entry
	for range taken {
		e, _ := q.Next()
		held = append(held, e)
	}
	settle := func(e Entry) {
		t.Helper()
		if !q.Settle(e.Position) {
			t.Fatalf("entry %d was not settled", e.LSN)
		}
		delete(log, e.LSN)
	}
	for i := 0; i < taken; i += 3 {
		settle(held[i])
	}
	checkpoint(t, s, 1, q)
	checkpoint(t, s, 1, q)
	if err := pebbleOf(s).Flush(); err != nil {
		t.Fatal(err)
	}
	harm(t, dir)
	for i := 1; i < taken; i += 1500 { // some of them cannot be read
		settle(held[i])
		q.Requeue(held[i+1].Position)
	}
	if err := q.Err(); !errors.Is(err, ErrCorrupt) || q.Retry() {
		t.Fatalf("the damage is not found: %v", err)
	}

	aside := dir + ".damaged"
	r, err := s.Rebuild(aside)
	if err != nil {
		t.Fatal(err)
	}
	r.Queue(q)
	if r.Pending() == 0 {
		t.Fatal("nothing is stored")
	}
	if err := r.Copy(); err != nil {
		t.Fatal(err)
	}
	lost, err := r.Commit()
	if err != nil || len(lost) == 0 || len(lost) > chunks/2 {
		t.Fatalf("%d of %d chunks lost, %v", len(lost), chunks, err)
	}
	waiting := q.Postponed()
	if waiting == 0 {
		t.Fatal("no decision waits")
	}
	for _, l := range lost {
		items := log.between(l.From, l.To)
		if l.From < held[taken-chunkSlots].LSN && q.Restore(l, items[1:], waiting) {
			t.Errorf("records %d to %d are restored without one of them", l.From, l.To)
		}
		if !q.Restore(l, items, waiting) {
			t.Errorf("records %d to %d are not restored", l.From, l.To)
		}
	}
	s.MarkRebuilt()
	if !q.Retry() || q.Err() != nil {
		t.Errorf("after the renewal: %v", q.Err())
	}
	checkQueue(t, q)
	checkpoint(t, s, 1, q)
	if live := q.InFlight() + q.Ready(); live != len(log) {
		t.Errorf("%d entries, want %d", live, len(log))
	}
	if got := lsns(q); !slices.IsSorted(got) || got[0] != held[2].LSN {
		t.Errorf("%d entries are ready, from record %d on, want %d", len(got), got[0], held[2].LSN)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(aside); err != nil {
		t.Errorf("the damaged view is not kept: %v", err)
	}
	if s, err = Open(Config{Dir: dir}); err != nil {
		t.Fatal(err)
	}
	if q, err = s.LoadQueue(1); err != nil {
		t.Fatal(err)
	}
	items, err := q.Items(0, ^segment.LSN(0))
	if want := log.between(0, ^segment.LSN(0)); err != nil || !slices.Equal(items, want) {
		t.Errorf("stored are %d entries, want %d, %v", len(items), len(want), err)
	}
	for _, err := range s.Check() {
		t.Error(err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	t.Logf("crash: 1 rounds, 0 cut points, 1 faults, %d looked for, 0 lost", len(log))
}
