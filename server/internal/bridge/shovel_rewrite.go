package bridge

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/aside"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// The headers that a shovel may add.
const (
	forwardHeader   = "x-shovelled"
	timestampHeader = "x-shovelled-timestamp"
)

// rewriter addresses a shovel's messages, and changes them as its settings ask. One goroutine uses it.
type rewriter struct {
	shovel  *shovel
	attempt *Attempt
	// onlyUser, unless empty, is the only user_id that the destination accepts.
	onlyUser string

	ticket        amqp.Ticket
	scope         amqp.Token // of the messages whose source tells no origins
	exchange, key []byte
	ends          [2]End        // for which hop was made
	hop           amqp.RawTable // the entry of forwardHeader
	spare         []byte
}

func (s *shovel) rewriter(a *Attempt) *rewriter {
	to := &s.Destination
	r := &rewriter{shovel: s, attempt: a, exchange: []byte(to.Exchange), key: []byte(to.Key)}
	if to.Queue != "" {
		r.key = []byte(to.Queue)
	}
	// Within a virtual host a shovel is a move. It may bring a dead letter back to a queue that still knows its id, and would drop it.
	if r.ticket = amqp.TicketShovelled; s.staysInVHost() {
		r.ticket = amqp.TicketToExchange
	}
	sum := sha256.Sum256(fmt.Append(nil, a.job.ID(), " ", s.parameter.ID))
	r.scope = amqp.Token(sum[:])
	asOwner := !slices.ContainsFunc(to.URIs, func(u spec.URI) bool { return !u.ActsAsOwner() })
	if asOwner && !a.owner.MayImpersonate() {
		r.onlyUser = a.owner.Name
	}
	return r
}

// staysInVHost reports whether the URIs of both ends may name the same virtual host of the same broker.
func (s *shovel) staysInVHost() bool {
	return slices.ContainsFunc(s.Source.URIs, func(from spec.URI) bool {
		return slices.ContainsFunc(s.Destination.URIs, func(to spec.URI) bool {
			return from.VHost == to.VHost && brokerOf(from) == brokerOf(to)
		})
	})
}

func (r *rewriter) rewrite(m *forward.Message) error {
	to := &r.shovel.Destination
	r.address(m)
	if err := cmp.Or(r.setScope(m), r.removeForeignUser(m)); err != nil {
		return err
	}
	if aside.IsQueue(r.shovel.Source.Queue) { // this shovel is a retry
		if err := m.EditHeaders(nil, aside.Headers()...); err != nil {
			return err
		}
	}
	if len(to.PublishProperties) > 0 {
		if err := overwriteProperties(m, to.PublishProperties); err != nil {
			return err
		}
	}
	if to.AddForwardHeaders {
		if err := m.PrependTable(forwardHeader, r.currentHop()); err != nil {
			return err
		}
	}
	if to.AddTimestampHeader {
		r.spare = binary.BigEndian.AppendUint64(append(amqp.AppendShortstr(r.spare[:0], timestampHeader), 'l'), uint64(time.Now().Unix()))
		return m.EditHeaders(r.spare, timestampHeader)
	}
	return nil
}

// setScope says which messages the destination may take m for a duplicate of. A message from a queue may be on its way back to a queue
// that still knows its id, so it is never compared with what publishers sent there. The error is always nil.
func (r *rewriter) setScope(m *forward.Message) error {
	switch {
	case r.shovel.fromExchange.Load():
		m.TreatAsCopy()
	case m.Scope != (amqp.Token{}):
	case m.Due: // without acks there are no origins, and no repeats
		m.Ticket |= amqp.TicketUnchecked
	default:
		m.Scope = r.scope
	}
	return nil
}

func (r *rewriter) address(m *forward.Message) {
	to := &r.shovel.Destination
	exchange, key := m.Keys.Exchange(), m.Keys.RoutingKey()
	if to.Queue != "" || to.HasExchange {
		exchange = r.exchange
	}
	if to.Queue != "" || to.HasKey {
		key = r.key
	}
	m.SourceKeys = append(m.SourceKeys[:0], m.Keys...)
	m.SetKeys(exchange, key)
	m.Ticket = r.ticket
}

// removeForeignUser removes a user_id that the owner may not claim. The message would otherwise be set aside.
func (r *rewriter) removeForeignUser(m *forward.Message) error {
	if r.onlyUser == "" {
		return nil
	}
	if header, err := amqp.ParseHeader(m.Header); err == nil && (!header.Has(amqp.PropertyUserID) || string(header.UserID()) == r.onlyUser) {
		return nil
	}
	return m.RemoveProperty(amqp.PropertyUserID)
}

// currentHop describes the shovel with the URIs that are in use, as RabbitMQ does.
func (r *rewriter) currentHop() amqp.RawTable {
	j := r.attempt.job
	if ends := j.ends(); r.hop == nil || ends != r.ends {
		hop := amqp.Table{
			"shovelled-by": r.shovel.broker.Access().ClusterName(), "shovel-type": "dynamic", "shovel-name": j.Name, "shovel-vhost": j.VHost,
		}
		for i, side := range []string{"src-", "dest-"} {
			e := ends[i]
			for name, value := range map[string]string{"uri": e.URI, "queue": e.Queue, "exchange": e.Exchange, "exchange-key": e.Key, "address": e.Address} {
				if value != "" {
					hop[side+name] = value
				}
			}
		}
		r.ends, r.hop = ends, hop.Raw()
	}
	return r.hop
}

// overwriteProperties sets properties as package spec has read them. The others keep their bytes.
func overwriteProperties(m *forward.Message, properties amqp.Table) error {
	var room [256]byte
	for name, value := range properties {
		p, encoded := message.PropertyNamed(name), room[:0]
		switch number, _ := value.(int64); p {
		case amqp.PropertyDeliveryMode, amqp.PropertyPriority:
			encoded = append(encoded, byte(number))
		case amqp.PropertyTimestamp:
			encoded = binary.BigEndian.AppendUint64(encoded, uint64(number))
		default:
			text, _ := value.(string)
			encoded = amqp.AppendShortstr(encoded, text)
		}
		if err := m.SetProperty(p, encoded); err != nil {
			return fmt.Errorf("set %s: %w", name, err)
		}
	}
	return nil
}
