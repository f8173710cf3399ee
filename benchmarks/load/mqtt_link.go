package load

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/platform"
	"github.com/millrace-mq/millrace/server/client"
	"github.com/millrace-mq/millrace/server/mqtt"
)

// topicLink is a client's connection. One goroutine reads; packets may be written by any.
type topicLink struct {
	net.Conn
	clock    clock
	recorder *recorder // nil: latency is not measured
	now      time.Duration

	in, out []byte // of the reader: what has come and is not read yet, and answers to what one read brought
	have    int
}

const topicVersion = mqtt.V311

// dialTopics connects and logs in.
func dialTopics(ctx context.Context, a client.Address, id string, patience time.Duration) (*topicLink, error) {
	patience = min(max(patience, refusalTime), reachTimeout)
	dialer := &net.Dialer{Timeout: patience}
	var conn net.Conn
	var err error
	if a.TLS != nil {
		conn, err = (&tls.Dialer{NetDialer: dialer, Config: a.TLS}).DialContext(ctx, "tcp", a.Host)
	} else {
		conn, err = dialer.DialContext(ctx, "tcp", a.Host)
	}
	if err != nil {
		return nil, err
	}
	l := &topicLink{Conn: conn, in: make([]byte, 16<<10)}
	hello := mqtt.Connect{Version: topicVersion, Clean: true, ClientID: []byte(id)}
	if a.User != "" {
		hello.HasUser, hello.User = true, []byte(a.User)
		hello.HasPassword, hello.Password = true, []byte(a.Password)
	}
	_ = conn.SetDeadline(time.Now().Add(patience))
	answer, err := l.ask(mqtt.AppendConnect(nil, &hello), mqtt.CONNACK)
	if err == nil {
		var welcome mqtt.Connack
		if welcome, err = mqtt.ParseConnack(answer, topicVersion); err == nil && welcome.Code != mqtt.Success {
			err = fmt.Errorf("the broker refused: %v", welcome.Code)
		}
	}
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("connect to %s: %w", a.Host, err)
	}
	return l, conn.SetDeadline(time.Time{})
}

// ask sends a packet and waits for the answer, which must be of that type. It is for when nobody reads.
func (l *topicLink) ask(packet []byte, want mqtt.Type) (answer mqtt.Packet, err error) {
	if _, err := l.Write(packet); err != nil {
		return answer, err
	}
	for answer.Type == 0 && err == nil {
		err = l.readOnce(func(p mqtt.Packet) error {
			if answer.Type != 0 {
				return fmt.Errorf("unexpected %v", p.Type)
			}
			answer = p
			answer.Body = bytes.Clone(p.Body)
			return nil
		})
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = errors.New("no MQTT response")
	}
	if err == nil && answer.Type != want {
		err = fmt.Errorf("the broker sent %v instead of %v", answer.Type, want)
	}
	return answer, err
}

// leave closes the connection in good order, if there is time for that.
func (l *topicLink) leave() {
	_ = l.SetWriteDeadline(time.Now().Add(time.Second))
	_, _ = l.Write(mqtt.AppendDisconnect(nil, topicVersion, &mqtt.Disconnect{}))
	l.Close()
}

// read handles packets until the connection ends, with a call of turn after each read. It returns nil if the connection was closed
// here.
func (l *topicLink) read(packet func(mqtt.Packet) error, turn func() error) error {
	for {
		err := l.readOnce(packet)
		if err == nil {
			err = turn()
		}
		if err == nil && len(l.out) > 0 {
			_, err = l.Write(l.out)
			l.out = l.out[:0]
		}
		switch {
		case errors.Is(err, net.ErrClosed):
			return nil
		case err != nil:
			return fmt.Errorf("connection to the broker: %w", err)
		}
	}
}

func (l *topicLink) readOnce(packet func(mqtt.Packet) error) error {
	n, err := l.Read(l.in[l.have:])
	if err != nil {
		return err
	}
	l.have += n
	if l.recorder != nil {
		l.now = l.clock.now()
		l.recorder.mu.Lock()
		defer l.recorder.mu.Unlock()
	}
	rest := l.in[:l.have]
	for {
		p, size, err := mqtt.ParsePacket(rest, topicVersion, mqtt.MaxPacket)
		if err != nil {
			return err
		}
		if size == 0 {
			break
		}
		rest = rest[size:]
		if err := packet(p); err != nil {
			return err
		}
	}
	if len(rest) == len(l.in) { // it is full of one packet
		l.in = make([]byte, 2*len(rest))
	}
	l.have = copy(l.in, rest)
	return nil
}

