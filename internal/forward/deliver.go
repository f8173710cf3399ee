package forward

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// deliver runs the destination's side of the pump: it connects, sends, and connects again after a failure.
func (p *pump) deliver(life context.Context, opener OpenDestination) {
	defer close(p.delivered)
	connected := sync.OnceFunc(func() { close(p.connected) })
	pauses := backoff{first: firstPause, longest: p.options.Delay}
	for {
		c := newConnection(p)
		began := time.Now()
		err := c.run(life, opener, connected)
		if p.ctx.Err() != nil {
			return
		}
		if c.explained {
			pauses.reset()
			continue
		}
		err = fmt.Errorf("destination: %w", err)
		if isFinal(err) {
			p.stop(err)
			return
		}
		p.meter.update(func(s *Status) { s.Failures++ })
		p.mu.Lock()
		p.mu.down, p.mu.trouble, p.mu.blocked = err, err, nil
		p.reportLocked()
		p.mu.Unlock()
		if c.progressed || time.Since(began) > pauses.longest {
			pauses.reset()
		}
		if !pauses.wait(p.ctx) {
			return
		}
	}
}

// run opens the destination and sends until it fails or the pump stops.
func (c *connection) run(life context.Context, opener OpenDestination, connected func()) error {
	p := c.pump
	defer c.finish()
	destination, hangUp, err := open(p, life, func(ctx context.Context) (Destination, error) { return opener(ctx, c) })
	defer hangUp()
	if err != nil {
		return err
	}
	closeOnce := sync.OnceFunc(p.guarded(destination.Close))
	defer closeOnce()
	defer context.AfterFunc(life, func() { c.Fail(life.Err()) })()
	defer context.AfterFunc(c.ctx, closeOnce)() // ends a Send that is stuck

	c.begin()
	connected()
	if err := c.send(destination); err != nil {
		c.Fail(err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	err = context.Cause(c.ctx)
	c.judgeCloseLocked(err)
	return p.blame(c.onlyUnsettledLocked(), err)
}

// onlyUnsettledLocked returns the message that is on its way, if there is only one. After a failure messages go one by one, so this finds a
// message for which the broker closes the connection.
func (c *connection) onlyUnsettledLocked() *slot {
	if c.unsettled != 1 {
		return nil
	}
	return c.flight[c.sent%uint64(len(c.flight))]
}

// blame adds a message, which may be nil, to an error.
func (p *pump) blame(s *slot, err error) error {
	if err == nil || s == nil || p.options.Describe == nil {
		return err
	}
	return fmt.Errorf("%s: %w", p.options.Describe(&s.Message), err)
}

// send does what the connection's state asks for, until the connection fails or the pump has stopped and all outcomes are known.
func (c *connection) send(destination Destination) (err error) {
	p := c.pump
	stopping := p.ctx.Done()
	for err == nil && c.ctx.Err() == nil {
		switch step, s := c.next(); step {
		case stepSend:
			if err = destination.Send(&s.Message); err != nil && IsUnsendable(err) {
				c.withdraw(s, err)
				err = nil
			}
		case stepSetAside:
			err = c.setAside(s)
		case stepFlush:
			if err = destination.Flush(); err == nil && p.options.Ack != OnConfirm {
				c.Settle(1, c.sent, nil)
			}
		case stepPrepare:
			c.prepare()
		case stepPause:
			ctx, cancel := context.WithCancel(p.ctx)
			unhook := context.AfterFunc(c.ctx, cancel)
			c.pauses.wait(ctx)
			unhook()
			cancel()
		case stepWait:
			select {
			case <-p.maySend:
			case <-c.ctx.Done():
			case <-stopping:
				stopping = nil
			}
		case stepEnd:
			return nil
		}
	}
	return err
}

// prepare passes the new messages to the hook.
func (c *connection) prepare() {
	p := c.pump
	if err := p.options.Prepare(p.ctx, c.batch); err != nil {
		p.stop(err)
		return
	}
	p.mu.Lock()
	p.mu.prepared += uint64(len(c.batch))
	p.mu.Unlock()
	clear(c.batch)
}
