package frontend

import (
	"errors"
	"net"
	"os"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
)

// longAgo is a deadline that has passed. Setting it makes a blocked read return.
var longAgo = time.Unix(1, 0)

// Wake makes the reader return from Read or from a wait. Any goroutine may call it.
func (c *Conn) Wake() {
	c.woken.Store(true) // before the deadline: see SetReadDeadline
	c.net.SetReadDeadline(longAgo)
	chans.Signal(c.wakeupChannel())
	if c.parks {
		c.handler.(Parker).Woken()
	}
}

// Interrupt asks the reader to end the connection: reads and waits return reason from now on. Only the first reason
// counts. Any goroutine may call it.
func (c *Conn) Interrupt(reason error) {
	if c.reason.CompareAndSwap(nil, &reason) {
		c.Wake()
	}
}

// Interrupted returns the reason given to Interrupt, or [ErrShutdown], or nil.
func (c *Conn) Interrupted() error {
	if reason := c.reason.Load(); reason != nil {
		return *reason
	}
	if c.stopping.Load() {
		return ErrShutdown
	}
	return nil
}

// Stopping reports whether the server is shutting down.
func (c *Conn) Stopping() bool { return c.stopping.Load() }

// BeginClose lets Read continue despite interrupts, for a protocol's closing handshake. A shutdown that begins later
// still interrupts it.
func (c *Conn) BeginClose() { c.reasonSeen, c.stopSeen = true, c.stopping.Load() }

// pendingInterrupt returns the interrupt that Read must report, or nil.
func (c *Conn) pendingInterrupt() error {
	if !c.reasonSeen {
		return c.Interrupted()
	}
	if c.stopping.Load() && !c.stopSeen {
		return ErrShutdown
	}
	return nil
}

// SetReadDeadline sets the read deadline. It takes effect once the reader has noticed a pending wake-up: Wake sets its
// flag before the deadline, and this method checks the flag after it.
func (c *Conn) SetReadDeadline(t time.Time) {
	if c.reading == nil {
		c.reading = new(reading)
		c.receive = c.reading.receiveOnce
	}
	c.deadline = t
	c.net.SetReadDeadline(t)
	if c.woken.Load() || c.pendingInterrupt() != nil {
		c.net.SetReadDeadline(longAgo)
	}
}

// readError explains a failed read.
func (c *Conn) readError(err error) error {
	woken := c.woken.Swap(false)
	if reason := c.pendingInterrupt(); reason != nil {
		return reason
	}
	// A read can also time out early without the flag: the reader may clear it before Wake has set the deadline.
	if errors.Is(err, os.ErrDeadlineExceeded) && (woken || c.deadline.IsZero() || time.Now().Before(c.deadline)) {
		c.SetReadDeadline(c.deadline)
		return ErrWoken
	}
	c.failure = err
	return err
}

// Wait waits without reading until event is ready, the timeout passes or the reader is woken. It returns an error if
// the connection must end. event may be nil.
func (c *Conn) Wait(event <-chan struct{}, timeout time.Duration) error {
	if err := c.handler.Paused(); err != nil {
		return err
	}
	c.sleep(event, timeout)
	if err := c.Interrupted(); err != nil {
		return err
	}
	return c.handler.Resumed()
}

// Pause waits without reading for all of d, unless the connection must end.
func (c *Conn) Pause(d time.Duration) error {
	for until := time.Now().Add(d); d > 0; d = time.Until(until) {
		if err := c.Wait(nil, d); err != nil {
			return err
		}
	}
	return nil
}

// sleep is Wait without the handler. It reports whether event ended the wait.
func (c *Conn) sleep(event <-chan struct{}, timeout time.Duration) bool {
	wakeups := c.wakeupChannel()
	if c.Interrupted() != nil {
		return false
	}
	c.waited = true
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-event:
		return true
	case <-timer.C:
	case <-wakeups:
	}
	return false
}

func (c *Conn) wakeupChannel() chan struct{} {
	for {
		if wakeups := c.wakeups.Load(); wakeups != nil {
			return *wakeups
		}
		c.wakeups.CompareAndSwap(nil, new(make(chan struct{}, 1)))
	}
}

// Paused is the default of [Handler.Paused], for a protocol that holds nothing back. It lets new consumers have all their deliveries.
func (c *Conn) Paused() error {
	if c.Broken() {
		return net.ErrClosed
	}
	if c.Client != nil {
		c.Client.Handled()
	}
	return nil
}
