package mqtt

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/frontend/sensor"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// conn is one connection. Its reader, which runs [Server.Serve], owns all fields unless noted otherwise. There may be
// 100,000 idle connections, so state that only some of them need is behind a pointer.
type conn struct {
	frontend.Conn
	server *Server // immutable

	in      input
	nagle   frontend.NagleWatch
	channel *broker.Session // nil until first needed
	session *session

	version        mqtt.Version
	bridge         bool            // never gets its own messages back
	wantsReasons   bool            // the client wants reason strings in replies
	stored         bool            // CONNECT asked for a session that outlives the connection
	inSysListeners bool            // registered for $SYS updates
	takeoverStreak *takeoverStreak // nil unless it took over another connection; immutable once it has the session
	keepAlive      time.Duration
	lastInput      int64         // time of the latest input, in ms
	named          *topicAliases // topic aliases that we assigned; nil if the client accepts none; owned by the writer
	aliases        []string      // topic aliases that the client assigned
	deferred       []byte        // publishes that wait for an alarm to clear, or for max-stored-bytes
	published      *published
	consumer       *queue.Consumer   // consumes from the session's queue
	members        []*queue.Consumer // consumers of shared subscriptions, and of an imported session's second queue

	maxPacketSize uint32 // the client's maximum packet size, in bytes; 0 means no limit

	// Used while the connection is parked; guarded by parking.
	parkedFD int32 // file descriptor plus one; 0 while active
	place    int   // index in the keep-alive heap, plus one

	out outbox
}

// published holds the state that only publishers need.
type published struct {
	message message.Message
	terms   message.MQTT
	staged  int64 // object memory reserved for keys of client state that are not flushed yet
}

// ending is a reason to close a connection.
type ending struct {
	code  mqtt.ReasonCode
	text  string
	cause error // if not nil, text is only logged; see textFor
	fresh bool  // the session ends too, because the client asked for a new one
}

var shuttingDown = &ending{code: mqtt.ServerShuttingDown, text: "the server is shutting down"}

var keepAliveExpired = &ending{code: mqtt.KeepAliveTimeout, text: "no packet received within 1.5 times the keep-alive"}

// errRefused ends a connection whose CONNECT has been answered with an error code.
var errRefused = errors.New("connection refused")

// Serve speaks MQTT on nc and closes it when the connection ends. It returns then, or when the connection is parked; see [parking].
func (s *Server) Serve(front *frontend.Config, nc net.Conn) {
	c := &conn{server: s, wantsReasons: true}
	c.Facts().Protocol = "MQTT"
	c.Open(front, nc, c)
	s.countConnection(1)
	if err := c.Handshake(s.cfg.LoginTimeout); err != nil {
		c.finish(err)
		return
	}
	c.run()
}

// run serves the connection until it ends or is parked.
func (c *conn) run() {
	if err := c.read(); err != errParked {
		c.finish(err)
	}
}

// Paused implements [frontend.Handler]. A wait outlasts a hang-up, so that the client's last publishes and its will are kept.
func (c *conn) Paused() error { return nil }

// Resumed implements [frontend.Handler].
func (c *conn) Resumed() error { return nil }

// Blocked implements [frontend.Handler]. MQTT has no packet for it.
func (c *conn) Blocked(alarm.Set) {}

// Woken implements [frontend.Parker].
func (c *conn) Woken() { c.server.parking.wake(c) }

// drop counts a message that could not be delivered or retained, and logs at most once a minute.
func (c *conn) drop(why string, topic []byte) {
	s := c.server
	n, now := s.dropped.Add(1), s.broker.Now()
	if told := s.dropLoggedAt.Load(); now-told >= time.Minute.Milliseconds() && s.dropLoggedAt.CompareAndSwap(told, now) {
		c.Logger().Warn("message dropped", "topic", string(topic), "error", why, "total", n)
	}
}

// awaitAnswers stops reading from a client that sends requests faster than it reads the replies or the disk syncs
// them. A client that reads no replies times out like one that sends nothing.
func (c *conn) awaitAnswers() error {
	for wait := time.Millisecond; c.out.backedUp(c); wait = min(2*wait, pollInterval) {
		if err := c.Pause(wait); err != nil {
			return err
		}
		if c.keepAlive > 0 && c.server.broker.Now()-c.lastInput > max(c.keepAlive, time.Minute).Milliseconds() {
			return &ending{code: mqtt.KeepAliveTimeout, text: "the client is not reading its replies"}
		}
	}
	return nil
}

