package outcome_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/outcome"
)

// memoryLog is a log whose record n was written n ms after the epoch.
type memoryLog struct {
	records                 []segment.Record // nil if it is gone
	completeFrom, damagedTo segment.LSN
	reads                   int
}

func (l *memoryLog) Read(from segment.LSN, visit func(segment.Record, time.Time, *history.Topology)) outcome.Coverage {
	l.reads++
	t := history.NewTopology()
	for _, r := range l.records {
		if r == nil {
			continue
		}
		if err := t.Apply(r, timeOf(r)); err != nil {
			panic(err)
		}
		if r.LSN() >= from {
			visit(r, timeOf(r), t)
		}
	}
	return outcome.Coverage{Topology: t, Last: segment.LSN(len(l.records)), CompleteFrom: l.completeFrom, DamagedTo: l.damagedTo}
}

func (l *memoryLog) Record(lsn segment.LSN) segment.Record { return l.records[lsn-1] }

func timeOf(r segment.Record) time.Time { return time.UnixMilli(int64(r.LSN())) }

func (l *memoryLog) add(build func(*segment.Batch)) segment.LSN {
	var b segment.Batch
	build(&b)
	lsn := segment.LSN(len(l.records) + 1)
	r, err := segment.RecordAt(b.Seal(lsn, 0, 0, 0), segment.BatchHeaderSize)
	if err != nil {
		panic(err)
	}
	l.records = append(l.records, slices.Clone(r))
	return lsn
}

func (l *memoryLog) table(kind segment.Kind, fields amqp.Table) segment.LSN {
	fields["vhost"] = uint32(1)
	return l.add(func(b *segment.Batch) { b.Append(kind, 0, 1, 0, fields.Raw()) })
}

func (l *memoryLog) start(clean bool) {
	l.table(segment.KindStart, amqp.Table{"op": "broker.start", "clean": clean, "settled_from": int64(1)})
}

func (l *memoryLog) declare(name, op string) segment.QueueID {
	return segment.QueueID(l.table(segment.KindTopology, amqp.Table{
		"op": op, "name": name, "durable": true, "exclusive": false, "auto_delete": false, "arguments": amqp.Table{},
	}))
}

func (l *memoryLog) delete(name string, id segment.QueueID) {
	l.table(segment.KindTopology, amqp.Table{"op": "queue.delete", "name": name, "id": int64(id)})
}

func (l *memoryLog) consumer(name string) segment.LSN {
	return l.table(segment.KindConsumer, amqp.Table{"op": "consumer.start", "user": "ann", "connection": name, "peer": "10.0.0.1:1", "tag": "tag-" + name})
}

func (l *memoryLog) publishWith(head segment.PublishHead, p amqp.Properties) segment.LSN {
	head.VHost, head.Keys, head.Header = 1, amqp.MakeKeys("", "k"), amqp.AppendHeader(nil, 0, &p)
	return l.add(func(b *segment.Batch) {
		b.BeginPublish(&head)
		b.EndPublish()
	})
}

func (l *memoryLog) publish(to ...segment.QueueID) segment.LSN {
	return l.publishWith(segment.PublishHead{Queues: to}, amqp.Properties{DeliveryMode: amqp.Persistent})
}

func (l *memoryLog) transient(to segment.QueueID) segment.LSN {
	return l.publishWith(segment.PublishHead{Queues: []segment.QueueID{to}}, amqp.Properties{})
}

