package broker

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/store"
	"github.com/millrace-mq/millrace/wal"
)

// Store returns the data folder.
func (b *Broker) Store() *store.Store { return b.store }

// RaiseFloor logs a history floor.
func (b *Broker) RaiseFloor(f state.Floor) error { return b.state.CommitFloor(b.term, f) }

// KeepTransient logs whether transient messages are kept.
func (b *Broker) KeepTransient(keep bool) error { return b.state.CommitKeeping(b.term, keep) }

// Checkpoint writes one now. Only for a broker whose configuration never asks for one.
func (b *Broker) Checkpoint() error { return b.store.Checkpoints.Write() }

// FlushJournal returns when all that has left the queues so far is in the log.
func (b *Broker) FlushJournal() { b.journal.Await(time.Minute) }

// StopWorkers stops the broker's goroutines and waits for them.
func (b *Broker) StopWorkers() {
	b.Stop()
	b.workers.Wait()
}

// StopLog makes the log refuse everything, as a failed disk does.
func (b *Broker) StopLog() error { return b.log.Close() }

// FirstInLog is the oldest record that the log still has.
func (b *Broker) FirstInLog() segment.LSN { return b.log.First() }

// LastInLog is the newest record.
func (b *Broker) LastInLog() segment.LSN { return b.log.Last() }

// Follow makes a second state of the log alone, as a follower would, and returns what of the durable queues and their
// bindings is otherwise in the two. The log has everything from its beginning on, and no transient messages.
func (b *Broker) Follow() (differences []string, err error) {
	store, err := index.Open(index.Config{Dir: "index", FS: vfs.NewMem()})
	if err != nil {
		return nil, err
	}
	defer store.Close()
	other := b.state.Beside(store)
	cursor := b.log.Cursor(1)
	defer cursor.Close()
	if _, err := other.NewReplayer().Run(cursor, state.Filter{}); err != nil {
		return nil, err
	}
	mine, others := described(b.Hosts()), described(other.Hosts())
	for name, what := range mine {
		if others[name] != what {
			differences = append(differences, fmt.Sprintf("%s: leader %s, follower %s", name, what, others[name]))
		}
		delete(others, name)
	}
	for name, what := range others {
		differences = append(differences, fmt.Sprintf("%s: only the follower has %s", name, what))
	}
	return differences, cursor.Err()
}

// described tells of each durable queue which records are in it, and how it is bound.
func described(hosts []*state.Host) map[string]string {
	all := make(map[string]string)
	for _, h := range hosts {
		for x := range h.Topology.Router.Exchanges() {
			all[h.Name+" exchange "+x.Name] = fmt.Sprintf("%s %v %s %v", x.Type, x.Durable, x.Alternate, x.Delays)
		}
		for binding := range state.RouterOf(h).Bindings() {
			all[fmt.Sprintf("%s binding %s %s %s", h.Name, binding.Source, binding.Key, binding.Destination)] = "there"
		}
		h.LockQueues()
		for _, q := range h.Queues.ByID {
			var records []segment.LSN
			for level := range q.Levels() {
				records, _ = level.LiveIn(records, 1, ^segment.LSN(0)-1)
			}
			slices.Sort(records)
			all[h.Name+" queue "+q.Name] = fmt.Sprintf("%v %+v", records, q.Rules())
		}
		h.UnlockQuiet()
	}
	return all
}

// Owned is how many exclusive queues the client remembers.
func (c *Connection) Owned() int { return len(c.exclusive) }

// Heavy reports whether the client counts as one that floods.
func (c *Connection) Heavy() bool { return c.flow.heavy() }

// Bury makes the dead-letter worker look for deaths.
func (b *Broker) Bury() { b.letters.Wake() }

// Limits of what an outlet holds.
const (
	MaxOutletBytes    = maxOutletBytes
	MaxOutletMessages = maxOutletMessages
)

