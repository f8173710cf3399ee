//go:build linux

package main

import (
	"bytes"
	"slices"
	"strconv"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

const (
	frameMax      = 128 << 10
	directReplyTo = "amq.rabbitmq.reply-to"
)

// responder gives clients the answers that they wait for. Each client uses channel 1, and each body fits a frame.
type responder struct {
	peers     map[int]*peer // by socket
	consumers []*peer
	turn      int    // among the consumers
	queue     []byte // a header frame and a body frame for each message
	unsynced  []byte
	answered  []*peer // those with output
}

type peer struct {
	fd                   int
	in, out, header      []byte
	greeted, confirms    bool
	requester            int // the socket that the current publish answers, or 0
	tag                  string
	credit               int
	published, delivered uint64
}

var (
	noKeys  = amqp.MakeKeys("", "")
	start   = &amqp.ConnectionStart{VersionMinor: 9, Mechanisms: "PLAIN", Locales: "en_US"}
	answers = map[amqp.MethodID]amqp.Method{
		amqp.ConnectionStartOkID: &amqp.ConnectionTune{FrameMax: frameMax}, amqp.ConnectionOpenID: &amqp.ConnectionOpenOk{},
		amqp.ConnectionCloseID: &amqp.ConnectionCloseOk{}, amqp.ChannelOpenID: &amqp.ChannelOpenOk{}, amqp.ChannelCloseID: &amqp.ChannelCloseOk{},
		amqp.QueueDeclareID: &amqp.QueueDeclareOk{}, amqp.QueueDeleteID: &amqp.QueueDeleteOk{}, amqp.BasicQosID: &amqp.BasicQosOk{},
		amqp.ConfirmSelectID: &amqp.ConfirmSelectOk{}, amqp.BasicConsumeID: &amqp.BasicConsumeOk{},
	}
)

// output returns the buffer to which a peer's next frame is appended.
func (r *responder) output(p *peer) []byte {
	if len(p.out) == 0 {
		r.answered = append(r.answered, p)
	}
	return p.out
}

func (r *responder) handle(p *peer, input []byte) error {
	if !p.greeted {
		p.out, p.greeted = amqp.AppendMethod(r.output(p), 0, start), true
		return nil
	}
	if len(p.in) > 0 {
		input = append(p.in, input...)
	}
	for {
		f, n, err := amqp.ParseFrame(input, frameMax)
		switch input = input[n:]; {
		case n == 0:
			p.in = append(p.in[:0], input...)
			return err
		case f.Type == amqp.FrameMethod:
			r.method(p, f)
		case f.Type == amqp.FrameHeader:
			if h, _ := amqp.ParseHeader(f.Payload); string(h.ReplyTo()) == directReplyTo {
				p.header = h.AppendWithShortstr(p.header[:0], amqp.PropertyReplyTo, strconv.Itoa(p.fd))
			} else {
				p.header = append(p.header[:0], f.Payload...)
			}
		case f.Type == amqp.FrameBody:
			r.publish(p, f.Payload)
		}
	}
}

func (r *responder) method(p *peer, f amqp.Frame) {
	id := amqp.PeekMethod(f.Payload)
	switch id {
	case amqp.BasicPublishID:
		var m amqp.BasicPublish
		if p.requester = 0; m.Decode(f.Payload) == nil && bytes.IndexAny(m.Keys.RoutingKey(), "123456789") == 0 {
			p.requester, _ = strconv.Atoi(string(m.Keys.RoutingKey()))
		}
	case amqp.BasicAckID:
		p.credit++
	case amqp.ConfirmSelectID:
		p.confirms = true
	case amqp.BasicQosID, amqp.BasicConsumeID:
		switch m, _ := amqp.DecodeMethod(f.Payload); m := m.(type) {
		case *amqp.BasicQos:
			p.credit = int(m.PrefetchCount)
		case *amqp.BasicConsume:
			if p.tag = m.ConsumerTag; m.Queue != directReplyTo {
				r.consumers = append(r.consumers, p)
			}
		}
	}
	if answer := answers[id]; answer != nil {
		p.out = amqp.AppendMethod(r.output(p), f.Channel, answer)
	}
}

func (r *responder) publish(p *peer, body []byte) {
	if to := r.peers[p.requester]; to != nil {
		to.out = amqp.AppendContent(r.beginDelivery(to), 1, p.header, body, frameMax)
		return
	}
	r.queue = amqp.AppendContent(r.queue, 1, p.header, body, frameMax)
	if p.published++; p.confirms {
		r.unsynced = append(append(r.unsynced, p.header...), body...)
		p.out = amqp.AppendMethod(r.output(p), 1, &amqp.BasicAck{DeliveryTag: p.published})
	}
}

func (r *responder) beginDelivery(to *peer) []byte {
	to.delivered++
	frame := amqp.AppendDeliver(amqp.BeginFrame(r.output(to), amqp.FrameMethod, 1), to.tag, to.delivered, false, noKeys)
	return amqp.EndFrame(frame, len(to.out))
}

// deliver gives the queue's messages to the consumers in turn.
func (r *responder) deliver() {
	rest := r.queue
	for skipped := 0; len(rest) > 0 && skipped < len(r.consumers); skipped++ {
		r.turn++
		if to := r.consumers[r.turn%len(r.consumers)]; to.credit > 0 {
			size := amqp.FrameSize(rest)
			size += amqp.FrameSize(rest[size:])
			to.out, to.credit, rest, skipped = append(r.beginDelivery(to), rest[:size]...), to.credit-1, rest[size:], -1
		}
	}
	r.queue = append(r.queue[:0], rest...)
}

func (r *responder) forget(p *peer) {
	delete(r.peers, p.fd)
	r.consumers = slices.DeleteFunc(r.consumers, func(c *peer) bool { return c == p })
}
