package broker

import (
	"math"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker/intake"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// PublishStamped is [Session.PublishMoved] for a message with an [amqp.Stamp]. The publisher will send a mandatory message again if it
// reaches no queue. The stamp may name an original only if the publisher is a bridge of this cluster.
func (s *Session) PublishStamped(p *message.Message, to Transfer, stamp *amqp.Stamp) (routed bool, err error) {
	c := s.connection
	if !s.Confirms.isEnabled() || stamp.Kind > amqp.StampScope || stamp.Number > math.MaxInt64 {
		return false, refusal.Errorf(refusal.Precondition, "a stamp needs publisher confirms, a known kind and a number below 2^63")
	}
	if stamp.Follows && s.declinesNext() {
		return true, nil
	}
	if stamp.Kind == amqp.StampScope {
		to.Scope = stamp.Name
	}
	if original := stamp.Original; original.LSN != 0 {
		p.Link = segment.Link{Kind: segment.LinkShovel, Original: segment.LSN(original.LSN)}
		if original.Group != c.vhost.broker.ownGroup() {
			p.Link.Group, p.Link.InOtherGroup = original.Group, true
		}
	}
	route, err := s.routeTransferred(p, to)
	var from *lender
	if err == nil && stamp.Kind == amqp.StampSettles {
		from, err = c.findLender(stamp.Name)
	} else if err == nil && stamp.Kind == amqp.StampNumbered {
		err = c.batch.IdentifyNumbered(c.host, p, route, stamp.Name[:], int64(stamp.Number))
	}
	if err != nil {
		return false, err
	}
	if stamp.Kind == amqp.StampSettles && route.Reached() {
		s.Confirms.number()
		s.countPublish(p, route)
		staged := s.stageBorrowed(p, route, from, queue.Tag(stamp.Number))
		s.tracePublish(p, route, staged)
		return true, nil
	}
	if routed = s.stageTransferred(p, route); !routed && p.Mandatory {
		s.Confirms.expectResend()
	}
	return routed, nil
}

// declinesNext refuses the next publish, and reports true, if the client must send the previous one again.
func (s *Session) declinesNext() bool {
	if !s.Confirms.expectsResend() {
		return false
	}
	s.Confirms.number()
	s.Confirms.decline("")
	return true
}

// borrowed holds the entries that leave their queues with a connection's next batch. The connection's reader owns it.
type borrowed struct {
	to      *Connection
	from    *lender // nil while there are none
	entries []queue.Accepted
	tags    []queue.Tag // of the entries; emptied when the log has the batch
	logged  bool        // the batch has their settlements, and a full disk has refused it
}

// findLender returns the channel that a stamp names, or nil if it has ended. Errors are *refusal.Error.
func (c *Connection) findLender(token amqp.Token) (*lender, error) {
	if b := c.borrowed; b != nil && b.from != nil && b.from.token == token {
		return b.from, nil
	}
	found, ours := c.vhost.broker.lenders.find(token)
	if !ours {
		return nil, refusal.Errorf(refusal.Precondition, "the stamp names a delivery of another broker")
	}
	return found, nil
}

// stageBorrowed stages a message in place of a delivery, for all queues on its route or for none.
//
// If the channel no longer has the message, it has been moved before or has returned to its queue. The publish is then confirmed and not
// stored. That is safe, because an acknowledgement of that delivery removes nothing.
func (s *Session) stageBorrowed(p *message.Message, route *state.Route, from *lender, tag queue.Tag) (staged bool) {
	c := s.connection
	if from == nil {
		return false
	}
	if c.borrowed == nil {
		c.borrowed = &borrowed{to: c}
	}
	b, source := c.borrowed, from.session.connection.vhost
	a := c.routes.admit(&c.batch, p, route, intake.Moved)
	if a.Refused || b.from != nil && b.from != from {
		s.Confirms.decline("")
		return false
	}
	source.LockQueues()
	if from.borrower != nil && from.borrower != c { // its batch may still fail, and give the delivery back
		source.UnlockQuiet()
		s.Confirms.decline("")
		return false
	}
	entry, lent := from.session.Lend(tag)
	if lent {
		from.borrower = c
	}
	source.UnlockQuiet()
	if !lent {
		return false
	}
	if source != c.vhost {
		entry.By = nil // the batch would name the consumer under the wrong state lock
	}
	p.Link = segment.Link{Original: entry.LSN()}
	if source != c.vhost || p.Flags&segment.FlagMoved == 0 { // one that follows CC headers again is no mere move
		p.Link.Kind = segment.LinkShovel
	}
	b.from, b.entries, b.tags = from, append(b.entries, entry), append(b.tags, tag)
	s.stageLetters(&a)
	if staged = len(a.Open.Queues) > 0; staged {
		s.stage(p, a.Open)
	}
	return staged
}

func (b *borrowed) pending() bool { return b != nil && b.from != nil }

func (b *borrowed) source() *VHost { return b.from.session.connection.vhost }

// commit is [state.Batch.Commit] for the connection's batch, with the settlements of the entries.
func (b *borrowed) commit() (state.Committed, error) {
	c := b.to
	if !b.logged {
		c.batch.SettleAccepted(b.source().Host.Host, b.entries, c.vhost.broker.Now())
		b.logged = true
	}
	return c.batch.Commit(b, c.host)
}

// AppendIf implements [state.Log]. The entries leave under the append lock, so no checkpoint sees half of a move between virtual hosts.
func (b *borrowed) AppendIf(batch *segment.Batch, may func() error, applied func(first segment.LSN)) error {
	c, source := b.to, b.source()
	if batch != &c.batch.Batch { // it declares a hidden queue
		return c.vhost.broker.publishLog.AppendIf(batch, may, applied)
	}
	return c.vhost.broker.publishLog.AppendIf(batch, func() error {
		if err := b.checkQueues(); err != nil {
			return err
		}
		return may()
	}, func(first segment.LSN) {
		source.LockQueues()
		for i := range b.entries {
			b.entries[i].Remove()
		}
		b.tags = b.tags[:0]
		source.UnlockUnchecked() // the connection dispatches after the append, when it ends the loan
		applied(first)
	})
}

// checkQueues refuses the batch if one of its queues has been deleted, which would drop messages after they have left the source. The
// append lock is held, which deletions need too.
func (b *borrowed) checkQueues() error {
	if err := b.to.vhost.allExist(b.to.batch.Queues); err != nil {
		return err
	}
	return b.source().allExist(func(yield func(*queue.Queue) bool) {
		for i := range b.entries {
			if !yield(b.entries[i].Queue) {
				return
			}
		}
	})
}

// allExist returns a *refusal.Error if one of the queues has been deleted.
func (vh *VHost) allExist(queues func(yield func(*queue.Queue) bool)) error {
	vh.LockQueues()
	defer vh.UnlockQuiet()
	for q := range queues {
		if q.Deleted() {
			return vh.NoQueue(q.Name)
		}
	}
	return nil
}

// end gives the entries back unless the log has taken the batch, and lets their queues deliver. No lock is held.
func (b *borrowed) end() {
	source := b.source()
	source.LockQueues()
	for i, tag := range b.tags {
		b.from.session.Regain(tag, &b.entries[i])
	}
	b.from.borrower = nil
	source.UnlockAndDispatch()
	clear(b.entries)
	*b = borrowed{to: b.to, entries: b.entries[:0], tags: b.tags[:0]}
}
