package mqttlink

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// The answers of a peer that are no acks.
const hangUp, silence mqtt.ReasonCode = 0xfe, 0xff

// peer stands in for a broker.
type peer struct {
	announces mqtt.Properties
	judge     func(mqtt.Publish) mqtt.ReasonCode
	sends     []mqtt.Publish // on every connection, until they are acked

	mu      sync.Mutex
	got     []string
	packets [16]int
}

func (p *peer) dial() (net.Conn, error) {
	ours, theirs := net.Pipe()
	out := make(chan []byte, 1000)
	go func() {
		defer theirs.Close()
		for packet := range out {
			_, _ = theirs.Write(packet)
		}
	}()
	go func() {
		defer close(out)
		for c := mqtttest.New(theirs, mqtt.V5, time.Hour); ; {
			if packet, err := c.Read(); err != nil || !p.handle(packet, out) {
				return
			}
		}
	}()
	return ours, nil
}

func (p *peer) handle(packet mqtt.Packet, out chan<- []byte) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.packets[packet.Type]++
	a, _ := mqtt.ParseAck(packet, mqtt.V5)
	switch packet.Type {
	case mqtt.CONNECT:
		out <- mqtt.AppendConnack(nil, mqtt.V5, &mqtt.Connack{Properties: p.announces})
		for _, m := range p.sends {
			out <- mqtt.AppendPublish(nil, mqtt.V5, &m)
		}
	case mqtt.SUBSCRIBE:
		out <- mqtt.AppendSuback(nil, mqtt.V5, mqtt.SUBACK, &mqtt.Suback{ID: a.ID, Codes: []mqtt.ReasonCode{0}})
	case mqtt.PINGREQ:
		out <- mqtt.AppendPing(nil, mqtt.PINGRESP)
	case mqtt.PUBACK, mqtt.PUBREC:
		p.sends = slices.DeleteFunc(p.sends, func(m mqtt.Publish) bool { return m.ID == a.ID })
	case mqtt.PUBLISH:
		return p.receive(packet, out)
	}
	if packet.Type == mqtt.PUBREC || packet.Type == mqtt.PUBREL {
		out <- mqtt.AppendAck(nil, mqtt.V5, mqtt.Ack{Type: packet.Type + 1, ID: a.ID})
	}
	return true
}

func (p *peer) receive(packet mqtt.Packet, out chan<- []byte) bool {
	m, _ := mqtt.ParsePublish(packet, mqtt.V5)
	code := p.judge(m)
	if code == mqtt.Success && !slices.Contains(p.got, string(m.Payload)) {
		p.got = append(p.got, string(m.Payload))
	}
	if m.QoS > 0 && code < hangUp {
		out <- mqtt.AppendAck(nil, mqtt.V5, mqtt.Ack{Type: mqtt.PUBLISH + mqtt.Type(m.QoS), ID: m.ID, Code: code})
	}
	return code != hangUp
}

// sourceOf returns a peer with a retained message for each word.
func sourceOf(qos uint8, words string) *peer {
	p := new(peer)
	for i, word := range strings.Fields(words) {
		p.sends = append(p.sends, mqtt.Publish{QoS: qos, ID: uint16(1 + i), Retain: true, Topic: []byte("t/" + word), Payload: []byte(word)})
	}
	return p
}

// carry runs a link for a minute. It returns what has arrived and what was set aside, and the link's last cause.
func carry(t *testing.T, from, to *peer, asideErr error) (outcome, cause string) {
	var aside []string
	var meter forward.Meter
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		d := Direction{Rules: []spec.TopicRule{{Filter: "t/#", QoS: 2}}, Suspects: new(Suspects)}
		d.SetAside = func(m mqtt.Publish, _ string, _ error) error {
			if asideErr == nil {
				aside = append(aside, string(m.Topic))
			}
			return asideErr
		}
		_ = forward.Retry(ctx, &meter, time.Second, func(ctx context.Context) error {
			remote, remoteErr := Open(ctx, Options{URI: spec.URI{Host: "far"}}, from.dial)
			local, localErr := Open(ctx, Options{}, to.dial)
			if err := errors.Join(remoteErr, localErr); err != nil {
				return err
			}
			return Run(ctx, local, remote, Direction{Suspects: new(Suspects)}, d, &meter)
		})
	})
	return fmt.Sprint(to.got, aside), meter.Status().Cause
}

func refusing(code mqtt.ReasonCode, refuses func(mqtt.Publish) bool) *peer {
	return &peer{judge: func(m mqtt.Publish) mqtt.ReasonCode { return map[bool]mqtt.ReasonCode{true: code}[refuses(m)] }}
}

