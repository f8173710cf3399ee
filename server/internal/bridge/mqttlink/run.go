package mqttlink

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/mqtt"
)

// retryAfter is the pause before a refused message or subscription is sent again.
const retryAfter = 2 * time.Second

// link is the state of one call of Run.
type link struct {
	meter *forward.Meter
	retry *time.Timer

	mu      sync.Mutex // never held during I/O
	open    map[requestID]*request
	used    map[*End]*[1 << 16]bool // the identifiers with which QoS 2 has been sent to an end
	refused int
}

// requestID names a request by the packet that will answer it.
type requestID struct {
	end    *End
	answer mqtt.Type
	id     uint16
}

type request struct {
	topic   string
	packet  []byte
	refused bool
	due     bool // it must be sent again
}

// Run forwards messages in both directions until ctx ends or a connection fails.
func Run(ctx context.Context, local, remote *End, rules *spec.MQTT, meter *forward.Meter) error {
	l := &link{meter: meter, retry: time.NewTimer(retryAfter), open: map[requestID]*request{}, used: map[*End]*[1 << 16]bool{local: {}, remote: {}}}
	var readers sync.WaitGroup
	defer readers.Wait()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	context.AfterFunc(ctx, func() { _, _ = local.conn.Close(), remote.conn.Close() })
	meter.Report(forward.Running, nil)
	readers.Go(func() { fail(forward.Contain(func() error { return l.serve(local, remote, rules.Out) })) })
	readers.Go(func() { fail(forward.Contain(func() error { return l.serve(remote, local, rules.In) })) })
	err := l.subscribe(local, remote, rules.Out)
	if rules.MayEcho() {
		l.awaitLull(ctx, map[bool]time.Duration{false: time.Second, true: 10 * time.Second}[remote.Resumed])
	}
	err = cmp.Or(err, l.subscribe(remote, local, rules.In))
	for pings := time.Tick(remote.uri.Heartbeat); err == nil && ctx.Err() == nil; {
		select {
		case <-ctx.Done():
		case <-pings:
			err = remote.write(mqtt.AppendPing(nil, mqtt.PINGREQ))
		case <-l.retry.C:
			err = l.resend()
		}
	}
	return cmp.Or(context.Cause(ctx), err)
}

// awaitLull lets our retained messages arrive before the link asks for the other broker's. Two values of one topic would otherwise
// change places.
func (l *link) awaitLull(ctx context.Context, limit time.Duration) {
	const interval = 50 * time.Millisecond
	for before, busy := int64(-1), true; busy && limit > 0 && ctx.Err() == nil; limit -= interval {
		time.Sleep(interval)
		now := l.meter.Status().Forwarded
		l.mu.Lock()
		busy, before = now != before || len(l.open) > l.refused, now
		l.mu.Unlock()
	}
}

// subscribe asks for retained messages only if a change may have been missed. An old one could replace a newer at the other end.
func (l *link) subscribe(from, to *End, rules []spec.TopicRule) (err error) {
	for i, r := range widest(rules) {
		id, retained := uint16(math.MaxUint16-i), uint8(retainedIfNew)
		if r.QoS = min(r.QoS, to.maxQoS); r.QoS == 0 || !to.Resumed {
			retained = retainedAlways
		}
		err = cmp.Or(err, l.send(requestID{from, mqtt.SUBACK, id}, r.Filter, from.subscription(id, r, retained)))
	}
	return err
}

func (l *link) send(id requestID, topic string, packet []byte) error {
	l.mu.Lock()
	if l.open[id] == nil {
		l.open[id] = &request{topic: topic, packet: packet}
	}
	l.mu.Unlock()
	return id.end.write(packet)
}

func (l *link) resend() (err error) {
	due := map[*End][]byte{}
	l.mu.Lock()
	for id, r := range l.open {
		if r.due {
			due[id.end], r.due = append(due[id.end], r.packet...), false
		}
	}
	l.mu.Unlock()
	for end, packets := range due {
		err = cmp.Or(err, end.write(packets))
	}
	return err
}

