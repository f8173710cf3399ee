package load

import (
	"context"
	"fmt"
	"math"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/internal/wire/buffered"
)

// link010 speaks AMQP 0-10 for a link. Each end has a session.
type link010 struct {
	*link
	conn       *buffered.Conn
	assembler  amqp010.Assembler
	channelMax uint16
	sessions   []session010 // by channel, which counts from 0 here
	closing    bool
}

// session010 is the AMQP 0-10 side of a producer or a consumer. The reading goroutine calls it, with the link's recorder locked.
type session010 interface {
	transfer(a *amqp010.Assembly) error
	// method takes any other control or command.
	method(m amqp010.Method) error
	ready() bool
}

// dialLink010 opens one of count connections. When the context ends, so does the connection.
func dialLink010(ctx context.Context, a client.Address, count int) (*link, error) {
	socket, err := dialSocket(ctx, a)
	if err != nil {
		return nil, err
	}
	conn := buffered.New(socket, readSizeOf(count), client.CallTimeout)
	l := &link010{
		link: &link{conn: conn}, conn: conn,
		assembler: amqp010.Assembler{MaxSegmentSize: math.MaxInt, MaxBodySize: math.MaxInt, MaxPending: math.MaxInt},
	}
	if err := l.logIn(a); err != nil {
		conn.HangUp()
		return nil, &Unreachable{fmt.Errorf("log in at %s with AMQP 0-10: %w", a.Host, err)}
	}
	l.protocol = l
	return l.link, nil
}

func (l *link010) logIn(a client.Address) error {
	if err := l.conn.ExchangeHeaders(amqp010.ProtocolHeader, "AMQP 0-10"); err != nil {
		return err
	}
	for {
		assembly, err := l.read()
		if err != nil {
			return err
		}
		m, _, err := assembly.Decode()
		if err != nil {
			return err
		}
		switch m := m.(type) {
		case *amqp010.ConnectionStart:
			l.stage(0, &amqp010.ConnectionStartOK{
				ClientProperties: amqp010.MapOf(map[string]any{"product": Product}),
				Mechanism:        "PLAIN", Response: []byte("\x00" + a.User + "\x00" + a.Password), Locale: "en_US",
			})
		case *amqp010.ConnectionTune:
			l.channelMax, l.assembler.MaxFrameSize = m.ChannelMax, int(m.MaxFrameSize)
			l.stage(0, &amqp010.ConnectionTuneOK{ChannelMax: m.ChannelMax, MaxFrameSize: m.MaxFrameSize}, &amqp010.ConnectionOpen{VirtualHost: a.VHost})
		case *amqp010.ConnectionOpenOK:
			return nil
		default:
			return unexpected010(m)
		}
		if err := l.send(); err != nil {
			return err
		}
	}
}

// unexpected010 returns the error for a method that the generator has not asked for, with the broker's reason if there is one.
func unexpected010(m amqp010.Method) error {
	switch m := m.(type) {
	case *amqp010.ExecutionException:
		return fmt.Errorf("the broker ended the session: %w", m)
	case *amqp010.ConnectionClose:
		return fmt.Errorf("the broker closed the connection: %s (%d)", m.ReplyText, m.ReplyCode)
	}
	return fmt.Errorf("the broker sent an unexpected %v", m.Code())
}

func (l *link010) framer(channel uint16) amqp010.Framer {
	return amqp010.Framer{Channel: channel, MaxFrameSize: l.assembler.MaxFrameSize}
}

func (l *link010) stage(channel uint16, methods ...amqp010.Method) {
	for _, m := range methods {
		l.out = l.framer(channel).Append(l.out, m)
	}
}

// next returns the next assembly in the read buffer, or nil if there is no whole one.
func (l *link010) next() (*amqp010.Assembly, error) {
	for {
		a, n, err := l.assembler.Next(l.conn.Unread())
		l.conn.Discard(n)
		if a != nil || n == 0 || err != nil {
			return a, err
		}
	}
}

// read waits for the next assembly.
func (l *link010) read() (*amqp010.Assembly, error) {
	for {
		if a, err := l.next(); a != nil || err != nil {
			return a, err
		}
		if err := l.conn.FillSoon(); err != nil {
			return nil, err
		}
	}
}

// open attaches a session on the next channel, and sends its first commands with the sync bit. It runs before the reading goroutine.
func (l *link010) open(s session010, commands ...amqp010.Method) error {
	if l.channelMax > 0 && len(l.sessions) >= int(l.channelMax) {
		return fmt.Errorf("the broker allows %d sessions on a connection; raise --connections", len(l.sessions))
	}
	channel := uint16(len(l.sessions))
	l.sessions = append(l.sessions, s)
	l.stage(channel, &amqp010.SessionAttach{Name: sessionName(channel)}, &amqp010.SessionCommandPoint{})
	for _, command := range commands {
		l.out = l.framer(channel).AppendSync(l.out, command)
	}
	err := l.send()
	for err == nil && !s.ready() {
		var a *amqp010.Assembly
		if a, err = l.read(); err == nil {
			l.lock()
			_, err = l.handle(a)
			l.unlock()
		}
	}
	return err
}

func (l *link010) frames() (done bool, err error) {
	for {
		a, err := l.next()
		if a == nil {
			return false, err
		}
		if done, err := l.handle(a); done || err != nil {
			return done, err
		}
	}
}

// handle passes an assembly to its session; done is the end of the connection.
func (l *link010) handle(a *amqp010.Assembly) (done bool, err error) {
	onSession := int(a.Channel) < len(l.sessions)
	if onSession && a.IsTransfer() {
		return false, l.sessions[a.Channel].transfer(a)
	}
	m, _, err := a.Decode()
	switch code := a.Code(); {
	case err != nil:
		return false, err
	case code == amqp010.CodeConnectionCloseOK && l.closing:
		return true, nil
	case code == amqp010.CodeConnectionHeartbeat:
		return false, nil
	case !onSession:
		return false, unexpected010(m)
	}
	return false, l.sessions[a.Channel].method(m)
}

func (l *link010) subscribe() error {
	for _, s := range l.sessions {
		if r, ok := s.(*receiver010); ok {
			r.grant()
		}
	}
	return l.send()
}

// subscribed has nothing to wait for, because credit gets no answer.
func (l *link010) subscribed() error { return nil }

func (l *link010) acknowledge(c *consumer) { l.sessions[c.channel-1].(*receiver010).accept() }

func (l *link010) conclude(p *producer) error {
	return l.conn.Write(l.framer(p.channel-1).Append(nil, &amqp010.SessionDetach{Name: sessionName(p.channel - 1)}))
}

func (l *link010) wind() error {
	l.conn.SetTimeout(client.CallTimeout)
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.sessions {
		if r, ok := s.(*receiver010); ok {
			r.end()
		}
	}
	l.closeIfIdle()
	return l.send()
}

// closeIfIdle stages the connection's close once the broker has detached the sessions of all consumers.
func (l *link010) closeIfIdle() {
	if l.consuming == 0 {
		l.stage(0, &amqp010.ConnectionClose{ReplyCode: amqp010.CloseNormal})
		l.closing = true
	}
}