// letter appends a dead letter from the queue a, which a full queue has refused on its way.
func (l *memoryLog) letter(original segment.LSN, reason string, to segment.QueueID) segment.LSN {
	deaths := []any{amqp.Table{"queue": "full", "reason": "maxlen"}, amqp.Table{"queue": "a", "reason": reason}}
	return l.publishWith(segment.PublishHead{Queues: []segment.QueueID{to}, Flags: segment.FlagDeadLettered, Link: segment.Link{Original: original}},
		amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-death": deaths}})
}

func (l *memoryLog) settleWith(head segment.SettleHead, by, from, to segment.LSN) {
	head.VHost, head.Consumer.LSN = 1, by
	l.add(func(b *segment.Batch) { b.AppendSettled(head, []segment.Range{{From: from, To: to}}) })
}

func (l *memoryLog) settle(q segment.QueueID, reason segment.SettleReason, by, m segment.LSN) {
	l.settleWith(segment.SettleHead{Queue: q, Reason: reason}, by, m, m)
}

func (l *memoryLog) remove(q segment.QueueID, cause segment.RemovalCause, by, m segment.LSN) {
	l.settleWith(segment.SettleHead{Queue: q, Reason: cause.Reason(), Mark: cause.Mark()}, by, m, m)
}

func (l *memoryLog) transfer(q segment.QueueID, by, m, successor segment.LSN) {
	l.settleWith(segment.SettleHead{Queue: q, Reason: segment.SettleTransfer, Successor: segment.Reference{LSN: successor}}, by, m, m)
}

func (l *memoryLog) wait(q segment.QueueID, kind segment.WaitKind, by, m segment.LSN) {
	l.settleWith(segment.SettleHead{Queue: q, Reason: segment.SettleWait, Wait: segment.NewWait(kind, 1)}, by, m, m)
}

func (l *memoryLog) restore(q segment.QueueID, m segment.LSN) {
	var list segment.RestoreList
	list.Add(segment.Restored{LSN: m, Expiration: -1})
	l.add(func(b *segment.Batch) { b.AppendRestore(0, 1, q, &list) })
}

func (l *memoryLog) published(name string, from, to segment.LSN) {
	l.add(func(b *segment.Batch) {
		b.AppendPublishers(0, 1, []segment.Publisher{{User: "bob", Connection: name, Peer: "10.0.0.2:2", Records: []segment.Range{{From: from, To: to}}}})
	})
}

func (l *memoryLog) message(lsn segment.LSN) outcome.Message {
	r := l.Record(lsn)
	p, _ := r.Publish()
	queues, _ := p.AppendQueues(nil)
	holders := segment.Received(queues)
	return outcome.Message{Record: r, Time: timeOf(r), Queues: queues[:holders], Former: queues[holders:]}
}

// The records that every log begins with.
const (
	a, b       segment.QueueID = 3, 4
	v1, v2     segment.LSN     = 5, 6
	noConsumer segment.LSN     = 0
	message    segment.LSN     = 7 // the first record of a test
)

func newLog() *memoryLog {
	l := new(memoryLog)
	l.start(true)
	l.table(segment.KindTopology, amqp.Table{"op": "vhost.create", "name": "/"})
	l.declare("a", schema.DeclareQueue)
	l.declare("b", schema.DeclareQueue)
	l.consumer("v1")
	l.consumer("v2")
	return l
}

// describe lists the fields that are neither NULL nor 0, with only the connection of each party.
func describe(all []outcome.Outcome) string {
	var rows []string
	for i := range all {
		var words []string
		for _, f := range outcome.Fields {
			value := string(f.Value(&all[i]).AppendText(nil))
			if name, part, _ := strings.Cut(f.Name, "_"); value != "" && value != "0" && (part == "" || part == "connection" || part == "ms") {
				words = append(words, strings.TrimPrefix(strings.TrimPrefix(name+"="+value, "queue="), "result="))
			}
		}
		rows = append(rows, strings.Join(words, " "))
	}
	return strings.Join(rows, "; ")
}

func TestOutcomes(t *testing.T) {
	const m = message
	for _, test := range []struct {
		name, want string
		write      func(l *memoryLog)
		of         segment.LSN // 0 is m
	}{
		{name: "unroutable", want: "", write: func(l *memoryLog) { l.publish() }},
		{name: "each queue has a row", want: "a publisher=shop acked cause=acked consumer=v1 duration=1; b publisher=shop queued", write: func(l *memoryLog) {
			l.settle(a, segment.SettleAck, v1, l.publish(a, b))
			l.published("shop", m, m)
		}},
		{name: "the last consumer counts", want: "a acked cause=auto_acked consumer=v2 returns=2 duration=3", write: func(l *memoryLog) {
			l.settle(a, segment.SettleReturn, v1, l.publish(a))
			l.wait(a, segment.WaitRetry, v1, m)
			l.settle(a, segment.SettleNoAck, v2, m)
		}},
		{name: "a return's mark makes up for dropped records", want: "a queued returns=5", write: func(l *memoryLog) {
			l.settleWith(segment.SettleHead{Queue: a, Reason: segment.SettleReturn, Mark: 2<<16 | 3}, v1, l.publish(a), m)
		}},
		{name: "a purge spans an acked message", want: "a acked cause=acked consumer=v1 duration=1", write: func(l *memoryLog) {
			l.settle(a, segment.SettleAck, v1, l.publish(a))
			l.settleWith(segment.SettleHead{Queue: a, Reason: segment.SettlePurge}, noConsumer, 1, 1<<40)
		}},
		{name: "another queue's range spans it", want: "a queued", write: func(l *memoryLog) { l.settle(b, segment.SettleAck, v1, l.publish(a)) }},
		{name: "expired", want: "a expired cause=expired duration=1", write: func(l *memoryLog) { l.remove(a, segment.RemovedExpired, noConsumer, l.publish(a)) }},
		{name: "over the limit", want: "a dropped cause=maxlen duration=1", write: func(l *memoryLog) { l.remove(a, segment.RemovedMaxLength, noConsumer, l.publish(a)) }},
		{name: "rejected and dead-lettered", want: "a rejected cause=dead_lettered consumer=v1 duration=2 successor=8", write: func(l *memoryLog) {
			l.transfer(a, v1, m, l.letter(l.publish(a), "rejected", b))
		}},
		{name: "expired and dead-lettered", want: "a expired cause=dead_lettered duration=2 successor=8", write: func(l *memoryLog) {
			l.transfer(a, noConsumer, m, l.letter(l.publish(a), "expired", b))
		}},
		{name: "dead-lettered after a restart", want: "a rejected cause=dead_lettered consumer=v1 duration=4 successor=10", write: func(l *memoryLog) {
			l.settleWith(segment.SettleHead{Queue: a, Reason: segment.SettleDead, Mark: 1}, v1, l.publish(a), m)
			l.start(true)
			l.transfer(a, noConsumer, m, l.letter(m, "rejected", b))
		}},
		{name: "a dead letter has its original's publisher", of: m + 2, want: "b publisher=shop queued", write: func(l *memoryLog) {
			l.published("shop", l.publish(a), m)
			l.published("the one that overflowed the queue", l.letter(m, "maxlen", b), m+2)
		}},
		{name: "moved", want: "a moved cause=moved consumer=v1 duration=2 successor=8", write: func(l *memoryLog) {
			l.publishWith(segment.PublishHead{Queues: []segment.QueueID{b}, Flags: segment.FlagMoved, Link: segment.Link{Original: l.publish(a)}}, amqp.Properties{})
			l.remove(a, segment.RemovedMoved, v1, m)
		}},
		{name: "parked", want: "a parked consumer=v1 duration=1", write: func(l *memoryLog) { l.wait(a, segment.WaitParked, v1, l.publish(a)) }},
		{name: "parked and released", want: "a queued", write: func(l *memoryLog) {
			l.wait(a, segment.WaitParked, v1, l.publish(a))
			l.wait(a, segment.WaitRetry, noConsumer, m)
		}},
		{name: "purged and restored", want: "a acked cause=acked consumer=v2 restores=1 duration=3", write: func(l *memoryLog) {
			l.remove(a, segment.RemovedPurged, noConsumer, l.publish(a))
			l.restore(a, m)
			l.settle(a, segment.SettleAck, v2, m)
		}},
		{name: "a restore has made it persistent", want: "b queued restores=1", write: func(l *memoryLog) {
			l.restore(b, l.publishWith(segment.PublishHead{}, amqp.Properties{}))
			l.start(true)
		}},
		{name: "acked twice, as with MQTT's QoS 2", want: "a acked cause=acked consumer=v1 duration=1", write: func(l *memoryLog) {
			l.settle(a, segment.SettleAck, noConsumer, l.publish(a))
			l.settle(a, segment.SettleAck, v1, m)
		}},
		{name: "rescued", want: "b queued restores=1", write: func(l *memoryLog) {
			l.settle(b, segment.SettleAck, v1, l.publish()) // a range that only spans it
			l.restore(b, m)
		}},
		{name: "deleted with its queue", want: "a deleted cause=queue_deleted duration=1", write: func(l *memoryLog) {
			l.publish(a)
			l.delete("a", a)
		}},
		{name: "an ack follows the deletion", want: "a acked cause=acked consumer=v1 duration=2", write: func(l *memoryLog) {
			l.publish(a)
			l.delete("a", a)
			l.settle(a, segment.SettleAck, v1, m)
		}},
		{name: "a stream", of: m + 1, want: "s stored", write: func(l *memoryLog) {
			l.remove(segment.QueueID(m), segment.RemovedToCold, noConsumer, l.publish(l.declare("s", schema.DeclareStream)))
		}},
		{name: "persistent over a crash", want: "a queued", write: func(l *memoryLog) { l.publish(a); l.start(false) }},
		{name: "transient", want: "a queued", write: func(l *memoryLog) { l.transient(a) }},
		{name: "transient over a restart", want: "a lost duration=1", write: func(l *memoryLog) {
			l.transient(a)
			l.start(true)
			l.settle(a, segment.SettleAck, v1, m) // a range that only spans it
		}},
		{name: "transient over a crash, which may have lost its ack", want: "a unknown", write: func(l *memoryLog) { l.transient(a); l.start(false) }},
		{name: "transient before acks were logged", want: "a unknown", write: func(l *memoryLog) { l.transient(a); l.records[0] = nil }},
		{name: "compaction has dropped its settle", want: "a unknown", write: func(l *memoryLog) { l.publish(a.Former()) }},
		{name: "compaction has dropped its settle before a restore", want: "a queued restores=1", write: func(l *memoryLog) { l.restore(a, l.publish(a.Former())) }},
		{name: "compaction has dropped the settles of a deleted queue", want: "a unknown", write: func(l *memoryLog) {
			l.completeFrom = l.publish(a) + 1
			l.delete("a", a)
		}},
		{name: "compaction has dropped its consumer", want: "a acked cause=acked duration=1", write: func(l *memoryLog) {
			l.settle(a, segment.SettleAck, v1, l.publish(a))
			l.records[v1-1] = nil
		}},
		{name: "damage follows", want: "a unknown", write: func(l *memoryLog) { l.damagedTo = l.publish(a) + 1 }},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := newLog()
			test.write(l)
			if got := describe(outcome.NewLedger(l, outcome.Options{Publishers: true}).Of(l.message(max(test.of, m)))); got != test.want {
				t.Errorf("got  %s\nwant %s", got, test.want)
			}
		})
	}
}

