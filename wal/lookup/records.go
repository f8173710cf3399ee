package lookup

import (
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// describe adds the keys of a record, and reports whether it has understood all of it.
func (b *Builder) describe(r segment.Record) bool {
	switch r.Kind() {
	case segment.KindPublish:
		if !r.IsBundle() {
			return b.publish(r)
		}
		sound := true
		err := b.bundles.Each(r, func(one segment.Record) bool {
			sound = b.publish(one)
			return sound && (b.Only == nil || len(b.Only.forms) > 0)
		})
		return sound && err == nil
	case segment.KindSettle:
		return b.settle(r)
	case segment.KindRestore:
		restore, err := r.Restore()
		for m := range restore.Messages.All {
			b.add(cell(0, leastShift, m.LSN))
		}
		return err == nil
	case segment.KindHorizon:
		h, err := r.Horizon()
		b.horizon(h)
		return err == nil
	case segment.KindTopology:
		return b.topology(r)
	case segment.KindTopologySnapshot:
		b.add(Topology)
	case segment.KindStart:
		b.add(Start)
	case segment.KindPublishers:
		b.add(Publishers(r.VHost()))
	case segment.KindRouteSet, segment.KindConsumer, segment.KindMembers, segment.KindErasure, segment.KindErased: // a reader fetches those that it needs by their numbers
	default:
		return false
	}
	return true
}

// publish recognizes the broker's own records by their routing keys, because a Builder has no topology. A client's message that looks like
// one only gets a key too many.
func (b *Builder) publish(r segment.Record) bool {
	p, err := r.Publish()
	if err != nil {
		return false
	}
	var h amqp.Header
	if h.Parse(p.Header) != nil {
		return false
	}
	b.ids(&h)
	if link, _ := p.Link(); link.Original != 0 && !link.IsPlain() { // a plain copy has its original's id or settlement
		b.add(Derived(link.Original))
	}
	if id := TracedID(p.Keys, &h); len(id) > 0 {
		b.id(MessageID, id)
	}
	exchange, key := amqp.Keys(p.Keys).Split()
	if len(exchange) > 0 {
		return true
	}
	if string(key) == "duplicate" && len(p.Body) == 0 {
		b.add(duplicateNote(&h))
	}
	for kind := schema.BranchPrepared; kind <= schema.BranchForgotten; kind++ {
		if string(key) == kind.String() {
			b.transaction(p.Body, r.LSN())
		}
	}
	return true
}

func (b *Builder) ids(h *amqp.Header) {
	for field := MessageID; field <= TraceID; field++ {
		if b.Only == nil || b.Only.field == field && len(b.Only.forms) > 0 {
			eachForm(h, field, func(form []byte) { b.id(field, form) })
		}
	}
}

func (b *Builder) id(field Field, form []byte) {
	if b.Only == nil || b.Only.field == field && b.Only.Is(form) {
		b.add(idKey(field, form))
	}
}

func (b *Builder) transaction(body []byte, lsn segment.LSN) {
	var step schema.BranchRecord
	if step.Decode(body, uint64(lsn)) != nil {
		return
	}
	b.add(Transaction(step.ID))
	for _, a := range step.Accepted {
		b.add(cell(0, leastShift, segment.LSN(a.Record)))
	}
	if held, err := amqp.ParseHeader(step.Header); err == nil {
		b.ids(&held)
	}
}

func (b *Builder) settle(r segment.Record) bool {
	s, err := r.Settle()
	if s.Reason == segment.SettleWait {
		b.add(Waits(s.Queue))
		if s.Wait.Kind() == segment.WaitRetryInGroup {
			b.add(GroupRetries(s.Queue))
		}
	}
	for span := range s.Ranges() {
		shift := leastShift
		for span.To>>shift-span.From>>shift > 1 {
			shift += shiftStep
		}
		b.add(cell(s.Queue, shift, span.From))
		b.add(cell(s.Queue, shift, span.To))
	}
	return err == nil
}

func (b *Builder) topology(r segment.Record) bool {
	table, err := amqp.RawTable(r.Payload()).Decode()
	f := schema.Fields{Table: table}
	op := f.Text("op")
	switch op {
	case schema.RaiseFloor:
		if !f.Has(schema.SettledFrom) { // floors are frequent
			return true
		}
	case schema.NoteStream, schema.NoteBundles, schema.NoteCold, schema.NoteRemoval, schema.PurgeQueue, schema.ReleaseWaiting, schema.CancelWaiting, schema.NotePlan, schema.KeepErased:
		return true // they can be frequent, and change no route or name
	case schema.DeleteQueue:
		b.add(QueueDeletion(segment.QueueID(f.Int("id"))))
	case schema.PutVHost:
		b.add(HostCreation(uint32(f.Int("vhost"))))
	case schema.DeleteVHost:
		b.add(HostDeletion(f.Text("name")))
	case schema.DeleteExchange, schema.DeclareHolding:
		b.add(ExchangeLoss)
	}
	b.add(Topology)
	_, known := schema.Operations[op]
	return known && err == nil && f.Err == nil
}
