package coretest

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// RaiseFloor logs a history floor.
func (f *Fixture) RaiseFloor(floor state.Floor) error {
	return f.Broker.Internals().Store.State.CommitFloor(f.Broker.Internals().Term, floor)
}

// KeepTransient logs whether transient messages are kept.
func (f *Fixture) KeepTransient(keep bool) error {
	return f.Broker.Internals().Store.State.CommitKeeping(f.Broker.Internals().Term, keep)
}

// FlushJournal returns when all that has left the queues so far is in the log.
func (f *Fixture) FlushJournal() { f.Broker.Internals().AwaitJournal(time.Minute) }

// Held is how many messages the exchanges of a virtual host keep.
func (f *Fixture) Held(vhost string) (n int) {
	vh := f.Broker.VHost(vhost)
	vh.Topology.RLock()
	defer vh.Topology.RUnlock()
	vh.LockQueues()
	defer vh.UnlockQuiet()
	for _, q := range vh.Topology.Holding {
		n += q.Ready()
	}
	return n
}

// Sealed reports whether all of the log's files but the newest are sealed.
func (f *Fixture) Sealed() bool {
	files := f.Broker.Log().Segments()
	return !slices.ContainsFunc(files[:len(files)-1], func(s wal.SegmentInfo) bool { return !s.Sealed })
}

// Compact makes one pass of the compactor.
func (f *Fixture) Compact() error {
	return f.Broker.Internals().Store.Compactor.Compact(context.Background())
}

// EachRecord reads the whole log.
func (f *Fixture) EachRecord(yield func(r segment.Record, queues []segment.QueueID)) error {
	cursor := f.Broker.Log().Cursor(1)
	defer cursor.Close()
	var queues []segment.QueueID
	for cursor.Next() {
		if queues = queues[:0]; cursor.Record().Kind() == segment.KindPublish {
			var err error
			if queues, err = cursor.Queues(queues); err != nil {
				return err
			}
		}
		yield(cursor.Record(), queues)
	}
	return cursor.Err()
}

// Contents are the records in each durable queue, ready or with somebody, those of exchanges among them.
func (f *Fixture) Contents() (map[segment.QueueID][]segment.LSN, error) {
	contents := make(map[segment.QueueID][]segment.LSN)
	for _, vh := range f.Broker.Hosts() {
		for q := range vh.QueuesInTurn {
			if !q.Durable {
				continue
			}
			held := []segment.LSN{}
			for level := range q.Levels() {
				for from := segment.LSN(1); ; {
					n := len(held)
					var err error
					if held, err = level.LiveIn(held, from, ^segment.LSN(0)); err != nil {
						return nil, err
					}
					if len(held) == n {
						break
					}
					from = held[len(held)-1] + 1
				}
			}
			slices.Sort(held)
			contents[q.ID] = held
		}
	}
	return contents, nil
}

// NextSnapshot returns what the next segment would begin with, rebuilt or cached.
func (f *Fixture) NextSnapshot(rebuilt bool) (batches []*segment.Batch) {
	f.Broker.Log().BetweenAppends(func(segment.LSN) { // as the log calls it
		if rebuilt {
			f.Broker.Internals().Store.State.Snapshot = state.Snapshot{}
		}
		batches = f.Broker.Internals().Store.State.TopologySnapshot()
	})
	return batches
}

// TopologyEntries returns the entries of a topology snapshot, sorted, without horizons and holds.
func (f *Fixture) TopologyEntries() (entries []string) {
	v := f.Broker.Internals().Store.State.View()
	v.Payloads(func(payload []byte) {
		err := state.EachChange(payload, func(entry []byte) error {
			t, _, err := state.DecodeRecord(entry)
			delete(t, "holds")
			if t["op"] == schema.RaiseFloor && t["record"] == int64(0) {
				return err
			}
			delete(t, "horizon")
			delete(t, "untimed")
			delete(t, "earlier_ttls")
			delete(t, "end_after") // the end of a stream is logged with a delay
			delete(t, "end_offset")
			entries = append(entries, string(t.Raw()))
			return err
		})
		if err != nil {
			panic(err)
		}
	})
	slices.Sort(entries)
	return entries
}

// DeclaredEntries is TopologyEntries without the history floor, which a running broker raises whenever it deletes a file.
func (f *Fixture) DeclaredEntries() []string {
	return slices.DeleteFunc(f.TopologyEntries(), func(entry string) bool { return strings.Contains(entry, schema.RaiseFloor) })
}

// Continuing is how many files of the log do not begin with a topology snapshot.
func (f *Fixture) Continuing() (n int) {
	for _, s := range f.Broker.Log().Segments() {
		if s.Continues {
			n++
		}
	}
	return n
}
