package streams

import (
	"errors"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/wal"
)

// closeError is a reason to close the connection.
type closeError struct {
	code wire.Code
	text string
}

// Error implements error.
func (e *closeError) Error() string { return e.text }

func unknownFrame(f *wire.Frame) error {
	return &closeError{wire.UnknownFrame, fmt.Sprintf("command %#x of version %d is not expected here", uint16(f.Key), f.Version)}
}

// codeOf returns the response code for a result. ok is false if the error must end the connection instead.
func codeOf(err error) (code wire.Code, ok bool) {
	if code, ok = errors.AsType[wire.Code](err); ok || err == nil {
		return max(code, wire.OK), true
	}
	switch refused, ok := errors.AsType[*refusal.Error](err); {
	case errors.Is(err, topology.ErrDirectory):
		return wire.NotAvailable, true
	case !ok:
		return wire.InternalError, false
	case refused.Kind == refusal.StreamExists:
		return wire.StreamExists, true
	case refused.Cause == refusal.NotFound:
		return wire.NoStream, true
	case refused.Cause == refusal.Forbidden, refused.Cause == refusal.Gone:
		return wire.AccessRefused, true
	}
	return wire.PreconditionFailed, true
}

// CloseConnection implements [broker.Sink].
func (c *conn) CloseConnection(why *refusal.Error) { c.Interrupt(why) }

// CloseSession implements [broker.Sink].
func (c *conn) CloseSession(_ *queue.Session, why *refusal.Error) { c.Interrupt(why) }

// IsProtocolError implements [frontend.Protocol].
func (c *conn) IsProtocolError(err error) bool {
	_, ok := errors.AsType[*closeError](err)
	return ok || errors.Is(err, wire.ErrMalformed)
}

// Explain implements [frontend.Protocol]. Clients reconnect after a lost connection, but a Close makes the Node client throw an exception. So
// only a client's own faults get one. If its user or virtual host is gone, it is told that its streams are.
func (c *conn) Explain(e frontend.Ending, err error) error {
	switch why, ok := errors.AsType[*closeError](err); {
	case ok:
		return why
	case errors.Is(err, wire.ErrMalformed):
		return &closeError{wire.UnknownFrame, err.Error()}
	case e == frontend.Shutdown:
		return &closeError{text: e.Text(err)}
	}
	if refused, ok := errors.AsType[*refusal.Error](err); ok && refused.Cause == refusal.Gone {
		return &closeError{wire.NotAvailable, e.Text(err)}
	}
	code, _ := codeOf(err)
	return &closeError{code, e.Text(err)}
}

// SendClose implements [frontend.Protocol]. The client's response says nothing, so the connection does not wait for it.
func (c *conn) SendClose(why error) time.Duration {
	used := make(map[string]bool)
	for _, l := range c.StreamLinks() {
		used[l.Queue.Name] = true
	}
	c.release()
	c.Out.StopHeartbeats()
	if e := why.(*closeError); e.code == wire.NotAvailable {
		for name := range used {
			c.send(wire.MetadataUpdate, e.code, name)
		}
	} else if e.code != 0 {
		c.send(wire.Close, c.correlation+1, e.code, e.text)
	}
	return 0
}

func (c *conn) closedByClient(f *wire.Frame) error {
	if c.session != nil {
		if err := c.awaitConfirms(); err != nil {
			return err
		}
	}
	c.release()
	c.Out.StopHeartbeats()
	c.send(wire.Close|wire.Response, f.Uint32(), wire.OK)
	c.Phase = frontend.Closed
	return frontend.ErrEnd
}

// release ends all publishers and subscriptions. The entries that were read take effect.
func (c *conn) release() {
	if c.Client == nil || c.Leaving() {
		return
	}
	c.Leave()
	if err := c.flush(); err != nil && !errors.Is(err, broker.ErrNotLeader) && !errors.Is(err, wal.ErrFull) { // none of it was confirmed
		c.Logger().Error("the connection's last messages were not stored", "error", err)
	}
	c.endLinks(func(*queue.Queue) bool { return true })
	if c.session != nil {
		c.session.Close()
	}
	c.Client.Close()
}

// endLinks ends the publishers and subscriptions of some streams, and reports whether there were any.
func (c *conn) endLinks(of func(*queue.Queue) bool) bool {
	before := len(c.mu.publishers) + len(c.mu.subscriptions)
	for _, p := range c.mu.publishers {
		if of(p.Queue) {
			c.endPublisher(p)
		}
	}
	for _, u := range c.mu.subscriptions {
		if of(u.stream.Queue) {
			u.end()
		}
	}
	return len(c.mu.publishers)+len(c.mu.subscriptions) < before
}

// link reserves memory for a publisher or subscription, and has it ended when its stream is deleted.
func (c *conn) link(owner any, s broker.Stream, bytes int) error {
	if err := c.Client.Memory.Reserve(bytes); err != nil {
		return err
	}
	err := s.Watch(owner, func() { c.Request(func() error { return c.loseStream(s.Queue) }) })
	if err != nil {
		c.Client.Memory.Release(bytes)
	}
	return err
}

func (c *conn) unlink(owner any, s broker.Stream, bytes int) {
	_ = s.Watch(owner, nil) // a deleted stream has dropped its watchers
	c.Client.Memory.Release(bytes)
}

// loseStream tells the client that its publishers and subscriptions of a stream have ended.
func (c *conn) loseStream(q *queue.Queue) error {
	if !c.endLinks(func(other *queue.Queue) bool { return other == q }) {
		return nil
	}
	err := c.awaitConfirms()
	c.send(wire.MetadataUpdate, wire.NotAvailable, q.Name)
	return err
}

// Revoke implements [broker.Revoker]. The connection keeps its other streams.
func (c *conn) Revoke(channel uint16, consumer string) bool {
	c.Cancel(channel, consumer)
	return true
}

// Cancel implements [broker.Sink].
func (c *conn) Cancel(uint16, string) {
	c.Request(func() (err error) {
		for _, u := range c.mu.subscriptions {
			if err == nil && u.consumer != nil && c.Client.Ended(u.consumer) {
				err = c.loseStream(u.stream.Queue)
			}
		}
		return err
	})
}