// topicConsumer gets all that comes to a topic. Its reader owns it.
type topicConsumer struct {
	*topicLink
	topic  int
	ledger *ledger
	run    *MQTT
	fresh  int64
}

func (c *topicConsumer) subscribe(topic string, qos uint8) error {
	s := mqtt.Subscribe{ID: 1, Filters: []mqtt.Filter{{Name: []byte(topic), Options: mqtt.Options{QoS: qos}}}}
	answer, err := c.ask(mqtt.AppendSubscribe(nil, topicVersion, mqtt.SUBSCRIBE, &s), mqtt.SUBACK)
	if err != nil {
		return err
	}
	granted, err := mqtt.ParseSuback(answer, topicVersion)
	if err == nil && (len(granted.Codes) != 1 || granted.Codes[0] != mqtt.ReasonCode(qos)) {
		err = fmt.Errorf("the subscription with QoS %d was answered with %v", qos, granted.Codes)
	}
	return err
}

func (c *topicConsumer) packet(p mqtt.Packet) error {
	switch p.Type {
	case mqtt.PUBLISH:
		m, err := mqtt.ParsePublish(p, topicVersion)
		if err != nil {
			return err
		}
		switch m.QoS {
		case 1:
			c.out = mqtt.AppendAck(c.out, topicVersion, mqtt.Ack{Type: mqtt.PUBACK, ID: m.ID})
		case 2:
			c.out = mqtt.AppendAck(c.out, topicVersion, mqtt.Ack{Type: mqtt.PUBREC, ID: m.ID})
		}
		c.ledger.messages++
		fresh := true
		if c.ledger.stamped {
			var s stamp
			if s, fresh = c.ledger.note(m.Payload); fresh && c.recorder != nil {
				c.recorder.deliveryLocked(time.Duration(s.due), c.now)
			}
		}
		if fresh {
			c.fresh++
		}
	case mqtt.PUBREL:
		a, err := mqtt.ParseAck(p, topicVersion)
		if err != nil {
			return err
		}
		c.out = mqtt.AppendAck(c.out, topicVersion, mqtt.Ack{Type: mqtt.PUBCOMP, ID: a.ID})
	default:
		return fmt.Errorf("unexpected %v", p.Type)
	}
	return nil
}

func (c *topicConsumer) turn() error {
	if c.fresh > 0 {
		c.run.last.Store(int64(c.clock.now()))
		c.run.progress.add(c.fresh)
		c.fresh = 0
	}
	return nil
}

// topicProducer publishes its share. Its sender is a goroutine of its own; the link's reader takes what the broker answers.
type topicProducer struct {
	*topicLink
	number  uint16
	qos     uint8
	window  uint64
	batches bool
	topics  [][]byte // take turns
	sizes   []int    // take turns
	payload []byte   // the largest one
	timing  timing
	pace    pacer
	total   uint64
	crowd   bool // there are too many producers for a thread each

	sentAt    []time.Duration // as a producer of AMQP has it
	sent      atomic.Uint64
	confirmed atomic.Uint64
	answered  uint64        // as the reader counts
	moved     chan struct{} // confirmed has moved; closed when the reader has ended
	taken     chan struct{} // closed when the broker has answered a ping
	once      sync.Once
}

func newTopicProducer(l *topicLink, w *Workload, topics [][]byte, number int, qos uint8) *topicProducer {
	p := &topicProducer{
		topicLink: l, number: uint16(number), qos: qos, window: uint64(w.Window), batches: w.Batches, sizes: []int{w.Size.least()},
		topics: topics, payload: make([]byte, w.Size.most()), crowd: w.Producers > manyProducers, moved: make(chan struct{}, 1), taken: make(chan struct{}),
	}
	if !w.Size.fixed() {
		p.sizes = w.Size.sample(sizedSlots)
	}
	if l.recorder != nil {
		p.sentAt = make([]time.Duration, w.Window)
	}
	return p
}

