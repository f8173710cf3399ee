package history

import (
	"reflect"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// Duplicate is the note that the broker logs when it drops a message as a duplicate.
type Duplicate struct {
	MessageID string
	Queues    []segment.QueueID // the queues that dropped the message
	// Headers are the headers that identified the duplicate. If there are none, its message id did.
	Headers amqp.Table
}

const keepsKeys = "deduplication"

// Deduplicates reports whether a virtual host has logged keys for deduplication.
func (t *Topology) Deduplicates(vhost uint32) bool {
	if v := t.hosts[vhost]; v != nil {
		for _, q := range v.holding {
			if q.HoldsKeys() {
				return true
			}
		}
	}
	return false
}

// MayDeduplicate reports whether an existing queue, or the exchange before it, may drop a message if it is published again.
func (t *Topology) MayDeduplicate(q *Queue, exchange string, header *amqp.Header) bool {
	v := t.hosts[q.VHost]
	settings, _ := v.queueSettings(q)
	x, _ := v.router.Exchange(exchange)
	_, applied := v.policies.EffectiveExchange(x.Name, nil)
	return header.Has(amqp.PropertyMessageID) && settings.Deduplication.IDs.OK || HasDeduplicationHeaders(header) ||
		hasHeader(header, settings.Deduplication.KeyHeader()) || hasHeader(header, policy.ExchangeDeduplication(&x, &applied).Header)
}

// HasDeduplicationHeaders reports whether a message has a producer and a sequence number, or the default header for deduplication.
func HasDeduplicationHeaders(header *amqp.Header) bool {
	return hasHeader(header, message.HeaderProducer) && hasHeader(header, message.HeaderSequence) || hasHeader(header, policy.DefaultKeyHeader)
}

func hasHeader(header *amqp.Header, name string) bool {
	table, _ := header.Headers()
	_, found, _ := table.Lookup(name)
	return found && name != ""
}

// HoldsKeys reports whether the queue is a hidden one for deduplication. Its records are keys and notes, not messages.
func (q *Queue) HoldsKeys() bool { return q.Keeps == keepsKeys }

// DuplicateOf decodes a publish to the given queues, and reports whether it is the note of a duplicate.
func (t *Topology) DuplicateOf(r segment.Record, queues []segment.QueueID) (d Duplicate, ok bool) {
	if r.Kind() != segment.KindPublish || r.Flags()&segment.FlagTransient == 0 || len(queues) != 1 {
		return d, false
	}
	if q := t.Queue(queues[0]); q == nil || !q.HoldsKeys() {
		return d, false
	}
	id, headers := identityOf(r)
	ids, ok := headers["queues"].([]any)
	for _, value := range ids {
		n, _ := amqp.Int(value)
		d.Queues = append(d.Queues, segment.QueueID(n))
	}
	d.MessageID = id
	d.Headers, _ = headers["by"].(amqp.Table)
	return d, ok
}

// DuplicatesOf returns a function that reports whether a duplicate has the same key as the message in a record.
func DuplicatesOf(r segment.Record) func(*Duplicate) bool {
	id, headers := identityOf(r)
	own := headers.Normal()
	return func(d *Duplicate) bool {
		for name, value := range d.Headers.Normal() {
			if !reflect.DeepEqual(own[name], value) {
				return false
			}
		}
		return len(d.Headers) > 0 || d.MessageID == id
	}
}

// identityOf returns the message id and the headers of a publish, as far as they can be decoded.
func identityOf(r segment.Record) (id string, headers amqp.Table) {
	p, _ := r.Publish()
	header, err := amqp.ParseHeader(p.Header)
	if err != nil {
		return "", nil
	}
	table, _ := header.Headers()
	headers, _ = table.Decode()
	return string(header.Shortstr(amqp.PropertyMessageID)), headers
}
