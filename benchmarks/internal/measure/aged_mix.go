package measure

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// The mix is the aged run's hard case. Nothing compresses, and messages of all sizes and lifetimes lie side by side in each file.

const (
	smallestBody, largestBody = 100, 2 << 20
	mixBatch                  = 8
	mixDevices                = 64
	longestDelay              = 10 * time.Second
	messageOverhead           = 100 // bytes, as in the manual's rule for sizing a disk
)

var noise = sync.OnceValue(func() []byte {
	pool := make([]byte, 32*largestBody)
	_, _ = rand.NewChaCha8([32]byte{}).Read(pool) // it never fails
	return pool
})

// appendMixBody appends the body of message n: its number, and noise. Sizes are spread evenly over a logarithmic scale.
func appendMixBody(dst []byte, n uint64) []byte {
	random := rand.New(rand.NewPCG(n, 1))
	size := int(smallestBody * math.Pow(float64(largestBody)/smallestBody, random.Float64()))
	return append(binary.BigEndian.AppendUint64(dst, n), noise()[random.IntN(len(noise())-size):][:size-8]...)
}

// mixLoad is one publisher with its consumers.
type mixLoad struct {
	run       *agedRun
	random    *rand.Rand
	publisher *client.Publisher
	backlog   *consumer
	lag       int             // messages in the backlog
	offline   [mixDevices]int // messages in each session
	sent      uint64

	mu             sync.Mutex
	live, mostLive int64 // bytes that have been published and not acked
	done, retried  roaring64.Bitmap
}

// measureMix runs the mix on Millrace.
func (b *agedBench) measureMix(ctx context.Context, t *trial) error {
	r, err := b.run(ctx, t, b.startMillrace, mixed)
	if err != nil {
		return err
	}
	t.sheet.Table(b.size.title()+", with incompressible bodies", "", "first quarter", "second", "third", "last")
	row := func(title, format string, of func(period) float64) {
		cells := []string{title}
		for n := 1; n <= 4; n++ {
			cells = append(cells, fmt.Sprintf(format, of(r.quarter(n))))
		}
		t.sheet.Row(cells...)
	}
	row("MB/s", "%.0f", period.rate)
	row("bytes written per byte", "%.2f", period.written)
	row("bytes read per byte", "%.2f", period.read)
	row("greatest use of the disk", "%.0f%%", func(p period) float64 { return p.fullest })
	third, last := r.quarter(3).written(), r.quarter(4).written()
	t.sheet.Target(r.alarms == 0, "%d disk alarms with up to %.0f%% of the disk live; the target is none", r.alarms, r.percent(r.mostLive))
	t.sheet.Target(last <= 1.1*third, "the last quarter writes %.2f times as much as the third; the target is at most 1.1", last/third)
	return nil
}

// runMix applies the mix, and then receives all that is left.
func (r *agedRun) runMix(ctx context.Context, meter *contender.Meter) (err error) {
	ctx, fail := context.WithCancelCause(ctx)
	var workers sync.WaitGroup
	defer workers.Wait()
	defer fail(nil)
	l := &mixLoad{run: r, random: rand.New(rand.NewPCG(1, 1))}
	if err := l.open(ctx); err != nil {
		return err
	}
	for _, queue := range []string{"work", "jobs"} {
		workers.Go(func() { fail(l.work(ctx, queue)) })
	}
	if r.atBegin, err = r.readCounters(); err == nil {
		err = meter.Begin()
	}
	for done := false; !done && err == nil; {
		if done, err = l.publish(ctx); err == nil {
			err = l.keepLive(r.disk() / 100 * int64(r.livePercent))
		}
	}
	if err == nil {
		r.usage, err = meter.End()
	}
	if err == nil {
		err = l.finish(ctx)
	}
	r.mostLive = l.mostLive
	return cmp.Or(context.Cause(ctx), err)
}

func (l *mixLoad) open(ctx context.Context) error {
	address := asGuest(l.run.broker.amqp)
	c, err := dialAMQP(ctx, address)
	for name, arguments := range map[string]amqp.Table{
		"work": nil, "backlog": nil, "jobs": {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "wait"},
		"wait": {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "jobs", "x-message-ttl": int64(2000)},
	} {
		if err == nil {
			_, err = c.Ask(&amqp.QueueDeclare{Queue: name, Durable: true, Arguments: arguments}, amqp.QueueDeclareOkID)
		}
	}
	for device := 0; device < mixDevices && err == nil; device++ {
		err = l.visit(device)
	}
	if err == nil {
		l.publisher, err = client.NewPublisher(c, client.PublisherConfig{})
	}
	if err == nil {
		l.backlog, err = consume(ctx, address, "backlog", 1, nil)
	}
	if err == nil {
		context.AfterFunc(ctx, l.backlog.HangUp)
	}
	return err
}