// read reads and handles packets until the connection ends.
func (c *conn) read() error {
	for {
		data, err := c.in.read(c)
		if err != nil {
			if err = c.handleReadError(err); err != nil {
				return err
			}
			continue
		}
		c.lastInput = c.server.broker.Now()
		if c.nagle.NeedsAck(&c.Conn, c.lastInput) {
			c.QuickAck()
		}
		if c.Throttle(len(data), c.lastInput) {
			c.lastInput = c.server.broker.Now()
		}
		c.noteInput()
		rest, err := c.handle(data)
		c.in.keep(rest)
		if len(rest) > 0 && c.Client != nil {
			c.ExpectMore()
		}
		err = cmp.Or(err, c.flush())
		if err == nil && c.Client != nil {
			if len(data) > 2*len(readBuffer{}) {
				c.published = nil // it points into the input
			}
			err = c.countInput(len(rest) < len(data))
		}
		if err == nil {
			err = c.awaitAnswers()
		}
		if err != nil {
			return err
		}
	}
}

// handleReadError handles a read error. It returns nil if reading should continue.
func (c *conn) handleReadError(err error) error {
	if errors.Is(err, frontend.ErrWoken) {
		if c.CheckInput(len(c.in.kept)).Stalled {
			return mqtt.Errorf(mqtt.QuotaExceeded, "timed out after %v waiting for the rest of a packet", c.Config.StallTimeout)
		}
		if len(c.deferred) > 0 {
			return c.publishDeferred(false)
		}
		return nil
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		if c.Config.Alarms.Active() == 0 {
			_ = c.finishDeferred() // err ends the connection in any case
		}
		return err
	}
	if c.Client == nil {
		return fmt.Errorf("timed out waiting for CONNECT: %w", err)
	}
	if len(c.deferred) > 0 {
		return c.publishDeferred(false)
	}
	idle := time.Duration(c.server.broker.Now()-c.lastInput) * time.Millisecond
	if c.keepAlive > 0 && idle >= c.keepAlive {
		return keepAliveExpired
	}
	if idle >= c.patience() && c.rest() {
		return errParked
	}
	c.SetReadDeadline(c.nextCheck())
	return nil
}

// nextCheck returns when the reader should next check for a keep-alive timeout or an idle connection.
func (c *conn) nextCheck() time.Time {
	idle := time.Duration(c.server.broker.Now()-c.lastInput) * time.Millisecond
	wait := c.patience() - idle
	if wait <= 0 { // it could not be parked
		wait = min(max(idle, parkAfter), time.Minute)
	}
	if c.keepAlive > 0 {
		wait = min(wait, c.keepAlive-idle)
	}
	return time.Now().Add(max(wait, time.Millisecond))
}

// Error implements error.
func (e *ending) Error() string { return e.code.String() + ": " + e.text }

// handle handles the packets in data and returns the bytes of a trailing incomplete packet.
func (c *conn) handle(data []byte) (rest []byte, err error) {
	for len(data) > 0 {
		if c.Client == nil {
			n, err := c.first(data)
			if n == 0 || err != nil {
				return data, err
			}
			data = data[n:]
			continue
		}
		p, n, err := mqtt.ParsePacket(data, c.version, c.server.cfg.MaxPacket)
		if err != nil && data[0] == byte(mqtt.AUTH)<<4 && c.session.sensor.Load() != nil { // the limit for messages may be lower
			p, n, err = mqtt.ParsePacket(data, c.version, sensor.MaxPacket)
		}
		if n == 0 || err != nil {
			return data, err
		}
		c.server.received.packets.Add(1)
		if err := c.packet(p, data[:n]); err != nil {
			return nil, err
		}
		data = data[n:]
		if c.Client.Full() {
			if err := c.flush(); err != nil {
				return nil, err
			}
		}
	}
	return nil, nil
}

// packet handles a packet from a logged-in client; wire is the whole encoded packet.
func (c *conn) packet(p mqtt.Packet, wire []byte) error {
	switch p.Type {
	case mqtt.PUBLISH, mqtt.SUBSCRIBE, mqtt.PUBREL:
		if err := c.begin(); err != nil {
			return err
		}
	}
	switch p.Type {
	case mqtt.PUBLISH:
		if len(c.deferred) > 0 || c.mustDefer() {
			return c.deferPublish(wire)
		}
		return c.publish(p)
	case mqtt.PUBACK, mqtt.PUBREC, mqtt.PUBREL, mqtt.PUBCOMP:
		ack, err := mqtt.ParseAck(p, c.version)
		if err == nil {
			c.handleAck(ack)
		}
		return err
	case mqtt.SUBSCRIBE:
		if err := c.subscribe(p); err != nil {
			return err
		}
		return c.awaitAnswers() // a few bytes can ask for all $SYS topics
	case mqtt.UNSUBSCRIBE:
		return c.unsubscribe(p)
	case mqtt.PINGREQ:
		if len(p.Body) > 0 {
			return mqtt.Errorf(mqtt.MalformedPacket, "PINGREQ must be empty")
		}
		c.out.add(c, func(dst []byte) []byte { return mqtt.AppendPing(dst, mqtt.PINGRESP) })
		c.assumeReleased()
		return nil
	case mqtt.DISCONNECT:
		return c.disconnect(p)
	case mqtt.CONNECT:
		return mqtt.Errorf(mqtt.ProtocolError, "CONNECT was sent twice")
	case mqtt.AUTH:
		return sensorLink{c}.update(p)
	}
	return mqtt.Errorf(mqtt.ProtocolError, "a client must not send %s", p.Type)
}