// settle reports whether an answer completes a request. A refused message gets no ack, so it stays at its source.
func (l *link) settle(id requestID, code mqtt.ReasonCode, properties mqtt.Properties) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.open[id]
	switch {
	case r == nil:
		return false
	case code.Failed():
		if !r.refused {
			l.refused++
		}
		r.refused, r.due = true, true
		l.retry.Reset(retryAfter)
		l.meter.Report(forward.Stalled, fmt.Errorf("%s refuses the topic %.255q: %s", id.end.uri, r.topic, reason(code, properties)))
		return false
	case r.refused:
		if l.refused--; l.refused == 0 {
			l.meter.Report(forward.Running, nil)
		}
	}
	delete(l.open, id)
	return true
}

// serve handles the packets from one end.
func (l *link) serve(from, to *End, rules []spec.TopicRule) error {
	for {
		p, err := from.read(3 * from.uri.Heartbeat)
		switch {
		case err != nil:
			return fmt.Errorf("%s: %w", from.uri, err)
		case p.Type == mqtt.PUBLISH:
			err = l.publish(p, from, to, rules)
		case p.Type == mqtt.SUBACK:
			var a mqtt.Suback
			if a, err = mqtt.ParseSuback(p, from.version); err == nil && len(a.Codes) > 0 {
				l.settle(requestID{from, p.Type, a.ID}, a.Codes[0], a.Properties)
			}
		case p.Type >= mqtt.PUBACK && p.Type <= mqtt.PUBCOMP:
			err = l.passAck(p, from, to)
		}
		if err != nil {
			return err
		}
	}
}

func (l *link) passAck(p mqtt.Packet, from, to *End) error {
	a, err := mqtt.ParseAck(p, from.version)
	switch id := (requestID{from, p.Type, a.ID}); {
	case err != nil:
		return err
	case p.Type == mqtt.PUBREL:
	case p.Type == mqtt.PUBCOMP:
		if l.settle(id, mqtt.Success, nil) { // it answers releaseStale
			return nil
		}
	case l.settle(id, a.Code, a.Properties):
		l.meter.Count(1, 0)
	default:
		return nil
	}
	return to.ack(p.Type, a.ID) // it promises what the other broker's ack does
}

func (l *link) publish(p mqtt.Packet, from, to *End, rules []spec.TopicRule) error {
	m, err := mqtt.ParsePublish(p, from.version)
	if err != nil {
		return err
	}
	answer := [...]mqtt.Type{1: mqtt.PUBACK, 2: mqtt.PUBREC}[m.QoS]
	for _, r := range rules {
		topic, matches := r.Map(string(m.Topic))
		if !matches {
			continue
		}
		m.Topic = []byte(topic)
		packet := mqtt.AppendPublish(nil, to.version, &m)
		if m.QoS == 0 {
			l.meter.Count(1, 0)
			return to.write(packet)
		}
		return cmp.Or(l.releaseStale(&m, to), l.send(requestID{to, answer, m.ID}, topic, packet))
	}
	if l.meter.Count(0, 1); m.QoS == 0 { // the filter is a joined one, or that of a removed rule
		return nil
	}
	return from.ack(answer, m.ID)
}

// releaseStale frees the identifier of a new QoS 2 message. A source that has lost its session in the middle of a handshake uses the
// identifier again, and the destination would take the message for a duplicate.
func (l *link) releaseStale(m *mqtt.Publish, to *End) error {
	used := &l.used[to][m.ID] // only the other end's reader has it
	if m.QoS != 2 || *used {
		return nil
	}
	if *used = true; m.Dup {
		return nil
	}
	return l.send(requestID{to, mqtt.PUBCOMP, m.ID}, "", mqtt.AppendAck(nil, to.version, mqtt.Ack{Type: mqtt.PUBREL, ID: m.ID}))
}