// publish sends a batch, waits for its confirms, and reports whether the run is over.
func (l *mixLoad) publish(ctx context.Context) (done bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, agedTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, l.publisher.HangUp)() // a blocked broker does not read
	began, total := time.Now(), int64(0)
	var body []byte
	for i := 0; i < mixBatch && err == nil; i++ {
		keys, p := amqp.MakeKeys("", "work"), amqp.Properties{DeliveryMode: amqp.Persistent}
		switch percent := l.random.IntN(100); {
		case percent < 20:
			device := l.random.IntN(mixDevices)
			keys = amqp.MakeKeys("amq.topic", fmt.Sprint("device.", device))
			l.offline[device]++
		case percent < 30:
			keys = amqp.MakeKeys("", "backlog")
			l.lag++
		case percent < 35:
			keys = amqp.MakeKeys("", "jobs")
		case percent < 50:
			p.Headers = amqp.Table{"x-opt-delivery-delay": l.random.Int64N(longestDelay.Milliseconds())}
		}
		body = appendMixBody(body[:0], l.sent)
		l.sent, total = l.sent+1, total+int64(len(body))
		l.mu.Lock()
		l.live += int64(len(body)) + messageOverhead
		l.mostLive = max(l.mostLive, l.live)
		l.mu.Unlock()
		_, err = l.publisher.Publish(ctx, client.Publishing{Keys: keys, Header: amqp.AppendHeader(nil, uint64(len(body)), &p), Body: body})
	}
	if err == nil {
		err = l.publisher.Wait(ctx)
	}
	if err != nil {
		return false, fmt.Errorf("publish: %w", err)
	}
	return l.run.record(total, time.Since(began))
}

func (l *mixLoad) liveBytes() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.live
}

// keepLive lets the backlog's consumer and the devices read until at most limit bytes are live. The backlog keeps a third of their messages.
// Devices with low numbers return far more often than the others.
func (l *mixLoad) keepLive(limit int64) (err error) {
	for err == nil && l.liveBytes() > limit {
		waiting := 0
		for _, n := range l.offline {
			waiting += n
		}
		switch {
		case 2*l.lag > waiting:
			l.lag--
			err = l.settleNext(l.backlog, false)
		case waiting == 0:
			return nil
		default:
			if device := int(mixDevices * math.Pow(l.random.Float64(), 3)); l.offline[device] > 0 {
				err = l.visit(device)
			}
		}
	}
	return err
}

// visit connects a device, which takes its messages and leaves again.
func (l *mixLoad) visit(device int) error {
	c, err := mqtttest.Dial(l.run.broker.mqtt, mqtt.V311, agedTimeout)
	if err != nil {
		return err
	}
	defer c.Close()
	connack, err := c.Handshake(fmt.Sprint("device-", device), mqtttest.Stored, mqtttest.Login("guest", "guest"))
	if err == nil && !connack.SessionPresent {
		if err = c.Write(c.SubscribePacket(mqtttest.Filter(fmt.Sprint("device/", device), 1))); err == nil {
			_, err = c.Read()
		}
	}
	for ; l.offline[device] > 0 && err == nil; l.offline[device]-- {
		var p mqtt.Packet
		var m mqtt.Publish
		if p, err = c.Read(); err == nil {
			m, err = mqtt.ParsePublish(p, c.Version)
		}
		if err == nil {
			_, err = l.receive(m.Payload, false)
		}
		if err == nil {
			err = c.Write(mqtt.AppendAck(nil, c.Version, mqtt.Ack{Type: mqtt.PUBACK, ID: m.ID}))
		}
	}
	if err != nil {
		return fmt.Errorf("device %d: %w", device, err)
	}
	if err = c.Write([]byte{byte(mqtt.DISCONNECT) << 4, 0}); err == nil {
		_, _ = c.Read() // the broker closes the connection once it has the acks
	}
	return err
}

// work consumes a queue until ctx ends. Each job fails once, and comes back through the queue wait.
func (l *mixLoad) work(ctx context.Context, queue string) error {
	c, err := consume(ctx, asGuest(l.run.broker.amqp), queue, mixBatch, nil)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, c.HangUp)()
	for err == nil {
		err = l.settleNext(c, queue == "jobs")
	}
	return fmt.Errorf("consume from %s: %w", queue, err)
}

func (l *mixLoad) settleNext(c *consumer, failsOnce bool) error {
	body, err := c.nextBody()
	if err != nil {
		return err
	}
	var answer amqp.Method = &amqp.BasicAck{DeliveryTag: c.tag}
	if fails, err := l.receive(body, failsOnce); err != nil {
		return err
	} else if fails {
		answer = &amqp.BasicReject{DeliveryTag: c.tag}
	}
	return c.Send(client.FirstChannel, answer)
}

// receive checks a body. With failsOnce it reports whether this is the message's first delivery, which does not count.
func (l *mixLoad) receive(body []byte, failsOnce bool) (fails bool, err error) {
	if len(body) < smallestBody || !bytes.Equal(body, appendMixBody(nil, binary.BigEndian.Uint64(body))) {
		return false, fmt.Errorf("%w: a body of %d bytes was never published", lab.ErrMessages, len(body))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	n := binary.BigEndian.Uint64(body)
	if failsOnce && l.retried.CheckedAdd(n) {
		return true, nil
	}
	if !l.done.CheckedAdd(n) {
		return false, fmt.Errorf("%w: message %d has arrived twice", lab.ErrMessages, n)
	}
	l.live -= int64(len(body)) + messageOverhead
	return false, nil
}

// finish receives all messages that are still live.
func (l *mixLoad) finish(ctx context.Context) error {
	if err := l.keepLive(0); err != nil {
		return err
	}
	for deadline := time.Now().Add(longestDelay + agedTimeout); l.liveBytes() > 0; {
		if time.Now().After(deadline) {
			return fmt.Errorf("%w: %d bytes have not arrived", lab.ErrMessages, l.liveBytes())
		}
		if err := lab.Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}
