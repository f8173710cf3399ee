package amqp091

import (
	"errors"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// channel is one channel of a connection, owned by the connection's reader.
type channel struct {
	*broker.Session

	conn    *conn
	closing bool // channel.close was sent; everything but close-ok is discarded (ERR-04)

	content    content
	partial    bool   // in conn.partial
	lastQueue  string // the last queue declared (QUEUE-01)
	confirms   bool   // publishes are confirmed
	consumers  map[string]*queue.Consumer
	returns    []byte // frames of the open transaction's unroutable messages
	held       int    // this channel's share of conn.held, in bytes
	heldMemory int    // and of conn.heldMemory
	reserved   frontend.Reservation
	checked    progress // at the last stall check
	sweep      int      // number of consumers at which ended ones are pruned
}

// openChannel handles a frame on a channel that is not open.
func (c *conn) openChannel(f amqp.Frame) error {
	if f.Type != amqp.FrameMethod {
		return amqp.ExpectedMethod()
	}
	id := amqp.PeekMethod(f.Payload)
	switch id {
	case amqp.ChannelOpenID:
	case amqp.ChannelCloseOkID: // late, and harmless
		return nil
	default:
		return amqp.Errorf(amqp.ChannelError, id, "expected 'channel.open'") // CHAN-02
	}
	if c.channelMax > 0 && c.open >= c.channelMax { // CHAN-01
		return amqp.Errorf(amqp.NotAllowed, 0,
			"number of channels opened (%d) has reached the negotiated channel_max (%d)", c.open, c.channelMax)
	}
	if err := c.Client.Memory.Reserve(channelBytes); err != nil {
		return asReplyError(err, 0)
	}
	opened, err := c.Client.OpenSession(f.Channel)
	if err != nil {
		c.Client.Memory.Release(channelBytes)
		return asReplyError(err, 0)
	}
	c.open++
	c.ExpectsReply = true
	c.holdNotices()
	c.channels[f.Channel] = &channel{Session: opened, conn: c, consumers: make(map[string]*queue.Consumer)}
	c.send(f.Channel, c.forVersion(&amqp.ChannelOpenOk{}))
	return nil
}

// channel returns the channel with the given number, or nil if the number is free.
func (c *conn) channel(number uint16) *channel {
	if c.recent == nil || c.recent.Number != number {
		c.recent = c.channels[number]
	}
	return c.recent
}

// dropChannel frees a channel number.
func (c *conn) dropChannel(number uint16) {
	c.Client.Memory.Release(channelBytes)
	delete(c.channels, number)
	c.recent = nil
}

// closeChannel sends channel.close (ERR-03) and releases the channel's resources. Commands that preceded the error
// still take effect (ERR-05).
func (c *conn) closeChannel(e *channelError) error {
	ch := c.channels[e.channel]
	if ch == nil || ch.closing {
		return nil
	}
	// Our tools and bridges ask in these ways whether a queue exists, and whether it is a stream. They report real failures themselves.
	isAnswer := e.err.Code == amqp.NotFound && e.err.Method == amqp.QueueDeclareID ||
		e.err.Code == amqp.PreconditionFailed && e.err.Method == amqp.BasicConsumeID
	if !c.features.tickets || !isAnswer {
		c.Logger().Warn("closing channel", "channel", e.channel, "error", e.err.ReplyText())
	}
	ch.closing = true
	c.open--
	err := c.flush()
	ch.release()
	c.Out.SendNotices()
	c.send(e.channel, e.err.ChannelClose())
	return err
}

func (c *conn) frameWhileChannelCloses(ch *channel, f amqp.Frame) error {
	if f.Type != amqp.FrameMethod {
		return nil
	}
	switch id := amqp.PeekMethod(f.Payload); id {
	case amqp.ChannelCloseOkID:
		c.dropChannel(ch.Number)
	case amqp.ChannelCloseID: // both sides closed at once
		c.send(ch.Number, &amqp.ChannelCloseOk{})
	case amqp.ChannelOpenID:
		return amqp.Errorf(amqp.ChannelError, id, "second 'channel.open' seen")
	}
	return nil
}

// release frees the channel's resources.
func (ch *channel) release() {
	ch.endContent()
	ch.returns, ch.consumers = nil, nil
	ch.conn.Unreserve(&ch.reserved, int(ch.reserved))
	ch.conn.releaseHeld(ch)
	ch.Session.Close()
}

// frame handles one frame of the channel.
func (ch *channel) frame(f amqp.Frame) error {
	err := ch.handle(f)
	if err == nil {
		return nil
	}
	method := amqp.BasicPublishID
	if f.Type == amqp.FrameMethod {
		method = amqp.PeekMethod(f.Payload)
	}
	err = asReplyError(err, method)
	if protocol, ok := errors.AsType[*amqp.Error](err); ok {
		return &channelError{channel: ch.Number, err: protocol}
	}
	return err
}

func (ch *channel) handle(f amqp.Frame) error {
	if ch.content.stage != noContent {
		return ch.contentFrame(f)
	}
	if f.Type != amqp.FrameMethod {
		return amqp.ExpectedMethod()
	}
	id := amqp.PeekMethod(f.Payload)
	switch id { // per-message methods are staged and do not allocate
	case amqp.BasicPublishID:
		return ch.publish(f.Payload)
	case amqp.BasicAckID:
		return ch.ack(f.Payload)
	}
	if ch.conn.old {
		f.Payload = fromV08(f.Payload)
	}
	m, err := amqp.DecodeMethod(f.Payload)
	if err != nil {
		return err
	}
	switch m := m.(type) {
	case *amqp.BasicNack:
		ch.Settle(uint32(m.ID()), queue.Tag(m.DeliveryTag), m.Multiple, outcome(m.Requeue, queue.Returned))
		return nil
	case *amqp.BasicReject:
		ch.reject(m)
		return nil
	}
	ch.conn.ExpectsReply = true
	ch.conn.holdNotices()
	// All other methods see the effects of earlier staged work, and are answered in order (CHAN-05).
	if err := ch.conn.flush(); err != nil {
		return err
	}
	if ch.closing {
		return ch.conn.frameWhileChannelCloses(ch, f)
	}
	err = ch.method(m)
	ch.conn.Out.SendCancels()
	return err
}

// outcome returns the outcome of a nack or reject: whether the message is requeued, and whether that counts as a
// failed delivery (QQ-04).
func outcome(requeue bool, returned queue.Outcome) queue.Outcome {
	if requeue {
		return returned
	}
	return queue.Rejected
}

// answersPublishes reports whether the client learns which of the channel's messages were stored.
func (ch *channel) answersPublishes() bool { return ch.confirms || ch.Transactional() }

func (ch *channel) publish(payload []byte) error {
	if !ch.content.used && !ch.answersPublishes() {
		ch.conn.parting.needed.Store(true)
	}
	if err := ch.content.begin(payload); err != nil {
		return err
	}
	if ch.content.method.Immediate { // PUB-03
		return amqp.Errorf(amqp.NotImplemented, amqp.BasicPublishID, "immediate=true")
	}
	ch.markPartial()
	return nil
}

// markPartial registers the channel so that its content is copied before the read buffer is reused.
func (ch *channel) markPartial() {
	if !ch.partial {
		ch.partial = true
		ch.conn.partial = append(ch.conn.partial, ch)
	}
}

func (ch *channel) contentFrame(f amqp.Frame) error {
	done, err := ch.content.frame(f, ch.conn.cfg.MaxMessageSize)
	ch.markPartial() // also when it is done, so that what it held is counted again
	if err != nil || !done {
		if err == nil && f.Type == amqp.FrameHeader && ch.content.missing > frontend.LargeMessage {
			err = ch.reserveBody()
		}
		return err
	}
	err = ch.publishContent()
	if ch.conn.Spend(int(ch.content.header.BodySize)) {
		ch.conn.MustPay = true
	}
	if err == nil && ch.content.reserved > 0 && !ch.closing { // the reservation covers the copy in the batch too
		err = ch.conn.flushStaged()
	}
	if ch.conn.Config.Alarms.Active() != 0 && !decides(&ch.content.method) {
		ch.conn.MustBlock = true // CONN-20: this message is accepted, later ones wait. Decisions may be what ends the alarm
	}
	ch.endContent()
	if err == nil && (ch.conn.Client.Full() || ch.conn.returned > frontend.MaxReplyBytes) {
		err = ch.conn.flushStaged()
		if ch.conn.returned > frontend.MaxReplyBytes { // limit the returns that wait for a sync
			ch.conn.sendReturns()
		}
	}
	return err
}

func (ch *channel) publishContent() (err error) {
	if ch.HasSettles() {
		if err := ch.conn.handleSettleErrors(ch.conn.Client.FlushSettles()); err != nil || ch.closing {
			return err
		}
	}
	p := &ch.conn.ready
	ch.content.publication(p, ch.conn.Now)
	if len(p.Header.Raw) > int(ch.conn.cfg.FrameMax) { // see parseLargeHeader
		if err := message.CheckHeaderSize(&p.Header); err != nil {
			return err
		}
	}
	var routed bool
	if ch.conn.features.spares {
		ch.conn.Client.SpareQueued()
	}
	if ch.conn.features.replays {
		routed, err = ch.publishReplayed(p)
	} else if ch.conn.features.tickets && ch.content.method.Ticket != 0 {
		routed, err = ch.publishMoved(p, ch.content.method.Ticket)
	} else if ch.content.method.Stamp.Present() {
		err = amqp.Errorf(amqp.NotImplemented, amqp.BasicPublishID, "a stamp without a ticket")
	} else {
		routed, err = ch.Publish(p)
	}
	if err == nil && !routed && p.Mandatory {
		ch.returnUnroutable(p)
	}
	return err
}

// publishMoved publishes a message of the transfer extension.
func (ch *channel) publishMoved(p *message.Message, ticket amqp.Ticket) (routed bool, err error) {
	to, err := transferOf(p, ticket)
	if err != nil {
		return false, err
	}
	if m := &ch.content.method; m.Stamp.Present() {
		if !ch.conn.features.bridge { // a false link would make an erasure remove another's message
			m.Stamp.Original = amqp.LogRecord{}
		}
		return ch.PublishStamped(p, to, &m.Stamp)
	}
	return ch.PublishMoved(p, to)
}

// publishReplayed publishes a message of a client with [amqp.ReplayProperty].
func (ch *channel) publishReplayed(p *message.Message) (routed bool, err error) {
	source, _ := ch.conn.Facts().Properties[amqp.ReplayProperty].(string)
	ch.conn.Client.BeginReplay(source)
	m := &ch.content.method
	if m.Ticket == 0 {
		return ch.PublishReplayed(p, nil, m.Stamp.Replayed())
	}
	to, err := transferOf(p, m.Ticket)
	if err != nil {
		return false, err
	}
	return ch.PublishReplayed(p, &to, m.Stamp.Replayed())
}

// transferOf returns the destination of a message with a ticket.
func transferOf(p *message.Message, ticket amqp.Ticket) (broker.Transfer, error) {
	name, key := p.Keys.Split()
	to := broker.Transfer{Address: broker.Address{Key: string(key)}, Ticket: ticket}
	switch kind := ticket.Kind(); kind {
	case amqp.TicketToQueue:
		to.Queue = string(name)
	case amqp.TicketToExchange, amqp.TicketFederated, amqp.TicketShovelled:
		to.Exchange, to.Bridged, to.FollowsCopies = string(name), kind != amqp.TicketToExchange, kind == amqp.TicketFederated
	default:
		return to, amqp.Errorf(amqp.NotImplemented, amqp.BasicPublishID, "ticket=%d", ticket)
	}
	return to, nil
}

// returnUnroutable returns an unroutable message to its publisher (PUB-04): with its confirm (PUB-05), when the transaction
// commits, or immediately.
func (ch *channel) returnUnroutable(p *message.Message) {
	ch.conn.Client.SentBack()
	switch {
	case ch.Transactional():
		ch.returns = ch.appendReturn(ch.returns, p)
	case ch.confirms:
		frames := ch.appendReturn(nil, p)
		ch.conn.returned += len(frames)
		ch.Confirms.Return(frames)
	default:
		ch.conn.Out.AddEncoded(ch.appendReturn(nil, p))
	}
}

// sendReturns sends the returned messages that are waiting for their confirms.
func (c *conn) sendReturns() {
	if c.returned == 0 {
		return
	}
	c.returned = 0
	for _, frames := range c.Client.Confirms.TakeReturns() {
		c.Out.AddEncoded(frames)
	}
}

func (ch *channel) appendReturn(dst []byte, p *message.Message) []byte {
	dst = amqp.AppendMethod(dst, ch.Number, &amqp.BasicReturn{ReplyCode: amqp.NoRoute, ReplyText: "NO_ROUTE", Keys: p.Keys})
	return ch.conn.appendContent(dst, ch.Number, p)
}

func (ch *channel) ack(payload []byte) error {
	var m amqp.BasicAck
	if err := m.Decode(payload); err != nil {
		return err
	}
	if !m.Multiple {
		ch.conn.acks++
	}
	ch.Settle(uint32(amqp.BasicAckID), queue.Tag(m.DeliveryTag), m.Multiple, queue.Acked)
	return nil
}
