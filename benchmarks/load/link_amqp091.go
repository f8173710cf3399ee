package load

import (
	"errors"
	"fmt"
	"maps"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// link091 speaks AMQP 0-9-1 for a link.
type link091 struct {
	*link
	conn *client.Conn
}

func newLink091(conn *client.Conn) *link {
	l := &link{conn: conn}
	l.protocol = &link091{l, conn}
	return l
}

// openChannel opens a channel, unless the login has.
func (l *link091) openChannel(channel uint16) (err error) {
	if channel > client.FirstChannel {
		err = l.call(channel, &amqp.ChannelOpen{}, amqp.ChannelOpenOkID)
	}
	return err
}

func (l *link091) openConsumer(c *consumer, w *Workload) error {
	if w.playsStream(c.number) { // the stream began empty, so the count is the next offset
		c.arguments = amqp.Table{"x-stream-offset": int64(c.ledger.messages)}
	} else if w.keepsConsumed() { // by default, a consumer would miss a backlog
		c.arguments = amqp.Table{"x-stream-offset": "first"}
		maps.Copy(c.arguments, w.ConsumerArguments)
	}
	err := l.openChannel(c.channel)
	if err == nil && !w.AutoAck && w.Prefetch > 0 {
		err = l.call(c.channel, &amqp.BasicQos{PrefetchCount: uint16(w.Prefetch)}, amqp.BasicQosOkID)
	}
	return err
}

func (l *link091) openProducer(p *producer, w *Workload, routes []route) error {
	if w.Recording != nil {
		p.player = newPlayer(w, p.channel, l.conn.FrameMax())
	} else {
		p.magazine = newMagazine(w, routes, p.first, encode091(w, p.channel, l.conn.FrameMax()))
	}
	err := l.openChannel(p.channel)
	if err == nil && l.resumed && len(routes) > 0 && len(routes[0].queues) > 0 { // without its queue, a message is confirmed and dropped
		err = l.call(p.channel, &amqp.QueueDeclare{Queue: w.queueName(routes[0].queues[0]), Passive: true}, amqp.QueueDeclareOkID)
	}
	if err == nil && w.Window > 0 {
		err = l.call(p.channel, &amqp.ConfirmSelect{}, amqp.ConfirmSelectOkID)
	}
	return err
}

// encode091 returns the encoder of a channel's publishes.
func encode091(w *Workload, channel uint16, frameMax uint32) encoder {
	return func(dst []byte, r route, body []byte) ([]byte, slot) {
		properties := w.properties(r)
		header := amqp.AppendHeader(nil, uint64(len(body)), &properties)
		var s slot
		dst = amqp.AppendMethod(dst, channel, &amqp.BasicPublish{Keys: amqp.MakeKeys(w.exchangeName(), r.key), Mandatory: w.Existing != nil})
		if w.Label != nil {
			s.label = len(dst) + amqp.FrameHeadSize + w.Label.offsetIn(header)
		}
		s.body = len(dst) + len(header) + amqp.FrameOverhead + amqp.FrameHeadSize
		return amqp.AppendContent(dst, channel, header, body, frameMax), s
	}
}

// call is for the time before run: what comes for other channels meanwhile goes there.
func (l *link091) call(channel uint16, m amqp.Method, answer amqp.MethodID) error {
	l.conn.SetTimeout(client.CallTimeout)
	defer l.conn.SetTimeout(0)
	err := l.conn.Send(channel, m)
	if err == nil {
		_, err = l.await(answer)
	}
	if err != nil {
		return fmt.Errorf("%v: %w", m.ID(), err)
	}
	return nil
}

func (l *link091) await(answer amqp.MethodID) (amqp.Method, error) {
	return l.conn.Await(answer, func(f amqp.Frame) error {
		l.lock()
		defer l.unlock()
		_, err := l.frame(f)
		return err
	})
}

func (l *link091) subscribe() error {
	var out []byte
	for i, e := range l.ends {
		if c, ok := e.(*consumer); ok {
			out = amqp.AppendMethod(out, uint16(i+1), &amqp.BasicConsume{Queue: c.queue, ConsumerTag: consumerTag, NoAck: c.autoAck, Arguments: c.arguments})
		}
	}
	if len(out) == 0 {
		return nil
	}
	l.conn.SetTimeout(client.CallTimeout)
	return l.conn.Write(out)
}

func (l *link091) subscribed() error {
	defer l.conn.SetTimeout(0)
	for range l.consuming {
		if _, err := l.await(amqp.BasicConsumeOkID); err != nil {
			return fmt.Errorf("%v: %w", amqp.BasicConsumeID, err)
		}
	}
	return nil
}

func (l *link091) frames() (done bool, err error) {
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

// end091 is an end that takes frames of AMQP 0-9-1. The link's recorder is locked meanwhile.
type end091 interface{ frame(f amqp.Frame) error }

// frame passes a frame to the end on its channel; done is the end of the connection.
func (l *link091) frame(f amqp.Frame) (done bool, err error) {
	if f.Channel == 0 {
		return f.Type == amqp.FrameMethod && amqp.PeekMethod(f.Payload) == amqp.ConnectionCloseOkID, client.CloseOf(f)
	}
	if int(f.Channel) > len(l.ends) {
		if err := client.CloseOf(f); err != nil {
			return false, err
		}
		return false, fmt.Errorf("a frame for channel %d, which is not open", f.Channel)
	}
	return false, l.ends[f.Channel-1].(end091).frame(f)
}

func (l *link091) wind() error {
	l.conn.SetTimeout(client.CallTimeout)
	consumers := 0
	for i, e := range l.ends {
		if _, ok := e.(*consumer); !ok {
			continue
		}
		consumers++
		if err := l.conn.Send(uint16(i+1), &amqp.BasicCancel{ConsumerTag: consumerTag}); err != nil {
			return err
		}
	}
	if consumers > 0 {
		return nil // the last one to end says goodbye
	}
	return l.conn.Send(0, client.Goodbye())
}

func (l *link091) acknowledge(c *consumer) {
	ack := amqp.BasicAck{DeliveryTag: c.complete, Multiple: true}
	start := len(l.out)
	l.out = amqp.EndFrame(ack.Append(amqp.BeginFrame(l.out, amqp.FrameMethod, c.channel)), start)
}

func (l *link091) conclude(p *producer) error {
	return l.conn.Send(p.channel, &amqp.ChannelClose{ReplyCode: amqp.ReplySuccess, ReplyText: "done"})
}

// consumerTag names the one consumer of a channel.
const consumerTag = "bench"

func (c *consumer) frame(f amqp.Frame) error {
	switch f.Type {
	case amqp.FrameMethod:
		return c.method(f)
	case amqp.FrameHeader:
		size, err := peekBodySize(f.Payload)
		if err != nil {
			return err
		}
		c.missing, c.head = size, c.headRoom[:0]
		if c.mark != nil {
			c.head = findStamp(&c.headRoom, c.mark, f.Payload)
		}
		if c.missing == 0 {
			c.message()
		}
	case amqp.FrameBody:
		if uint64(len(f.Payload)) > c.missing {
			return errors.New("a body is longer than its header says")
		}
		if room := stampSize - len(c.head); room > 0 {
			c.head = append(c.head, f.Payload[:min(room, len(f.Payload))]...)
		}
		c.missing -= uint64(len(f.Payload))
		if c.missing == 0 {
			c.message()
		}
	}
	return nil
}

func (c *consumer) method(f amqp.Frame) error {
	switch amqp.PeekMethod(f.Payload) {
	case amqp.BasicDeliverID:
		var err error
		c.tag, c.redelivered, err = peekDelivery(f.Payload)
		return err
	case amqp.BasicCancelID:
		if c.arguments["x-browse"] != nil { // a browser is cancelled at the end of its queue
			return nil
		}
	case amqp.BasicCancelOkID:
		if c.unacked > 0 {
			c.acknowledge()
		}
		if c.link.consuming--; c.link.consuming == 0 {
			c.link.out = amqp.AppendMethod(c.link.out, 0, client.Goodbye())
		}
		return nil
	}
	if err := client.CloseOf(f); err != nil {
		return fmt.Errorf("consumer of %s: %w", c.queue, err)
	}
	return nil
}

// reject stages the rejection of the last delivery. Only AMQP 0-9-1 has it.
func (c *consumer) reject(requeue bool) {
	c.link.out = amqp.AppendMethod(c.link.out, c.channel, &amqp.BasicReject{DeliveryTag: c.tag, Requeue: requeue})
}

func (p *producer) frame(f amqp.Frame) error {
	if f.Type != amqp.FrameMethod {
		return nil
	}
	switch amqp.PeekMethod(f.Payload) {
	case amqp.BasicAckID:
		var ack amqp.BasicAck
		if err := ack.Decode(f.Payload); err != nil {
			return err
		}
		return p.settle(ack.DeliveryTag, ack.Multiple)
	case amqp.BasicNackID:
		var nack amqp.BasicNack
		if err := nack.Decode(f.Payload); err != nil {
			return err
		}
		return p.refuse(nack.DeliveryTag, nack.Multiple)
	case amqp.BasicReturnID:
		p.unroutable++
	case amqp.ChannelCloseOkID:
		p.ended.Store(true)
		close(p.moved)
		return nil
	}
	if err := client.CloseOf(f); err != nil {
		return fmt.Errorf("producer %d: %w", p.number, err)
	}
	return nil
}