// Held is how many messages the exchanges of a virtual host keep.
func (b *Broker) Held(vhost string) (n int) {
	vh := b.VHost(vhost)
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
func (b *Broker) Sealed() bool {
	files := b.log.Segments()
	return !slices.ContainsFunc(files[:len(files)-1], func(s wal.SegmentInfo) bool { return !s.Sealed })
}

// Gather finds out what of the whole log is needed.
func (b *Broker) Gather() error {
	_, err := b.store.FindLive(b.log.First(), b.log.Last())
	return err
}

// Relocate makes one pass of the relocator.
func (b *Broker) Relocate() error { return b.store.Compactor.Compact(context.Background()) }

// EachRecord reads the whole log.
func (b *Broker) EachRecord(yield func(r segment.Record, queues []segment.QueueID)) error {
	cursor := b.log.Cursor(1)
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
func (b *Broker) Contents() (map[segment.QueueID][]segment.LSN, error) {
	contents := make(map[segment.QueueID][]segment.LSN)
	for vh := range b.hosts {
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

// Restate returns what the next segment would begin with, made anew or kept.
func (b *Broker) Restate(anew bool) (batches []*segment.Batch) {
	b.log.BetweenAppends(func(segment.LSN) { // as the log calls it
		if anew {
			b.state.Snapshot = state.Snapshot{}
		}
		batches = b.state.TopologySnapshot()
	})
	return batches
}

// Topology states all that there is but horizons and holds, an entry of a topology snapshot each, sorted.
func (b *Broker) Topology() (entries []string) {
	v := b.state.View()
	v.Payloads(func(payload []byte) {
		err := state.EachChange(payload, func(entry []byte) error {
			t, _, err := state.DecodeRecord(entry)
			if delete(t, "holds"); t["op"] == schema.RaiseFloor && t["record"] == int64(0) {
				return err
			}
			delete(t, "horizon")
			delete(t, "untimed")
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

// Continuing is how many files of the log do not begin with a topology snapshot.
func (b *Broker) Continuing() (n int) {
	for _, s := range b.log.Segments() {
		if s.Continues {
			n++
		}
	}
	return n
}

// LogFiles are the files of the log, oldest first.
func (b *Broker) LogFiles() []wal.SegmentInfo { return b.log.Segments() }

// CountedExchanges is how many exchanges have counts.
func (vh *VHost) CountedExchanges() int {
	vh.exchanges.Lock()
	defer vh.exchanges.Unlock()
	return len(vh.exchanges.byName)
}

// EndTerm ends the broker's term, as the loss of leadership will.
func (b *Broker) EndTerm() { b.term.End() }

// CommitOnly logs and applies a change, and does nothing of what follows it, such as giving queues new rules.
func (vh *VHost) CommitOnly(c *state.Change) error {
	vh.Topology.Lock()
	defer vh.Topology.Unlock()
	_, err := vh.Commit(vh.broker.term, nil, c)
	return err
}

// StoreBatch appends a batch, and waits until it is safe.
func (vh *VHost) StoreBatch(batch *state.Batch) error {
	return vh.storeDecision(batch, vh.broker.Now())
}

// TermLog returns the log that takes changes of the topology.
func (b *Broker) TermLog() state.Log { return b.term }

// UnreadIDs returns how many records a lookup of an unknown message id would read first.
func (c *Connection) UnreadIDs() (n int) {
	for q := range c.vhost.QueuesInTurn {
		some, _, _ := q.Waits().Candidates(nil, queue.WaiterNames{}, Scheduled|Retrying|Parked, 0, waitersAtOnce)
		n += len(some)
	}
	return n
}

// RecoverClientStateAgain repeats the step of a start that reads client state.
func (vh *VHost) RecoverClientStateAgain() error { return vh.readHidden(vh.ClientKeys.Recover) }

// OldestSegment returns the segment that a stream would drop next.
func (vh *VHost) OldestSegment(name string) queue.Shed {
	q := vh.QueueNamed(name)
	vh.LockQueues()
	defer vh.UnlockQuiet()
	shed, _ := q.AsStream().OldestSegment()
	return shed
}

// AgesAt returns when the stream reader would drop a segment.
func (b *Broker) AgesAt(shed *queue.Shed) int64 {
	r := streamReader{broker: b, view: b.NewView()}
	return r.agesAt(shed)
}

// AwaitAppend returns once the append lock is free.
func (b *Broker) AwaitAppend() { b.log.Barrier() }

// Stating is how many files of the log begin with a topology snapshot.
func (b *Broker) Stating() int { return len(b.log.Segments()) - b.Continuing() }

// Routing reports whether the topology lock of a virtual host is held.
func (b *Broker) Routing(vhost string) bool {
	for vh := range b.hosts {
		if vh.Name == vhost {
			if !vh.Topology.TryLock() {
				return true
			}
			vh.Topology.Unlock()
		}
	}
	return false
}

// PlansCheckBacks reports whether the clock will wake for a round of check-backs.
func (vh *VHost) PlansCheckBacks() bool {
	vh.checkBacks.Lock()
	defer vh.checkBacks.Unlock()
	return vh.checkBacks.due != 0
}

// DeclareUnchecked creates a durable queue as a version would that does not know its arguments.
func (vh *VHost) DeclareUnchecked(name string, arguments map[string]any) error {
	vh.Topology.Lock()
	defer vh.Topology.Unlock()
	_, err := vh.Commit(vh.broker.term, nil, &state.Change{Op: schema.DeclareQueue, Queue: queue.Declaration{Name: name, Durable: true, Arguments: arguments}})
	return err
}