func TestAConsumerIsFoundByAnyNameAlsoAfterARestore(t *testing.T) {
	l := newLog()
	l.settle(a, segment.SettleAck, v1, l.publish(a))
	l.restore(a, message)
	l.wait(a, segment.WaitParked, v2, message)
	o := outcome.NewLedger(l, outcome.Options{}).Of(l.message(message))[0]
	for name, want := range map[string][2]bool{"v1": {true, false}, "tag-v1": {true, false}, "v2": {false, true}, "ann": {true, true}, "v": {}} {
		if got := [2]bool{o.AckedBy([]string{name}), o.RejectedBy([]string{name})}; got != want {
			t.Errorf("acked and rejected by %s: %v", name, got)
		}
	}
}

func TestAnAckWithoutAConsumerIsUntold(t *testing.T) {
	l := newLog()
	l.settle(a, segment.SettleAck, noConsumer, l.publish(a, b))
	l.settle(b, segment.SettlePurge, noConsumer, message)
	if all := outcome.NewLedger(l, outcome.Options{}).Of(l.message(message)); !all[0].Untold() || all[1].Untold() {
		t.Errorf("untold are the ack: %t, and the purge: %t", all[0].Untold(), all[1].Untold())
	}
}

func TestASmallBudgetCostsReadsAndChangesNoAnswer(t *testing.T) {
	const messages = 40_000
	l := newLog()
	var all []segment.LSN
	for range messages {
		all = append(all, l.publish(a))
	}
	l.published("shop", all[0], all[messages-1])
	for i, m := range all {
		l.transfer(a, v1+segment.LSN(i%2), m, l.letter(m, "rejected", b))
	}
	check := func(ledger *outcome.Ledger, i int) {
		letter := all[messages-1] + 2 + 2*segment.LSN(i)
		want := fmt.Sprintf("a publisher=shop rejected cause=dead_lettered consumer=v%d duration=%d successor=%d", 1+i%2, letter+1-all[i], letter)
		if got := describe(ledger.Of(l.message(all[i]))); got != want {
			t.Fatalf("got  %s\nwant %s", got, want)
		}
	}
	for budget, reads := range map[int]int{0: 1, 1: 3} {
		ledger := outcome.NewLedger(l, outcome.Options{Publishers: true, Budget: budget})
		l.reads = 0
		for i := range all {
			check(ledger, i)
		}
		if l.reads != reads {
			t.Errorf("a budget of %d needs %d reads, not %d", budget, l.reads, reads)
		}
		for i := messages - 1; i >= 0; i -= 997 {
			check(ledger, i)
		}
		ledger = outcome.NewLedger(l, outcome.Options{Publishers: true, Budget: budget})
		if got := describe(ledger.Of(l.message(segment.LSN(len(l.records) - 1)))); got != "b publisher=shop queued" {
			t.Errorf("the last dead letter: %s", got)
		}
	}
}
