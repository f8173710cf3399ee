package history

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
)

// vhost is a virtual host that exists.
type vhost struct {
	topology *Topology
	id       uint32
	name     string
	router   *router.Router[*Queue]
	policies policy.Set
	holding  map[holdingKey]*Queue // the holding queues
	oldest   segment.QueueID       // the lowest id of its known queues, or 0

	traceBound bool // see [Topology.MayHaveTraces]
}

type holdingKey struct{ exchange, purpose string }

func newVHost(t *Topology, id uint32, name string) *vhost {
	v := &vhost{topology: t, id: id, name: name, router: router.New[*Queue](), holding: make(map[holdingKey]*Queue)}
	for _, x := range router.PredeclaredIn(name) {
		_, _ = v.router.Declare(x) // they are equivalent to themselves
	}
	return v
}

// all returns the host's queues.
func (v *vhost) all() []*Queue {
	var all []*Queue
	for _, q := range v.router.Queues() {
		all = append(all, q)
	}
	return slices.AppendSeq(all, maps.Values(v.holding))
}

// change applies an operation. It ignores those that affect neither routing nor the set of queues.
func (v *vhost) change(op string, f *schema.Fields, lsn segment.LSN) (err error) {
	switch op {
	case schema.DeclareExchange:
		err = v.declareExchange(f)
	case schema.DeleteExchange:
		if name := f.Text("name"); f.Err == nil {
			_, err = v.router.Delete(name)
		}
		v.dropHolding()
	case schema.DeclareQueue, schema.DeclareStream:
		err = v.declareQueue(f, lsn)
	case schema.DeleteQueue:
		v.deleteQueue(f.Text("name"), segment.QueueID(f.Int("id")))
		if q := v.topology.Queue(segment.QueueID(f.Int("id"))); q != nil && lsn != 0 { // a snapshot repeats a deletion without its details
			if q.DeletedBy = schema.Optional[string](f, "by"); q.DeletedBy == "" && f.Has("removed") { // a restart lists no messages
				q.ExpiryPolicy = v.expiryPolicy(q)
			}
		}
	case schema.NoteCold:
		v.topology.applyCold(f)
	case schema.NoteRemoval:
		v.topology.noteLimit(f, lsn)
	case schema.DeclareHolding:
		q := Queue{ID: readQueueID(f, lsn), VHost: v.id, Host: v.name, Name: f.Text("exchange"), Keeps: f.Text("keeps"), Durable: true}
		if q.Declared.LSN = segment.LSN(q.ID); lsn != 0 {
			q.Declared = v.topology.at
		}
		if f.Err == nil {
			v.addHolding(v.topology.addQueue(q))
		}
	case schema.Bind:
		if b := f.Binding(); f.Err == nil {
			_, err = v.router.Bind(b)
			v.traceBound = v.traceBound || b.Source == router.TraceExchange
		}
	case schema.Unbind:
		if b := f.Binding(); f.Err == nil {
			_, err = v.router.Unbind(b)
		}
		v.dropHolding()
	case schema.PutPolicy:
		if table := schema.Field[amqp.Table](f, "policy"); f.Err == nil {
			err = v.putPolicy(table)
		}
	case schema.DeletePolicy:
		v.policies.Delete(f.Text("name"), f.Flag("operator"))
		v.applyPolicies()
	}
	if schema.Superseded(err) {
		return nil
	}
	return err
}

func (v *vhost) declareExchange(f *schema.Fields) error {
	x := f.Exchange()
	if f.Err != nil {
		return nil
	}
	x.Alternate, x.Delays = v.exchangePolicy(x.Name)
	_, err := v.router.Declare(x)
	return err
}

func (v *vhost) declareQueue(f *schema.Fields, lsn segment.LSN) error {
	q := Queue{
		ID: readQueueID(f, lsn), VHost: v.id, Host: v.name, Name: f.Text("name"), Durable: f.Flag("durable"),
		Exclusive: f.Flag("exclusive"), AutoDelete: f.Flag("auto_delete"), Arguments: f.Arguments(),
	}
	if f.Err != nil {
		return nil
	}
	q.ServerNamed, _ = f.Table["server_named"].(bool)
	if q.Declared.LSN = segment.LSN(q.ID); lsn != 0 {
		q.Declared = v.topology.at
	}
	kind, _ := q.Arguments["x-queue-type"].(string) // the broker adds it if the host's default type applied
	q.Quorum = strings.EqualFold(kind, "quorum") && q.Durable
	q.Stream = f.Table["op"] == schema.DeclareStream
	if before, ok := v.router.Queue(q.Name); ok {
		if before.ID == q.ID {
			return nil
		}
		v.router.RemoveQueue(q.Name) // its deletion is missing
		v.topology.retire(before)
	}
	return v.router.AddQueue(q.Name, v.topology.addQueue(q))
}

func (v *vhost) deleteQueue(name string, id segment.QueueID) {
	if q := v.topology.queues[id]; q != nil {
		v.topology.retire(q)
	}
	if q, ok := v.router.Queue(name); ok && q.ID == id {
		q.Bound = slices.Collect(v.router.BindingsTo(router.ToQueue, name))
		v.router.RemoveQueue(name)
		v.dropHolding()
	}
}

// addHolding adds a holding queue, in place of an older one that its exchange has for the same purpose.
func (v *vhost) addHolding(q *Queue) {
	key := holdingKey{q.Name, q.Keeps}
	if old := v.holding[key]; old != nil && old != q {
		v.topology.retire(old)
	}
	v.holding[key] = q
}

// dropHolding deletes the holding queues of deleted exchanges.
func (v *vhost) dropHolding() {
	for key, q := range v.holding {
		if _, ok := v.router.Exchange(q.Name); !ok {
			delete(v.holding, key)
			v.topology.retire(q)
		}
	}
}

// fieldError returns the reader's error, if any, marked as corruption.
func fieldError(f *schema.Fields) error {
	if f.Err == nil {
		return nil
	}
	return fmt.Errorf("topology record: %w: %w", f.Err, segment.ErrCorrupt)
}

// readQueueID returns a queue's id. The record that declares a queue omits it, because it is that record's LSN. lsn is 0 in a snapshot.
func readQueueID(f *schema.Fields, lsn segment.LSN) segment.QueueID {
	if lsn == 0 || f.Has("id") {
		return segment.QueueID(f.Int("id"))
	}
	return segment.QueueID(lsn)
}

// readConsumer tolerates missing fields, because the record is only history.
func readConsumer(f *schema.Fields, at Moment) *Consumer {
	c := &Consumer{Started: at, Fields: f.Table}
	id, _ := amqp.Int(f.Table["queue"])
	channel, _ := amqp.Int(f.Table["channel"])
	c.Queue, c.Channel = segment.QueueID(id), uint16(channel)
	c.Tag, _ = f.Table["tag"].(string)
	c.User, _ = f.Table["user"].(string)
	c.Connection, _ = f.Table["connection"].(string)
	c.NoAck, _ = f.Table["no_ack"].(bool)
	c.Exclusive, _ = f.Table["exclusive"].(bool)
	return c
}
