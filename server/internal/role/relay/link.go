package relay

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// Link is a stream or connection on which the leader has taken a client.
type Link struct {
	conn     *stream
	protocol Protocol
	leads    context.Context
	first    []byte // see Prepend
}

// Connect offers a client to the leader, and waits until its broker takes the client, ctx ends or the leader changes. Unless it fails,
// the caller must call [Link.Copy] or [Link.Open].
func (r *Relay) Connect(ctx context.Context, to Leader, c Client) (*Link, error) {
	c.Group = to.Group
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.whileLeading(to), cancel)()
	s, err := r.reach(ctx, to.Name)
	if err != nil {
		return nil, err
	}
	conn, err := s.open(ctx)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, frontend.NewStream(conn).Abort)
	if _, err = conn.Write(c.preamble()); err == nil {
		err = awaitWelcome(conn)
	}
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return &Link{conn: conn, protocol: c.Protocol, leads: r.untilReplaced(to)}, nil
}

// onChange has abort called soon after the leader changes.
func (l *Link) onChange(abort func()) (stop func() bool) {
	return afterChange(l.leads, func() {
		l.conn.cut() // the leader may still lead, and only this node has lost it
		abort()
	})
}

// OpenLink is a link that its caller reads and writes. It ends when the leader changes.
type OpenLink struct {
	net.Conn
	stream *frontend.Stream
	stop   func() bool
}

// Open is for a caller that passes on only some of a client's bytes. It must close the result.
func (l *Link) Open() *OpenLink {
	stream := frontend.NewStream(l.conn)
	return &OpenLink{l.conn, stream, l.onChange(stream.Reset)}
}

// HungUp reports whether the link has ended, even if input is still unread.
func (l *OpenLink) HungUp() bool { return l.stream.HungUp() }

// Close implements net.Conn.
func (l *OpenLink) Close() error {
	l.stop()
	return l.Conn.Close()
}

// Prepend has Copy begin with bytes that have already been read from the client.
func (l *Link) Prepend(input []byte) { l.first = input }

// smallRead is the size below which a client may be waiting, by Nagle's algorithm, for the acknowledgement of what it has sent.
const smallRead = 1 << 10

// hangUpCheck is how often an AMQP client is checked while the leader takes none of its bytes.
const hangUpCheck = time.Second

// Copy copies bytes between a client and the leader until one of them closes or the leader changes. It closes both connections.
func (l *Link) Copy(conn net.Conn) {
	client, leader := frontend.NewStream(conn), frontend.NewStream(l.conn)
	abort := func() {
		client.Abort()
		leader.Reset()
	}
	defer l.onChange(abort)()
	defer l.conn.Close()
	defer conn.Close()

	up := pump{from: client, to: leader, quickAck: true}
	if l.protocol != MQTT { // the last publishes of an MQTT client outlast its connection, as they do without a relay
		up.checkEvery = hangUpCheck
	}
	uploaded := make(chan struct{})
	go func() {
		defer close(uploaded)
		if l.sendFirst(leader) && up.run(abort) {
			leader.CloseWrite()
			return
		}
		// The leader has closed. Closing with unread input would reset the client's connection, and could cost it the last frame.
		defer time.AfterFunc(frontend.LastWriteTimeout, abort).Stop()
		for _, err := client.Next(); err == nil; {
			_, err = client.Next()
		}
	}()

	down := pump{from: leader, to: client, checkEvery: frontend.LastWriteTimeout}
	sent := down.run(abort)
	defer time.AfterFunc(frontend.LingerTimeout, abort).Stop()
	if !sent {
		abort()
	} else if !client.CloseWrite() {
		conn.Close()
	}
	select {
	case <-l.conn.wasReset: // the client's next publish must fail, because it would be discarded
		client.Reset()
	case <-uploaded:
	}
	<-uploaded
}

// sendFirst sends the bytes of Prepend, and reports whether it could.
func (l *Link) sendFirst(leader *frontend.Stream) bool {
	first := l.first
	l.first = nil
	return len(first) == 0 || leader.Write(first) == nil
}

// pump copies one direction of a link.
type pump struct {
	from, to *frontend.Stream
	// checkEvery is how often a blocked write checks whether the sender has hung up. Zero means never.
	checkEvery time.Duration
	quickAck   bool

	writing atomic.Bool
}

// run copies until the sender has ended, and then returns true. It returns false if a write fails. It calls abort if the sender hangs up
// during a write that stays blocked.
func (p *pump) run(abort func()) (ended bool) {
	defer p.from.Release()
	var check *time.Timer
	if p.checkEvery > 0 {
		check = time.AfterFunc(p.checkEvery, func() {
			switch {
			case !p.writing.Load():
			case p.from.HungUp():
				abort()
			default:
				check.Reset(p.checkEvery)
			}
		})
		defer check.Stop()
	}
	for {
		data, err := p.from.Next()
		if err != nil {
			return true
		}
		if check != nil {
			check.Reset(p.checkEvery)
		}
		p.writing.Store(true)
		err = p.to.Write(data)
		p.writing.Store(false)
		if err != nil {
			return false
		}
		if p.quickAck && len(data) < smallRead {
			p.from.QuickAck()
		}
	}
}
