package mqtt

import (
	"cmp"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/message"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/refusal"
	"github.com/millrace-mq/millrace/server/mqtt"
	"github.com/millrace-mq/millrace/wal"
)

// conn is one connection. Its reader, which runs [Server.Serve], owns everything here that says nothing else. There may be a hundred
// thousand that do nothing, so what only some need is behind a pointer.
type conn struct {
	// Immutable.
	server *Server
	net    net.Conn
	facts  *broker.Facts // the reader completes them before others can see them

	in      input
	client  *broker.Connection // nil before the login
	channel *broker.Session    // nil before it is needed
	session *session
	user    string

	version   mqtt.Version
	bridge    bool     // never gets its own messages back
	problems  bool     // the client wants to hear reasons with answers
	stored    bool     // its session was to outlive it, as of CONNECT
	monitors  bool     // its user may see the $SYS topics
	listens   bool     // to them
	rivalry   *rivalry // nil if it has taken no other connection's place; immutable once it has the session
	keepAlive time.Duration
	heard     int64    // when something last came, in ms
	largest   uint32   // packet that the client takes, in bytes; 0 is any
	named     *names   // the topic aliases that we have given; nil if the client takes none. Owned by the writer
	aliases   []string // of topics, the client's
	deferred  []byte   // publishes that wait until an alarm is over
	published *published
	consumer  *queue.Consumer   // of the session's queue
	members   []*queue.Consumer // of shared subscriptions

	// While the connection rests; guarded by resting.
	restingAs   int32 // its file descriptor plus one; 0 while it does not
	place       int   // among those that must be heard of, plus one
	silentUntil int64 // in ms

	ending atomic.Pointer[ending] // why somebody else wants it to end; the first reason counts
	out    outbox
}

// published is what only publishers need.
type published struct {
	message message.Message
	terms   message.MQTT
}

// ending is why a connection is to end.
type ending struct {
	code  mqtt.ReasonCode
	text  string
	fresh bool // its session ends with it, for the client wants another
}

var shuttingDown = &ending{code: mqtt.ServerShuttingDown, text: "the server shuts down"}

// Serve speaks MQTT on nc, and closes it when the connection ends. It returns then, or when the connection rests: see [resting].
func (s *Server) Serve(nc net.Conn) {
	c := &conn{server: s, net: nc, problems: true}
	c.facts = &broker.Facts{Protocol: "MQTT", Peer: nc.RemoteAddr().String(), Local: nc.LocalAddr().String()}
	s.mu.Lock()
	stopped := s.mu.stopped
	if !stopped {
		s.mu.conns[c] = struct{}{}
		s.mu.mostConns = max(s.mu.mostConns, len(s.mu.conns))
		s.mu.working.Add(1)
	}
	s.mu.Unlock()
	if stopped {
		nc.Close()
		return
	}
	c.setDeadline(time.Now().Add(s.cfg.LoginTimeout))
	c.run()
}

// run works for the connection until it ends or rests.
func (c *conn) run() {
	err := c.read()
	if err == errRest {
		return
	}
	c.finish(err)
	s := c.server
	s.mu.Lock()
	delete(s.mu.conns, c)
	s.mu.Unlock()
	c.net.Close()
	s.mu.working.Done()
}

// close asks the connection to end. It may be called by anybody at any time, and does not wait.
func (c *conn) close(why *ending) {
	if c.ending.CompareAndSwap(nil, why) {
		c.net.SetReadDeadline(longAgo)
		c.server.resting.wake(c)
	}
}

// longAgo is a deadline that has passed.
var longAgo = time.Unix(1, 0)

// setDeadline moves the read deadline, unless somebody wants the connection to end.
func (c *conn) setDeadline(t time.Time) {
	c.net.SetReadDeadline(t)
	if c.ending.Load() != nil {
		c.net.SetReadDeadline(longAgo)
	}
}

// logger is made when there is something to say: most connections never have.
func (c *conn) logger() *slog.Logger {
	l := c.server.logger.With("peer", c.facts.Peer)
	if c.session != nil {
		l = l.With("client", c.session.key.name, "user", c.user, "vhost", c.session.key.vhost)
	}
	return l
}

// drop counts a message that is not passed on as it should be, and tells the log once a minute.
func (c *conn) drop(why string, topic []byte) {
	s := c.server
	n, now := s.dropped.Add(1), s.broker.Now()
	if told := s.droppedTold.Load(); now-told >= time.Minute.Milliseconds() && s.droppedTold.CompareAndSwap(told, now) {
		c.logger().Warn("message dropped", "topic", string(topic), "error", why, "since the start", n)
	}
}

