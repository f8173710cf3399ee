package broker

import (
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// StopWorkers stops the broker's goroutines and waits for them.
func (b *Broker) StopWorkers() {
	b.Stop()
	b.workers.Wait()
}

// StopLog makes the log refuse everything, as a failed disk does.
func (b *Broker) StopLog() error { return b.log.Close() }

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

// Limits of what an outlet holds.
const (
	MaxOutletBytes    = maxOutletBytes
	MaxOutletMessages = maxOutletMessages
)

// Gather finds out what of the whole log is needed.
func (b *Broker) Gather() error {
	_, err := b.store.Compactor.FindLive(b.log.First(), b.log.Last())
	return err
}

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

// AgesAt returns when retention would drop a segment.
func (b *Broker) AgesAt(shed *queue.Shed) int64 {
	r := retentionWorker{broker: b, view: b.NewView()}
	return r.agesAt(shed)
}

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

// slowFinder stands for a long turn of the stream reader.
type slowFinder func()

func (f slowFinder) find([]queue.Message, search) ([]queue.Message, bool, error) {
	f()
	return nil, false, errCaughtUp
}

// OccupyStreamReader has the stream reader call turn, for an observer of a queue.
func (vh *VHost) OccupyStreamReader(name string, session *queue.Session, turn func()) error {
	q := vh.QueueNamed(name)
	vh.LockQueues()
	defer vh.UnlockAndDispatch()
	return q.Consume(&queue.Consumer{Tag: "slow", Session: session, Reading: &queue.Reading{Finder: slowFinder(turn)}})
}
