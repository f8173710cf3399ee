package history

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
)

// Topology is the virtual hosts, exchanges, queues and bindings at a point in the log. It also remembers deleted queues. Create it with
// NewTopology. It is not safe for concurrent use.
type Topology struct {
	restored  segment.LSN
	seek      *Seek             // of the last restore; nil if that was not a seek
	seekEnd   segment.LSN       // the last record of its batch so far
	hosts     map[uint32]*vhost // existing hosts only
	hostNames map[uint32]string // includes deleted hosts
	queues    map[segment.QueueID]*Queue
	byName    map[queueName][]*Queue // oldest first
	consumers map[segment.LSN]*Consumer
	started   Moment
	starts    []start // ascending
	unknown   map[string]int
	groups    map[string]int   // of all virtual hosts, remote ones too
	shards    map[string][]int // likewise; nil unless the host is sharded
	directory segment.LSN
	keeping   schema.Keeping
	settled   segment.LSN // see [schema.SettledFrom]
	pins      pins.Set
	erased    erasure.Packed
	snapshot  segment.LSN // the last one that was applied

	at            Moment
	deleted       []*Queue // by the last record
	snapshotEnded bool     // the last record ended a snapshot, so unknown queues do not exist
	missed        bool     // records are missing, so the next snapshot is applied
	skipped       bool     // they are missing only because of Skipped
	inSnapshot    bool     // a snapshot is being applied
	untouched     bool     // all records so far were snapshots
	unclaimed     map[*Queue]struct{}
}

type queueName struct{ host, name string }

// NewTopology returns an empty Topology.
func NewTopology() *Topology {
	return &Topology{
		hosts: make(map[uint32]*vhost), hostNames: make(map[uint32]string), queues: make(map[segment.QueueID]*Queue),
		byName: make(map[queueName][]*Queue), consumers: make(map[segment.LSN]*Consumer), unknown: make(map[string]int),
		groups: make(map[string]int), shards: make(map[string][]int), missed: true, untouched: true,
	}
}

// Apply applies the next record, which was written at the given time. An error matches segment.ErrCorrupt or is an *amqp.Error. The rest of
// a malformed record is still applied, and the caller may continue.
func (t *Topology) Apply(r segment.Record, when time.Time) error {
	t.deleted, t.snapshotEnded = t.deleted[:0], false
	switch kind := r.Kind(); kind {
	case segment.KindTopologySnapshot:
		t.at = Moment{r.LSN(), when}
		return t.applySnapshot(r)
	case segment.KindTopology:
		t.at = Moment{r.LSN(), when}
		t.endSnapshot()
		return t.entry(r.Payload(), r.LSN())
	default:
		t.followSeek(r)
		if t.inSnapshot || t.untouched {
			t.at = Moment{r.LSN(), when}
			t.endSnapshot()
		}
		if name := kind.String(); name == "consumer" || name == "start" { // these hold field tables too
			t.at = Moment{r.LSN(), when}
			return t.entry(r.Payload(), r.LSN())
		}
	}
	return nil
}

// Erased returns the messages of the finished erasures. The log no longer has them, but a cold object may.
func (t *Topology) Erased() (*erasure.Set, error) { return t.erased.Unpack() }

// Missed notes that records were skipped. The next snapshot then replaces the topology.
func (t *Topology) Missed() {
	if t.inSnapshot {
		t.endSnapshot()
	}
	t.missed, t.skipped = true, false
}

// applySnapshot applies the first topology snapshot, or one after missed records. All others repeat the current state.
func (t *Topology) applySnapshot(r segment.Record) error {
	if !t.missed {
		return nil
	}
	if !t.inSnapshot {
		t.inSnapshot, t.snapshot = true, r.LSN()
		t.unclaimed = make(map[*Queue]struct{})
		for _, q := range t.queues {
			if q.Exists() && !t.skipped {
				t.unclaimed[q] = struct{}{}
			}
		}
		t.settled, t.erased = 0, nil
		clear(t.hosts)
		clear(t.groups)
		clear(t.shards)
	}
	var faults []error
	for raw, err := range Entries(r.Payload()) {
		if err == nil {
			err = t.entry(raw, 0)
		}
		if err != nil {
			faults = append(faults, err)
		}
	}
	return errors.Join(faults...)
}

// endSnapshot is called with the first record after a snapshot. It deletes the queues that the snapshot did not name.
func (t *Topology) endSnapshot() {
	if t.untouched {
		t.untouched, t.missed = false, t.missed && t.inSnapshot // a log that does not begin with a snapshot began empty
	}
	if !t.inSnapshot {
		return
	}
	t.inSnapshot, t.missed, t.skipped, t.snapshotEnded = false, false, false, !t.skipped
	for q := range t.unclaimed {
		t.retire(q)
	}
	t.unclaimed = nil
}

