package load

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
)

// link is a connection with the producers and consumers that use it, each by a channel of its own.
type link struct {
	// Immutable.
	conn     socket
	protocol protocol
	ends     []end     // channel n is that of ends[n-1]
	recorder *recorder // nil when nobody measures latency
	clock    clock
	deaf     bool          // nothing is read once it runs
	lossy    bool          // the broker may drop its messages, so a pause in deliveries ends the run
	number   int           // among the links of all instances
	node     int           // an index of Measurement.nodes
	resumed  bool          // it replaces a broken link
	opened   time.Duration // when it did so

	// The reading goroutine holds mu from handling a read until it has written the answers.
	mu sync.Mutex

	// Owned by the reading goroutine, except that wind may use them under mu.
	now       time.Duration // of the last read, when latency is measured
	out       []byte        // staged acknowledgements
	consuming int           // consumers that have not ended

	// Owned by the reading goroutine.
	watchdog     *time.Timer   // closes a silent connection; nil without Reconnect
	heard, broke time.Duration // when the watchdog was last restarted, and when the reader ended
}

// socket is the part of a connection that does not depend on the protocol.
type socket interface {
	Write(frames []byte) error
	Fill() error
	SetTimeout(time.Duration)
	HangUp()
}

// protocol is the part of a link that depends on its protocol.
type protocol interface {
	// openConsumer and openProducer open the channel of a new end.
	openConsumer(c *consumer, w *Workload) error
	openProducer(p *producer, w *Workload, routes []route) error
	// subscribe asks for the deliveries of all consumers at once, and subscribed waits until all have begun. If they began one after
	// another, the first would have the queue to itself for a while.
	subscribe() error
	subscribed() error
	// frames handles the frames that have been read; done is the end of the connection. The link's recorder is locked.
	frames() (done bool, err error)
	// acknowledge stages an acknowledgement of all of a consumer's deliveries so far.
	acknowledge(c *consumer)
	// conclude asks the broker to close a producer's channel.
	conclude(p *producer) error
	// wind ends the consumers, acknowledges what they have received, and closes the connection. It runs beside the reader.
	wind() error
}

// end is what uses a channel. The reading goroutine calls it.
type end interface {
	// turn is called when all has been handled that one read brought.
	turn()
	// lost is called when nothing will be read any more.
	lost()
	// writeOff accounts for the messages that were under way when the connection broke. The senders have ended.
	writeOff()
	// finished reports whether the end needs no connection any more.
	finished() bool
}

// dialSocket connects to the broker. When the context ends, the socket is closed.
func dialSocket(ctx context.Context, a client.Address) (net.Conn, error) {
	soon, cancel := context.WithTimeout(ctx, client.CallTimeout)
	defer cancel()
	socket, err := client.Connect(soon, a)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", a.Host, err)
	}
	context.AfterFunc(ctx, func() { _ = socket.Close() })
	return socket, nil
}

// sessionName names the session or link on a channel, in the protocols that need a name.
func sessionName(channel uint16) string { return fmt.Sprint("bench-", channel) }

// nextChannel returns the channel of the next end.
func (l *link) nextChannel() uint16 { return uint16(len(l.ends) + 1) }

// countEarly enters deliveries that came while others had not begun yet: they are no part of a comparison.
func (l *link) countEarly() {
	for _, e := range l.ends {
		if c, ok := e.(*consumer); ok {
			c.count()
		}
	}
}

// run reads until the connection has been closed in good order, which wind asks for.
func (l *link) run() error {
	err := explain(l.receive())
	l.conn.HangUp() // a sender may be stuck in a write
	for _, e := range l.ends {
		e.lost()
	}
	return err
}

// explain describes why a connection ended. If this side closed it, the code that did so reports
// the reason instead.
func explain(err error) error {
	switch {
	case errors.Is(err, net.ErrClosed):
		return errLinkLost
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return fmt.Errorf("the broker disconnected: %w", err)
	}
	return err
}

func (l *link) receive() error {
	for {
		// Frames that arrived with consume-ok are already buffered, so input is handled before the first read.
		if done, err := l.handleInput(); done || err != nil {
			return err
		}
		if err := l.conn.Fill(); err != nil {
			return err
		}
	}
}

// handleInput handles what was read, and acknowledges it with one write.
func (l *link) handleInput() (done bool, err error) {
	if done, err = l.answer(); err != nil {
		return false, err
	}
	if l.watchdog != nil { // a slow consumer's time is not the broker's silence
		l.watchdog.Stop()
		defer l.listen()
	}
	for _, e := range l.ends {
		e.turn()
	}
	return done, nil
}

func (l *link) answer() (done bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lock()
	done, err = l.protocol.frames()
	l.unlock()
	if err != nil {
		return false, err
	}
	for _, e := range l.ends {
		if c, ok := e.(*consumer); ok {
			c.flush()
		}
	}
	return done, l.send()
}

// send writes the staged frames.
func (l *link) send() (err error) {
	if len(l.out) > 0 {
		err = l.conn.Write(l.out)
		l.out = l.out[:0]
	}
	return err
}

func (l *link) lock() {
	if l.recorder != nil {
		l.now = l.clock.now()
		l.recorder.mu.Lock()
	}
}

func (l *link) unlock() {
	if l.recorder != nil {
		l.recorder.mu.Unlock()
	}
}

var errLinkLost = errors.New("the connection closed before the run finished")