// awaitAnswers reads nothing from a client that sends faster than it takes its answers, or than the disk allows them. One that takes none
// is as silent as one that sends nothing.
func (c *conn) awaitAnswers() error {
	for wait := time.Millisecond; c.out.backedUp(c); wait = min(2*wait, roomLook) {
		if err := c.pause(wait); err != nil {
			return err
		}
		if c.keepAlive > 0 && c.server.broker.Now()-c.heard > max(c.keepAlive, time.Minute).Milliseconds() {
			return &ending{code: mqtt.KeepAliveTimeout, text: "the client takes no answers"}
		}
	}
	return nil
}

// read reads and handles packets until the connection ends.
func (c *conn) read() error {
	for {
		data, err := c.in.read(c)
		if err != nil {
			if err = c.timedOut(err); err != nil {
				return err
			}
			continue
		}
		c.heard = c.server.broker.Now()
		c.awaitTurn(len(data))
		rest, err := c.handle(data)
		c.in.keep(rest)
		if err == nil || c.client != nil {
			err = cmp.Or(err, c.flush())
		}
		if err == nil {
			err = c.awaitAnswers()
		}
		if err != nil {
			return err
		}
	}
}

// timedOut looks why a read has failed. It returns nil if reading goes on.
func (c *conn) timedOut(err error) error {
	if why := c.ending.Load(); why != nil {
		return why
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	if c.client == nil {
		return errors.New("no CONNECT has come in time")
	}
	if len(c.deferred) > 0 {
		return c.publishDeferred()
	}
	idle := time.Duration(c.server.broker.Now()-c.heard) * time.Millisecond
	if c.keepAlive > 0 && idle >= c.keepAlive {
		return &ending{code: mqtt.KeepAliveTimeout, text: "nothing has come for one and a half keep alive intervals"}
	}
	if idle >= restAfter && c.rest() {
		return errRest
	}
	c.setDeadline(c.nextLook())
	return nil
}

// nextLook is when the reader looks whether the client is still there, or whether the connection can rest.
func (c *conn) nextLook() time.Time {
	idle := time.Duration(c.server.broker.Now()-c.heard) * time.Millisecond
	wait := restAfter - idle
	if wait <= 0 { // it could not
		wait = time.Minute
	}
	if c.keepAlive > 0 {
		wait = min(wait, c.keepAlive-idle)
	}
	return time.Now().Add(max(wait, time.Millisecond))
}

// Error implements error.
func (e *ending) Error() string { return e.code.String() + ": " + e.text }

// handle handles the packets in data and returns what is left of an incomplete one.
func (c *conn) handle(data []byte) (rest []byte, err error) {
	for len(data) > 0 {
		if c.client == nil {
			n, err := c.first(data)
			if n == 0 || err != nil {
				return data, err
			}
			data = data[n:]
			continue
		}
		p, n, err := mqtt.ParsePacket(data, c.version, c.server.cfg.MaxPacket)
		if n == 0 || err != nil {
			return data, err
		}
		c.server.received.packets.Add(1)
		if err := c.packet(p, data[:n]); err != nil {
			return nil, err
		}
		data = data[n:]
		if c.client.Full() {
			if err := c.flush(); err != nil {
				return nil, err
			}
		}
	}
	return nil, nil
}

// packet handles a packet of a client that has logged in; wire is all of it.
func (c *conn) packet(p mqtt.Packet, wire []byte) error {
	switch p.Type {
	case mqtt.PUBLISH, mqtt.SUBSCRIBE, mqtt.PUBREL:
		if err := c.begin(); err != nil {
			return err
		}
	}
	switch p.Type {
	case mqtt.PUBLISH:
		if len(c.deferred) > 0 || c.server.alarmed() {
			return c.deferPublish(wire)
		}
		return c.publish(p)
	case mqtt.PUBACK, mqtt.PUBREC, mqtt.PUBREL, mqtt.PUBCOMP:
		ack, err := mqtt.ParseAck(p, c.version)
		if err != nil {
			return err
		}
		return c.acknowledged(ack)
	case mqtt.SUBSCRIBE:
		return c.subscribe(p)
	case mqtt.UNSUBSCRIBE:
		return c.unsubscribe(p)
	case mqtt.PINGREQ:
		if len(p.Body) > 0 {
			return mqtt.Errorf(mqtt.MalformedPacket, "PINGREQ with a body")
		}
		c.out.add(c, func(dst []byte) []byte { return mqtt.AppendPing(dst, mqtt.PINGRESP) })
		return nil
	case mqtt.DISCONNECT:
		return c.disconnect(p)
	case mqtt.CONNECT:
		return mqtt.Errorf(mqtt.ProtocolError, "a second CONNECT")
	case mqtt.AUTH:
		return mqtt.Errorf(mqtt.ProtocolError, "AUTH, though no method was agreed upon")
	}
	return mqtt.Errorf(mqtt.ProtocolError, "%s from a client", p.Type)
}

// disconnect ends the connection as the client wants it.
func (c *conn) disconnect(p mqtt.Packet) error {
	d, err := mqtt.ParseDisconnect(p, c.version)
	if err != nil {
		return err
	}
	if err := c.awaitAlarms(); err != nil { // what came before it counts
		return err
	}
	if expiry, ok := d.Properties.Number(mqtt.SessionExpiry); ok {
		if c.session.expiry == 0 && expiry > 0 {
			return mqtt.Errorf(mqtt.ProtocolError, "a session that ends with its connection cannot be made to outlive it")
		}
		c.session.expiry = min(expiry, c.server.cfg.MaxSessionExpiry)
	}
	if d.Code == mqtt.Success {
		c.session.will = nil
	}
	return errEnd
}

// flush brings what was staged to the broker, and waits while the disk is full.
func (c *conn) flush() error {
	if c.client == nil {
		return nil
	}
	err := c.client.Flush()
	for errors.Is(err, wal.ErrFull) {
		done := c.server.cfg.Alarms.Full()
		c.facts.Blocked.Store(true)
		err = c.pause(roomLook)
		if done(); err == nil {
			err = c.client.Flush()
		} else {
			c.client.Drop()
		}
		c.facts.Blocked.Store(false)
	}
	c.client.Handled()
	return err
}

// roomLook is how often a connection tries again what the disk had no room for.
const roomLook = 250 * time.Millisecond

// pause waits without reading, but not if the connection is to end.
func (c *conn) pause(d time.Duration) error {
	const look = 20 * time.Millisecond
	for until := time.Now().Add(d); ; {
		if why := c.ending.Load(); why != nil {
			return why
		}
		left := time.Until(until)
		if left <= 0 {
			return nil
		}
		time.Sleep(min(left, look))
	}
}

// finish ends a connection: it tells the client why, publishes the will if there is reason to, and lets go of the session.
func (c *conn) finish(why error) {
	code, told := c.explain(why)
	if c.client == nil {
		if told {
			c.out.addLast(c, nil)
			c.linger()
		}
		return
	}
	if told && c.version == mqtt.V5 {
		d := mqtt.Disconnect{Code: code}
		if why != nil {
			d.Properties = d.Properties.AppendText(mqtt.ReasonString, []byte(why.Error()))
		}
		c.out.addLast(c, func(dst []byte) []byte { return mqtt.AppendDisconnect(dst, c.version, &d) })
	} else {
		c.out.addLast(c, nil)
	}
	if err := c.client.Flush(); err != nil { // what came before the fault counts
		c.client.Drop()
	}
	c.endSession()
	if told {
		c.linger()
	}
}

// explain decides what a client is told at the end, and what the log is.
func (c *conn) explain(why error) (code mqtt.ReasonCode, told bool) {
	var fault *mqtt.Error
	var asked *ending
	switch {
	case errors.Is(why, errEnd):
		return 0, false
	case errors.As(why, &fault):
		c.logger().Warn("connection ends by a fault of the client", "error", fault.Error())
		return fault.Code, true
	case errors.As(why, &asked):
		if asked != shuttingDown {
			c.logger().Info("connection ends", "reason", asked.Error())
		}
		return asked.code, true
	case errors.Is(why, io.EOF), errors.Is(why, net.ErrClosed):
		if c.client != nil {
			c.logger().Info("client disconnected without closing the connection")
		}
		return 0, false
	case c.client == nil:
		c.logger().Info("connection ends before a login", "error", why)
		return 0, false
	}
	var lost net.Error
	if errors.As(why, &lost) {
		c.logger().Info("connection lost", "error", why)
		return 0, false
	}
	c.logger().Error("connection ends by an internal error", "error", why)
	return mqtt.UnspecifiedError, true
}

// linger lets the client read the last packet: whoever closes a socket with unread input resets it.
func (c *conn) linger() {
	c.out.wait()
	if half, ok := c.net.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
	}
	c.net.SetReadDeadline(time.Now().Add(lingerTimeout))
	var drop [512]byte
	for {
		if _, err := c.net.Read(drop[:]); err != nil {
			return
		}
	}
}

// lingerTimeout is how long a client has to read the last packet, and how long it may take to be written.
const lingerTimeout = time.Second

// CloseConnection implements [broker.Sink].
func (c *conn) CloseConnection(why *refusal.Error) {
	code := mqtt.AdministrativeAction
	if why == broker.LoginExpired {
		code = mqtt.MaximumConnectTime
	}
	c.close(&ending{code: code, text: why.Text})
}