func (p *topicProducer) schedule(t timing, pace pacer, share uint64) {
	p.timing, p.pace, p.total = t, pace, share
	if t.until > 0 {
		p.total = math.MaxUint64
		if pace.interval > 0 { // all that is due in time is sent, however late
			p.total = pace.ready(t.until - 1)
		}
	}
}

// run publishes everything and waits until the broker has taken it.
func (p *topicProducer) run() error {
	if p.pace.interval > 0 && !p.crowd {
		defer punctual()()
	}
	const most = 64 << 10 // in one write
	out := make([]byte, 0, most)
	for sent := uint64(0); sent < p.total; {
		now := p.clock.now()
		if p.pace.interval == 0 && p.timing.until > 0 && now >= p.timing.until {
			break
		}
		limit := p.total - sent
		if p.qos > 0 {
			limit = min(limit, room(p.window, sent, p.confirmed.Load(), p.batches))
			if limit == 0 {
				if !p.wait() {
					return nil // the reader says why
				}
				continue
			}
		}
		if p.pace.interval > 0 {
			ready := p.pace.ready(now)
			if ready <= sent {
				p.sleep(p.pace.due(sent) - now)
				continue
			}
			limit = min(limit, ready-sent)
		}
		out = out[:0]
		for ; limit > 0 && len(out) < most; limit-- {
			out = p.append(out, sent, now)
			sent++
		}
		p.sent.Store(sent) // before the write: its answers may come while it is under way
		if _, err := p.Write(out); err != nil {
			return hungUp(err)
		}
	}
	for p.qos > 0 && p.confirmed.Load() < p.sent.Load() {
		if !p.wait() {
			return nil
		}
	}
	if p.qos > 0 {
		return nil
	}
	if _, err := p.Write(mqtt.AppendPing(nil, mqtt.PINGREQ)); err != nil {
		return hungUp(err)
	}
	for {
		select {
		case <-p.taken:
			return nil
		case _, open := <-p.moved:
			if !open {
				return nil
			}
		}
	}
}

// hungUp is nil for a connection that was closed here.
func hungUp(err error) error {
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return fmt.Errorf("publish: %w", err)
}

func (p *topicProducer) sleep(d time.Duration) {
	if p.crowd {
		time.Sleep(d)
		return
	}
	platform.SleepPrecisely(d)
}

func (p *topicProducer) wait() bool {
	_, open := <-p.moved
	return open
}

// append appends a message.
func (p *topicProducer) append(out []byte, sequence uint64, now time.Duration) []byte {
	due := now
	if p.pace.interval > 0 {
		due = p.pace.due(sequence)
	}
	m := mqtt.Publish{QoS: p.qos, Topic: p.topics[sequence%uint64(len(p.topics))]}
	if p.qos > 0 {
		m.ID = uint16(sequence%maxTopicWindow) + 1
		if p.sentAt != nil {
			p.sentAt[sequence%p.window] = due
		}
	}
	size := p.sizes[sequence%uint64(len(p.sizes))]
	out = mqtt.AppendPublishHead(out, topicVersion, &m, size)
	at := len(out)
	out = append(out, p.payload[:size]...)
	if size >= stampSize {
		stamp{producer: p.number, sequence: sequence, due: int64(due)}.put(out[at:])
	}
	return out
}

func (p *topicProducer) packet(packet mqtt.Packet) error {
	if packet.Type == mqtt.PINGRESP {
		p.once.Do(func() { close(p.taken) })
		return nil
	}
	a, err := mqtt.ParseAck(packet, topicVersion)
	if err != nil {
		return err
	}
	if p.qos == 2 && a.Type == mqtt.PUBREC {
		p.out = mqtt.AppendAck(p.out, topicVersion, mqtt.Ack{Type: mqtt.PUBREL, ID: a.ID})
		return nil
	}
	// A broker answers in the order of what it got.
	if want := uint16(p.answered%maxTopicWindow) + 1; a.ID != want || p.answered >= p.sent.Load() {
		return fmt.Errorf("%v of %d, want %d", a.Type, a.ID, want)
	}
	if p.sentAt != nil {
		p.recorder.confirmLocked(p.sentAt[p.answered%p.window], p.now)
	}
	p.answered++
	return nil
}

func (p *topicProducer) turn() error {
	if p.answered > p.confirmed.Load() {
		p.confirmed.Store(p.answered)
		select {
		case p.moved <- struct{}{}:
		default: // it has not seen the last move yet
		}
	}
	return nil
}
