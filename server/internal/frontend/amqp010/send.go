package amqp010

import (
	"sync"

	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// sending counts the server's commands on a session, and knows what the ids of its transfers stand for. The writer adds to the ledgers,
// and the reader takes from them.
type sending struct {
	sync.Mutex
	count      uint64 // commands so far
	acquired   ledger // wait for accept, release or reject; by delivery tag
	incomplete ledger // hold credit of a window; by delivery tag
	browsed    ledger // can be acquired; by record number
	browses    int    // transfers in browsed
	counted    int    // bytes of the ledgers that count as the connection's memory
	closed     bool
}

// browsedMax is how many of a session's latest browsed messages can be acquired.
const browsedMax = 1 << 16

// spansLocked returns the ids in a client's set that the server has used, in order.
func (g *sending) spansLocked(dst []span, set wire.SequenceSet) []span {
	count := min(g.count, 1<<31)
	first := g.count - count
	for _, r := range set.Within(uint32(first), uint32(count)) {
		dst = append(dst, span{first + uint64(r.First-uint32(first)), first + uint64(r.Last-uint32(first)) + 1})
	}
	return dst
}

func (g *sending) recountLocked(client *broker.Connection) {
	client.Memory.Recount(&g.counted, runBytes*(cap(g.acquired)+cap(g.incomplete)+cap(g.browsed))&^(ledgerStep-1))
}

func (g *sending) close(client *broker.Connection) {
	g.Lock()
	defer g.Unlock()
	g.acquired, g.incomplete, g.browsed, g.closed = nil, nil, nil, true
	g.recountLocked(client)
}

// cancel drops the transfers that hold the credit of a subscription which has ended.
func (g *sending) cancel(u *subscription) {
	g.Lock()
	defer g.Unlock()
	u.cancelled = true
	g.incomplete.dropAll(u)
}

// forget drops the transfers that a browser has shown.
func (g *sending) forget(u *subscription) {
	g.Lock()
	defer g.Unlock()
	u.forgotten = true
	g.browses -= g.browsed.dropAll(u)
}

// take removes the transfers in a client's set from one of the session's ledgers. The result is valid until the next call.
func (s *session) take(from *ledger, set wire.SequenceSet) []run {
	const keep = 256
	c, g := s.conn, &s.sending
	g.Lock()
	defer g.Unlock()
	if len(*from) == 0 {
		return nil
	}
	var few [4]span
	runs := from.take(c.runs[:0], g.spansLocked(few[:0], set))
	g.recountLocked(c.Client)
	if cap(runs) <= keep {
		c.runs = runs
	}
	return runs
}

// hold adds transfers to those that the client has acquired.
func (s *session) hold(runs []run) {
	g := &s.sending
	g.Lock()
	defer g.Unlock()
	g.acquired.insert(runs)
	g.recountLocked(s.conn.Client)
}

// sendCommand sends a command that is not a transfer. Any goroutine may call it.
func (s *session) sendCommand(m wire.Method) {
	s.conn.Out.AddEncodedThenCall(s.framer.Append(nil, m), func(*frontend.Output) {
		s.sending.Lock()
		s.sending.count++
		s.sending.Unlock()
	})
}

var _ interface {
	broker.Sink
	broker.Sender
	broker.Creditor
	frontend.Encoder
} = (*conn)(nil)

// AppendHeartbeat implements [frontend.Encoder].
func (c *conn) AppendHeartbeat(dst []byte) []byte {
	return wire.Framer{}.Append(dst, &wire.ConnectionHeartbeat{})
}

// AppendUndelivered implements [frontend.Encoder]. The client notices nothing, and gets its credit back.
func (c *conn) AppendUndelivered(dst []byte, d *queue.Delivery) []byte {
	u, unsent := subscriptionOf(d.Consumer), run{ref: uint64(d.Tag), n: 1, size: d.Size}
	c.Request(func() error {
		u.giveBack(unsent)
		return c.flush()
	})
	return dst
}

// AppendDelivery implements [frontend.Encoder]. Reading the record may fault, and the writer then calls it again. So it changes the
// session only after its last read.
func (c *conn) AppendDelivery(out *frontend.Output, d *queue.Delivery, record segment.Record) error {
	u := subscriptionOf(d.Consumer)
	header, body, err := c.outbound.Deliver(record, d.Redelivered, c.Config.Broker.Now())
	if err != nil {
		return err
	}
	framer := u.session.framer
	out.Buf = framer.AppendSegment(append(out.Buf, u.transfer...), wire.SegmentHeader, 0, header)
	if out.ShouldSplice(len(body)) {
		spliceBody(out, framer, body, d)
	} else {
		out.Buf = framer.AppendSegment(out.Buf, wire.SegmentBody, wire.LastSegment, body)
	}
	u.sent(d, len(header)+len(body))
	return nil
}

// spliceBody appends the frames of a body segment without copying the body.
func spliceBody(out *frontend.Output, framer wire.Framer, body []byte, d *queue.Delivery) {
	for flags := wire.LastSegment | wire.FirstFrame; len(body) > 0; flags = wire.LastSegment {
		n := min(len(body), framer.MaxPayload())
		if n == len(body) {
			flags |= wire.LastFrame
		}
		out.Buf = wire.AppendFrameHeader(out.Buf, flags, wire.SegmentBody, framer.Channel, n)
		out.Splice(body[:n], d)
		body = body[n:]
	}
}

// sent gives a transfer of the given size the next id, and enters it in the ledgers.
func (u *subscription) sent(d *queue.Delivery, size int) {
	g := &u.session.sending
	g.Lock()
	defer g.Unlock()
	id := g.count
	if g.count++; g.closed {
		return
	}
	switch {
	case u.forgotten:
	case u.consumer.Browses:
		g.browsed.add(run{id: id, ref: uint64(d.LSN), of: u, n: 1})
		if g.browses < browsedMax {
			g.browses++
		} else {
			g.browsed.dropFirst()
		}
	case u.explicit:
		g.acquired.add(run{id: id, ref: uint64(d.Tag), n: 1})
	}
	switch returns := u.returns.Load(); {
	case u.cancelled:
	case returns == returnsMessages:
		g.incomplete.add(run{id: id, ref: uint64(d.Tag), of: u, n: 1})
	case returns == returnsBytes:
		g.incomplete.add(run{id: id, ref: uint64(d.Tag), of: u, n: 1, size: uint32(size)})
	}
	g.recountLocked(u.session.conn.Client)
}
