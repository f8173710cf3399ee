package amqp10

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/message/sections"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/internal/wire/amqp1client"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

const (
	// missedHeartbeats is how many intervals the broker may be silent.
	missedHeartbeats = 3
	// openTimeout limits the login and the attach together, and closeTimeout the wait for the broker's close.
	openTimeout  = 30 * time.Second
	closeTimeout = 5 * time.Second

	readSize = 64 << 10
	// maxKept is the size of the largest buffer that is kept for the next message.
	maxKept = 1 << 20
)

// errClosed ends the calls that are under way when an end is closed.
var errClosed = errors.New("the link is closed")

// link is a connection with its session and link. Both have the number 0.
type link struct {
	*amqp1client.Conn
	begin  *wire.Begin  // the broker's
	attach *wire.Attach // likewise
	flow   *wire.Flow   // the last that came before the attach, or nil
	body   wire.Body    // of the frame that was read last

	unwatch func() bool // stops closing the socket with the context
}

// openLink logs in and attaches. It takes over the socket, also if it fails, and closes it when ctx ends.
func openLink(ctx context.Context, socket net.Conn, uri spec.URI, a *wire.Attach) (_ *link, err error) {
	hangUp := func() { _ = socket.Close() } // nothing could be done about an error
	l := &link{unwatch: context.AfterFunc(ctx, hangUp)}
	timer := time.AfterFunc(openTimeout, hangUp)
	defer func() {
		if !timer.Stop() {
			err = fmt.Errorf("the broker has not attached the link within %v", openTimeout)
		}
		if err != nil {
			l.unwatch()
		}
	}()
	if l.Conn, err = amqp1client.Open(socket, loginOf(uri)); err != nil {
		return nil, fmt.Errorf("log in with AMQP 1.0: %w", explain(err))
	}
	if err := l.open(a); err != nil {
		l.HangUp()
		return nil, fmt.Errorf("attach the link: %w", err)
	}
	return l, nil
}

// loginOf returns how to log in where a URI points.
func loginOf(u spec.URI) amqp1client.Config {
	login := amqp1client.Config{
		Mechanisms: slices.DeleteFunc(slices.Clone(u.Mechanisms), func(name string) bool { return name == spec.AMQPlain }),
		User:       u.User, Password: u.Password, Hostname: cmp.Or(u.Hostname, u.Host), Product: "Millrace shovel",
		ReadSize: readSize, FrameMax: u.FrameMax,
	}
	if u.Heartbeat > 0 && !u.IsLocal() {
		login.Heartbeat = max(u.Heartbeat, time.Second)
		login.Timeout = missedHeartbeats * login.Heartbeat
	}
	switch {
	case u.ActsAsOwner(): // the broker knows who the link's owner is, so any mechanism will do
		login.Mechanisms = []string{spec.Plain, spec.Anonymous, spec.External}
	case len(u.Mechanisms) == 0 && !u.HasCredentials:
		login.Mechanisms = []string{spec.Anonymous}
	}
	// Only RabbitMQ and Millrace understand vhost:NAME. Other brokers expect their host's name, so the default is not spelled out.
	if u.NamesVHost() || u.IsLocal() {
		login.VHost = u.VHost
	}
	return login
}

func (l *link) open(a *wire.Attach) error {
	a.Name, a.DesiredCapabilities = cmp.Or(a.Name, "shovel-"+rand.Text()), []wire.Symbol{sections.HopCapability}
	begin := &wire.Begin{IncomingWindow: amqp1client.Window, OutgoingWindow: amqp1client.Window}
	if err := l.Write(wire.AppendFrame(wire.AppendFrame(nil, 0, begin), 0, a)); err != nil {
		return err
	}
	for {
		if err := l.next(); err != nil {
			return err
		}
		p, err := l.body.Performative()
		if err != nil {
			return err
		}
		switch p := p.(type) {
		case *wire.Begin:
			l.begin = p
		case *wire.Flow:
			l.flow = p
		case *wire.Attach:
			// A broker refuses a link by leaving out its terminus. The detach that follows has the reason (part 2, 2.6.3).
			if l.attach = p; l.begin != nil && (a.Role == wire.Sender && p.Target != nil || a.Role == wire.Receiver && p.Source != nil) {
				return nil
			}
		default:
			return amqp1client.Unexpected(p)
		}
	}
}

// next reads a frame into l.body. It is valid until the next call.
func (l *link) next() error {
	f, err := l.Read()
	if err != nil {
		return explain(err)
	}
	l.body, err = wire.ParseBody(f.Body)
	return err
}

// unexpected returns the error for the frame in l.body, with the broker's reason if it ends the link.
func (l *link) unexpected() error {
	p, err := l.body.Performative()
	if err != nil {
		return err
	}
	return amqp1client.Unexpected(p)
}

// awaitClose discards frames until the broker closes the connection. The broker has then handled all that came before our close.
func (l *link) awaitClose() {
	for l.body.Code != wire.CodeClose && l.next() == nil {
	}
}

// closeWithin runs the exchange of closes, which ends at the latest after closeTimeout, and then closes the socket.
func (l *link) closeWithin(exchange func()) {
	timer := time.AfterFunc(closeTimeout, l.HangUp)
	exchange()
	timer.Stop()
	l.unwatch()
	l.HangUp()
}

// explain puts the errors of a socket into an operator's words.
func explain(err error) error {
	switch {
	case errors.Is(err, io.EOF):
		return errors.New("the broker closed the connection")
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errors.New("the broker has stopped sending heartbeats")
	}
	return err
}

// emptied returns a buffer for reuse, unless it has grown large.
func emptied(buffer []byte) []byte {
	if cap(buffer) > maxKept {
		return nil
	}
	return buffer[:0]
}
