package index_test

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/segment"
)

// insertModel knows which entries a queue has, and by which positions those in flight were handed out.
type insertModel struct {
	*testing.T
	*rand.Rand
	store *index.Store
	q     *index.Queue
	ready map[segment.LSN]bool
	held  []index.Entry
}

func (m *insertModel) insert() {
	var entries []index.Entry
	n, step := m.IntN(6000), 1+m.IntN(20)
	for lsn := segment.LSN(m.Uint64N(uint64(m.q.Last()) + 1)); len(entries) < n; {
		lsn += segment.LSN(1 + m.IntN(step))
		entries = append(entries, index.Entry{LSN: lsn, Size: uint32(lsn), Deadline: int64(lsn % 100)})
		m.ready[lsn] = true
	}
	for _, e := range m.held {
		delete(m.ready, e.LSN)
	}
	m.q.Insert(entries)
}

// take takes entries, which must be the lowest of those that are wanted.
func (m *insertModel) take(next func() (index.Entry, bool), wanted func(segment.LSN) bool) {
	lsns := slices.DeleteFunc(slices.Sorted(maps.Keys(m.ready)), func(lsn segment.LSN) bool { return !wanted(lsn) })
	for _, lsn := range lsns[:min(len(lsns), m.IntN(6000))] {
		e, ok := next()
		if !ok || e.LSN != lsn || e.Size != uint32(lsn) {
			m.Fatalf("got %+v, want %d", e, lsn)
		}
		delete(m.ready, lsn)
		m.held = append(m.held, e)
	}
}

func (m *insertModel) settle() {
	m.held = slices.DeleteFunc(m.held, func(e index.Entry) bool {
		switch m.IntN(5) {
		case 0:
			return false
		case 1:
			m.q.Requeue(e.Position)
			m.ready[e.LSN] = true
		default:
			m.q.Settle(e.Position)
		}
		return true
	})
}

func (m *insertModel) checkpoint() (err error) {
	for range 2 { // the second pages everything out
		c := m.store.Checkpoint()
		c.Queue(m.q)
		err = errors.Join(err, c.Commit(m.q.Last()))
	}
	if err == nil && m.IntN(2) == 0 {
		for _, e := range m.held {
			m.ready[e.LSN] = true
		}
		m.held = nil
		m.q, err = m.store.LoadQueue(1)
	}
	return err
}

func (m *insertModel) step() (err error) {
	switch m.IntN(6) {
	case 0:
		for range m.IntN(5000) {
			lsn := m.q.Last() + segment.LSN(1+m.IntN(3))
			m.q.Push(index.Item{LSN: lsn, Size: uint32(lsn), Deadline: int64(lsn % 100)})
			m.ready[lsn] = true
		}
	case 1:
		m.insert()
	case 2:
		m.take(m.q.Next, func(segment.LSN) bool { return true })
	case 3:
		m.take(func() (index.Entry, bool) { return m.q.Due(1) }, func(lsn segment.LSN) bool { return lsn%100 == 1 })
	case 4:
		m.settle()
	case 5:
		err = m.checkpoint()
	}
	return errors.Join(append(m.q.Check(), err)...)
}

func TestInsertedEntriesStandInOrderAndPositionsStayValid(t *testing.T) {
	t.Parallel()
	for seed := range testsize.Pick[uint64](1, 3, 20) {
		store, err := index.Open(index.Config{Dir: "index", FS: vfs.NewMem()})
		if err != nil {
			t.Fatal(err)
		}
		m := insertModel{T: t, Rand: rand.New(rand.NewPCG(seed, 0)), store: store, q: store.NewQueue(1), ready: map[segment.LSN]bool{}}
		for step := range 60 {
			if err := m.step(); err != nil || m.q.Ready() != len(m.ready) || m.q.InFlight() != len(m.held) {
				t.Fatalf("seed %d, step %d: %d ready and %d in flight, want %d and %d; %v", seed, step, m.q.Ready(), m.q.InFlight(), len(m.ready), len(m.held), err)
			}
		}
		if err := errors.Join(append(store.Check(), store.Close())...); err != nil {
			t.Fatal(err)
		}
	}
}