// entry applies a change. lsn is the record's, or 0 in a snapshot.
func (t *Topology) entry(raw amqp.RawTable, lsn segment.LSN) error {
	table, err := raw.Decode()
	if err != nil {
		return fmt.Errorf("topology record: %w", err)
	}
	f := schema.Fields{Table: table}
	if err := t.change(&f, lsn); err != nil {
		return err
	}
	return fieldError(&f)
}

func (t *Topology) change(f *schema.Fields, lsn segment.LSN) error {
	switch op := f.Text("op"); op {
	case schema.PutVHost:
		t.createHost(f)
	case schema.DeleteVHost:
		t.deleteHost(f.Text("name"))
	case schema.RestoreQueue:
		t.restored, t.seek = max(t.restored, lsn), readSeek(f, lsn)
		if lsn == 0 {
			t.restored = max(t.restored, segment.LSN(f.Int("record")))
		}
		if q := t.queues[segment.QueueID(f.OptionalInt("id"))]; q != nil {
			q.noteRestore(f, lsn, t.at.Time)
		}
	case schema.NoteUsed, schema.FinishErasure, schema.NotePlan:
	case schema.KeepErased:
		t.erased = append(t.erased, f.Text("lists")...)
	case schema.RaiseFloor:
		return t.applyFloor(f, lsn)
	case schema.KeepTransient:
		if c := f.KeepingChange(uint64(lsn)); f.Err == nil {
			t.keeping = t.keeping.With(c)
		}
	case schema.NoteDirectory:
		t.directory = segment.LSN(f.Int("record"))
	case schema.StartBroker:
		t.started, t.settled = t.at, segment.LSN(f.OptionalInt(schema.SettledFrom))
		t.starts = append(t.starts, start{lsn, schema.Optional[bool](f, "clean")})
	case schema.StartConsumer:
		t.consumers[lsn] = readConsumer(f, t.at)
	default:
		known, ok := schema.Operations[op]
		if ok && known.Scope != schema.VHost {
			return nil
		}
		host := t.hosts[uint32(f.Int("vhost"))]
		if host == nil {
			return nil // deleted, or created in a missing record
		}
		if !ok && op != "" {
			t.unknown[op]++
		}
		return host.change(op, f, lsn)
	}
	return nil
}

func (t *Topology) createHost(f *schema.Fields) {
	id, name := uint32(f.Int("vhost")), f.Text("name")
	if f.Err != nil {
		return
	}
	t.groups[name], t.shards[name] = int(schema.Optional[int64](f, "group")), f.Shards()
	if t.hosts[id] != nil {
		return
	}
	if t.hostNames[id] = name; !schema.Optional[bool](f, "remote") { // otherwise its queues are in another group's log
		t.hosts[id] = newVHost(t, id, name)
	}
}

func (t *Topology) deleteHost(name string) {
	delete(t.groups, name)
	delete(t.shards, name)
	for id, host := range t.hosts {
		if host.name != name {
			continue
		}
		for _, q := range host.all() {
			t.retire(q)
		}
		delete(t.hosts, id)
	}
}

// addQueue adds a queue, or returns the existing one with its id.
func (t *Topology) addQueue(q Queue) *Queue {
	if host := t.hosts[q.VHost]; host != nil && (host.oldest == 0 || q.ID < host.oldest) {
		host.oldest = q.ID
	}
	if known := t.queues[q.ID]; known != nil {
		known.Deleted = Moment{}
		delete(t.unclaimed, known)
		return known
	}
	made := &q
	t.queues[q.ID] = made
	if q.Keeps == "" {
		name := queueName{q.Host, q.Name}
		t.byName[name] = append(t.byName[name], made)
	}
	return made
}

// retire marks a queue as deleted.
func (t *Topology) retire(q *Queue) {
	if q.Exists() {
		q.Deleted = t.at
		t.deleted = append(t.deleted, q)
	}
}

// Queue returns the queue with an id, even if it was deleted, or nil if it is unknown.
func (t *Topology) Queue(id segment.QueueID) *Queue { return t.queues[id] }

// KeepsTransient reports whether a queue keeps the transient message in record lsn across a restart.
func (t *Topology) KeepsTransient(id segment.QueueID, lsn segment.LSN) bool {
	q := t.queues[id]
	return q != nil && (q.survives() || q.Durable && q.Keeps == "" && t.keeping.Covers(uint64(lsn)) && schema.MayKeepTransient(q.Name))
}

// Replicated reports whether a cluster has written the last records.
func (t *Topology) Replicated() bool { return t.keeping.Covers(uint64(t.at.LSN) + 1) }