func isBad(m mqtt.Publish) bool { return strings.HasPrefix(string(m.Payload), "bad") }

func TestOnlyRefusedMessagesAreSetAside(t *testing.T) {
	for code, levels := range map[mqtt.ReasonCode][]uint8{hangUp: {0, 1, 2}, mqtt.NotAuthorized: {1, 2}, mqtt.UnspecifiedError: {1}} {
		for _, qos := range levels {
			from := sourceOf(qos, "a bad b bad2 c")
			if got, cause := carry(t, from, refusing(code, isBad), nil); got != "[a b c] [t/bad t/bad2]" || cause != "" || qos > 0 && len(from.sends) > 0 {
				t.Errorf("%s, QoS %d: %s, %d unacked, %s", code, qos, got, len(from.sends), cause)
			}
		}
	}
}

func TestMessagesWaitOutATemporaryRefusal(t *testing.T) {
	for code, times := range map[mqtt.ReasonCode]int{hangUp: maxStrikes, mqtt.QuotaExceeded: 20} {
		from := sourceOf(1, "a b c")
		for i := range from.sends {
			from.sends[i].Topic = []byte("t/same")
		}
		to := refusing(code, func(mqtt.Publish) bool { times--; return times >= 0 })
		if got, cause := carry(t, from, to, nil); got != "[a b c] []" || cause != "" {
			t.Errorf("%s: %s, %s", code, got, cause)
		}
	}
}

func TestMessageThatCannotBeSetAsideStaysAtItsSource(t *testing.T) {
	from := sourceOf(1, "bad a")
	got, cause := carry(t, from, refusing(mqtt.NotAuthorized, isBad), errors.New("no room"))
	if got != "[a] []" || len(from.sends) != 1 || !strings.Contains(cause, "t/bad") {
		t.Errorf("%s, %d unacked, %s", got, len(from.sends), cause)
	}
}

func TestForeignAndMalformedMessagesAreSetAside(t *testing.T) {
	from := sourceOf(1, "foreign \x00 a")
	from.sends[0].Topic = []byte("north")
	if got, _ := carry(t, from, refusing(hangUp, isBad), nil); got != "[a] [north ]" || len(from.sends) > 0 {
		t.Errorf("%s, %d unacked", got, len(from.sends))
	}
}

func TestLinkObeysTheLimitsInCONNACK(t *testing.T) {
	for maxQoS := range uint8(2) {
		from := sourceOf(2, "a bad-for-its-size b")
		to := refusing(hangUp, func(m mqtt.Publish) bool { return m.Retain || m.QoS > maxQoS || isBad(m) })
		from.announces = from.announces.AppendNumber(mqtt.WildcardSubscriptions, 0)
		to.announces = to.announces.AppendNumber(mqtt.MaximumQoS, uint32(maxQoS)).AppendNumber(mqtt.RetainAvailable, 0).
			AppendNumber(mqtt.MaximumPacketSize, 30).AppendNumber(mqtt.ServerKeepAlive, 5)
		got, cause := carry(t, from, to, nil)
		if got != "[a b] [t/bad-for-its-size]" || !strings.Contains(cause, "no wildcard") {
			t.Errorf("QoS %d: %s, %s", maxQoS, got, cause)
		}
		if n := to.packets; n[mqtt.CONNECT] != 1 || n[mqtt.PUBREL] > 0 || n[mqtt.PINGREQ] < 12 || from.packets[mqtt.SUBSCRIBE] > 0 || from.packets[mqtt.PUBCOMP] != 3 {
			t.Errorf("QoS %d: the source got the packets %v, and the destination %v", maxQoS, from.packets, n)
		}
	}
	to := refusing(silence, isBad)
	to.announces = to.announces.AppendNumber(mqtt.ReceiveMaximum, 2)
	carry(t, sourceOf(1, "bad bad bad"), to, nil)
	if to.packets[mqtt.PUBLISH] != 2 {
		t.Errorf("%d messages are in flight, want 2", to.packets[mqtt.PUBLISH])
	}
}

func FuzzParse(f *testing.F) {
	f.Add(uint8(2), []byte("\x00\x01\x00\x00\x07\x00"))
	f.Fuzz(func(_ *testing.T, flags uint8, body []byte) {
		_, _, _ = parse(mqtt.Packet{Type: mqtt.PUBLISH, Flags: flags, Body: body}, mqtt.V5)
	})
}
