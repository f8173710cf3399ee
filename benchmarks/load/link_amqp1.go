package load

import (
	"context"
	"fmt"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/internal/wire/amqp1client"
)

// link1 speaks AMQP 1.0 for a link. Each end has a session with one link, whose handle is 0.
type link1 struct {
	*link
	conn     *amqp1client.Conn
	sessions []session1          // by channel, which counts from 0 here
	byRemote map[uint16]session1 // by the broker's channel
	body     amqp1.Body          // of the frame that is being handled
	closing  bool
}

// session1 is the AMQP 1.0 side of a producer or a consumer. The reading goroutine calls it.
type session1 interface {
	// frame takes a frame of the session. The link's recorder is locked.
	frame(b *amqp1.Body) error
	attached() bool
}

// dialLink1 opens one of count connections. When the context ends, so does the connection.
func dialLink1(ctx context.Context, a client.Address, count int) (*link, error) {
	socket, err := dialSocket(ctx, a)
	if err != nil {
		return nil, err
	}
	conn, err := amqp1client.Open(socket, amqp1client.Config{
		User: a.User, Password: a.Password, VHost: a.VHost, Product: Product, Timeout: client.CallTimeout, ReadSize: readSizeOf(count),
	})
	if err != nil {
		return nil, &Unreachable{fmt.Errorf("log in at %s with AMQP 1.0: %w", a.Host, err)}
	}
	l := &link{conn: conn}
	l.protocol = &link1{link: l, conn: conn, byRemote: map[uint16]session1{}}
	return l, nil
}

// open begins a session on the next channel and attaches its link. It runs before the reading goroutine.
func (l *link1) open(s session1, a *amqp1.Attach) error {
	if len(l.sessions) > int(l.conn.ChannelMax) {
		return fmt.Errorf("the broker allows %d sessions on a connection; raise --connections", len(l.sessions))
	}
	channel := uint16(len(l.sessions))
	l.sessions, a.Name = append(l.sessions, s), sessionName(channel)
	begin := &amqp1.Begin{IncomingWindow: amqp1client.Window, OutgoingWindow: amqp1client.Window}
	err := l.conn.Write(amqp1.AppendFrame(amqp1.AppendFrame(nil, channel, begin), channel, a))
	for err == nil && !s.attached() {
		var f amqp1.Frame
		if f, err = l.conn.Read(); err == nil {
			l.lock()
			_, err = l.frame(f)
			l.unlock()
		}
	}
	return err
}

func (l *link1) frames() (done bool, err error) {
	for {
		f, ok, err := l.conn.Next()
		if err != nil || !ok {
			return false, err
		}
		if done, err := l.frame(f); done || err != nil {
			return done, err
		}
	}
}

// frame passes a frame to its session; done is the end of the connection.
func (l *link1) frame(f amqp1.Frame) (done bool, err error) {
	if l.body, err = amqp1.ParseBody(f.Body); err != nil {
		return false, err
	}
	if code := l.body.Code; code == amqp1.CodeBegin || code == amqp1.CodeClose {
		p, err := l.body.Performative()
		if err != nil {
			return false, err
		}
		switch p := p.(type) {
		case *amqp1.Begin:
			l.byRemote[f.Channel] = l.sessions[len(l.sessions)-1] // they are opened one at a time
		case *amqp1.Close:
			if p.Error != nil || !l.closing {
				return false, amqp1client.Unexpected(p)
			}
			return true, nil
		}
	}
	s := l.byRemote[f.Channel]
	if s == nil {
		return false, fmt.Errorf("a frame for channel %d, which has no session", f.Channel)
	}
	return false, s.frame(&l.body)
}

func (l *link1) subscribe() error {
	for _, s := range l.sessions {
		if r, ok := s.(*receiver1); ok {
			r.grant()
		}
	}
	return l.send()
}

// subscribed has nothing to wait for, because credit gets no answer.
func (l *link1) subscribed() error { return nil }

func (l *link1) acknowledge(c *consumer) { l.sessions[c.channel-1].(*receiver1).accept() }

func (l *link1) conclude(p *producer) error { return l.conn.Send(p.channel-1, &amqp1.End{}) }

func (l *link1) wind() error {
	l.conn.SetTimeout(client.CallTimeout)
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.sessions {
		if r, ok := s.(*receiver1); ok {
			r.end()
		}
	}
	l.closeIfIdle()
	return l.send()
}

// closeIfIdle stages the connection's close once the broker has ended the sessions of all consumers.
func (l *link1) closeIfIdle() {
	if l.consuming == 0 {
		l.out, l.closing = amqp1.AppendFrame(l.out, 0, &amqp1.Close{}), true
	}
}