// Find returns the queues with a name in the named virtual host, oldest first. It includes deleted queues.
func (t *Topology) Find(host, name string) []*Queue {
	return slices.SortedFunc(slices.Values(t.byName[queueName{host, name}]), func(a, b *Queue) int { return cmp.Compare(a.ID, b.ID) })
}

// Queues yields all known queues, ordered by id. It includes deleted queues and holding queues.
func (t *Topology) Queues() iter.Seq[*Queue] {
	return func(yield func(*Queue) bool) {
		for _, id := range slices.Sorted(maps.Keys(t.queues)) {
			if !yield(t.queues[id]) {
				return
			}
		}
	}
}

// Deleted returns the queues that the last record deleted. The result is valid until the next Apply.
func (t *Topology) Deleted() []*Queue { return t.deleted }

// has reports whether a queue may exist. Only a snapshot proves that an unknown queue does not.
func (t *Topology) has(id segment.QueueID) bool {
	if q := t.queues[id]; q != nil {
		return q.Exists()
	}
	return !t.snapshotEnded
}

// deletedBefore reports whether a queue that the current record names is known to have been deleted earlier.
func (t *Topology) deletedBefore(r segment.Record, id segment.QueueID) bool {
	if q := t.queues[id]; q != nil {
		return !q.Exists() && q.Deleted.LSN < r.LSN()
	}
	return !t.missed && segment.LSN(id) < t.snapshot
}

// Consumer returns the consumer that a record started, or nil if it is unknown.
func (t *Topology) Consumer(lsn segment.LSN) *Consumer { return t.consumers[lsn] }

// Restored returns a record of the last restore's batch, or 0. Some of its messages may follow in that batch.
func (t *Topology) Restored() segment.LSN {
	for _, l := range slices.Backward(t.pins.Losses) { // only these remember the restores of deleted queues
		if l.Kind == pins.Restored {
			return max(t.restored, l.Record)
		}
	}
	return t.restored
}

// Started returns the broker's last logged start.
func (t *Topology) Started() Moment { return t.started }

// Unknown counts the operations of newer versions, which were ignored.
func (t *Topology) Unknown() map[string]int { return maps.Clone(t.unknown) }

// VHosts yields the id and name of each existing virtual host, ordered by id.
func (t *Topology) VHosts() iter.Seq2[uint32, string] {
	return func(yield func(uint32, string) bool) {
		for _, id := range slices.Sorted(maps.Keys(t.hosts)) {
			if !yield(id, t.hosts[id].name) {
				return
			}
		}
	}
}

// HostGroups returns the raft group of each virtual host, including the hosts of other groups, which VHosts omits.
func (t *Topology) HostGroups() map[string]int { return maps.Clone(t.groups) }

// HostShards returns the raft groups of each sharded virtual host. The caller must not change the lists.
func (t *Topology) HostShards() map[string][]int { return maps.Clone(t.shards) }

// Directory is the record of group 0 up to which this group has copied the users and virtual hosts, or 0.
func (t *Topology) Directory() segment.LSN { return t.directory }

// QueueName returns a queue's display name. ok is false if the queue is unknown.
func (t *Topology) QueueName(id segment.QueueID) (name string, ok bool) {
	if q := t.queues[id]; q != nil {
		return q.String(), true
	}
	return strconv.FormatUint(uint64(id), 10), false
}

// VHostName returns the name of a virtual host, even a deleted one.
func (t *Topology) VHostName(id uint32) (name string, ok bool) {
	name, ok = t.hostNames[id]
	return name, ok
}

// HadQueue reports whether a virtual host that exists is known to have declared a queue before a record.
func (t *Topology) HadQueue(id uint32, before segment.LSN) bool {
	host := t.hosts[id]
	return host != nil && host.oldest != 0 && segment.LSN(host.oldest) < before
}

// Router returns a virtual host's router, or nil if the host does not exist. The caller must not modify it.
func (t *Topology) Router(id uint32) *router.Router[*Queue] {
	if host := t.hosts[id]; host != nil {
		return host.router
	}
	return nil
}

// MayHaveTraces reports whether a virtual host's trace exchange has had a binding in the records that were applied.
func (t *Topology) MayHaveTraces(id uint32) bool {
	host := t.hosts[id]
	return host != nil && host.traceBound
}

// Entries yields the entries of a topology snapshot, each a field table as in a topology record. Damage ends it with an error that matches
// segment.ErrCorrupt. The tables borrow from the payload.
func Entries(payload []byte) iter.Seq2[amqp.RawTable, error] {
	return func(yield func(amqp.RawTable, error) bool) {
		for rest := payload; len(rest) > 0; {
			entry, after, ok := schema.CutEntry(rest)
			if !ok {
				yield(nil, fmt.Errorf("catalogue record: %w", segment.ErrCorrupt))
			}
			if !ok || !yield(entry, nil) {
				return
			}
			rest = after
		}
	}
}
