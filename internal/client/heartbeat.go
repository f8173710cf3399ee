package client

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// pulse is the state of a connection's heartbeats.
type pulse struct {
	silence time.Duration // after which the broker counts as gone
	stop    func()

	mu    sync.Mutex // a leaf; held while the read deadline is set
	timed bool       // SetTimeout has set a deadline, which reads leave alone
}

// startHeartbeats sends heartbeats until the connection ends, whether or not it is read.
func (c *Conn) startHeartbeats(interval time.Duration) {
	ctx, stop := context.WithCancel(context.Background())
	c.pulse = &pulse{silence: 2 * interval, stop: stop}
	go func() {
		frame := amqp.AppendHeartbeat(nil)
		ticker := time.NewTicker(interval / 2)
		defer ticker.Stop()
		for chans.Await(ctx, ticker.C) {
			if err := c.Write(frame); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
				return // the reader learns of it too
			}
		}
	}()
}

// read reads once. Only the time spent here counts as the broker's silence, so a caller may stop reading for as long as it likes.
func (c *Conn) read(into []byte) (int, error) {
	p := c.pulse
	if p == nil {
		return c.net.Read(into)
	}
	p.mu.Lock()
	if !p.timed {
		_ = c.net.SetReadDeadline(deadline(p.silence)) // a connection that is closed says so when it is used
	}
	p.mu.Unlock()
	n, err := c.net.Read(into)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if !p.timed {
			err = fmt.Errorf("the broker sent no heartbeat for %v", p.silence)
		}
	}
	return n, err
}