// disconnect handles a DISCONNECT.
func (c *conn) disconnect(p mqtt.Packet) error {
	d, err := mqtt.ParseDisconnect(p, c.version)
	if err != nil {
		return err
	}
	if err := c.finishDeferred(); err != nil { // earlier publishes still take effect
		return err
	}
	if expiry, ok := d.Properties.Number(mqtt.SessionExpiry); ok {
		if c.session.expiry == 0 && expiry > 0 {
			return mqtt.Errorf(mqtt.ProtocolError, "DISCONNECT cannot set a session expiry if it was 0 in CONNECT")
		}
		c.session.expiry = min(expiry, c.server.cfg.MaxSessionExpiry)
	}
	if d.Code == mqtt.Success {
		c.noteUnheldLeave()
		c.session.will = nil
		c.session.endSleep()
	}
	return frontend.ErrEnd
}

// flush passes staged work to the broker, and waits while the disk is full.
func (c *conn) flush() error {
	if c.Client == nil {
		return nil
	}
	err := c.withRoom(c.flushBatch)
	c.Client.Handled()
	c.releaseStaged()
	return err
}

// pollInterval is the longest time between checks whether an alarm is over, or the client has read its replies.
const pollInterval = 250 * time.Millisecond

// finish ends a connection: it sends the reason, publishes the will if one is due, and releases the session.
func (c *conn) finish(why error) {
	// The end of a term shows as many errors. A DISCONNECT still counts, because it may have cancelled the will.
	cutOff := c.server.termEnding() && !errors.Is(why, frontend.ErrEnd)
	refused := errors.Is(why, errRefused)
	if errors.Is(why, frontend.ErrShutdown) || cutOff && !refused {
		why = shuttingDown
	}
	if c.Client != nil {
		c.Client.AwaitLastConfirms()
	}
	code, told := c.explain(why)
	var last func(dst []byte) []byte
	if told && !refused && c.Client != nil && c.version == mqtt.V5 {
		d := mqtt.Disconnect{Code: code, Properties: c.reasonString(c.textFor(why), 0)}
		last = func(dst []byte) []byte { return mqtt.AppendDisconnect(dst, c.version, &d) }
	}
	c.out.addLast(c, last)
	if c.Client != nil {
		if err := c.Client.Flush(); err != nil { // publishes before the error still take effect
			c.Client.Drop()
		}
		interrupted := c.RelayInterrupted() && !errors.Is(why, frontend.ErrEnd)
		c.session.noteLeft(errors.Is(why, keepAliveExpired), interrupted)
		c.endSession(cutOff, interrupted)
	}
	c.out.wait()
	c.server.countConnection(-1)
	if !told {
		c.Close()
		return
	}
	c.CloseWrite()
	c.Linger(frontend.LingerTimeout, nil)
}

// explain logs why the connection ends. It returns the code for the client, and whether to send it.
func (c *conn) explain(why error) (code mqtt.ReasonCode, told bool) {
	var fault *mqtt.Error
	var asked *ending
	kind := c.EndingOf(why)
	switch {
	case errors.Is(why, errRefused):
		return 0, true
	case errors.As(why, &fault):
		c.Logger().Warn("closing connection after a client error", "error", fault.Error())
		return fault.Code, true
	case errors.As(why, &asked):
		if asked != shuttingDown {
			c.Logger().Info("closing connection", "reason", asked.Error())
		}
		return asked.code, true
	case c.Client == nil, kind == frontend.Gone:
		c.LogEnd(why)
		return 0, false
	}
	c.LogClose(kind, why, why)
	return mqtt.UnspecifiedError, true
}

// CloseConnection implements [broker.Sink].
func (c *conn) CloseConnection(why *refusal.Error) {
	code := mqtt.AdministrativeAction
	if why == broker.LoginExpired {
		code = mqtt.MaximumConnectTime
	} else if why.Limit {
		code = mqtt.QuotaExceeded
	} else if why.Cause == refusal.Forbidden {
		code = mqtt.NotAuthorized
	}
	c.Interrupt(&ending{code: code, text: why.Text})
}
