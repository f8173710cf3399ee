package bridge

import (
	"context"
	"fmt"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// streamPeeker asks about a shovel's source over short connections of AMQP 0-9-1. Reading a stream takes nothing from it.
type streamPeeker struct {
	attempt *Attempt
	uri     spec.URI
	queue   string
}

// consume calls use with a consumer that begins at an offset.
func (p streamPeeker) consume(ctx context.Context, offset string, use func(*forward.Consumer) error) error {
	ctx, cancel := context.WithTimeout(ctx, client.CallTimeout)
	defer cancel()
	conn, err := p.attempt.DialOne(ctx, Source, p.uri)
	if err != nil {
		return err
	}
	consumer, err := forward.Consume(conn, forward.ConsumerConfig{Queue: p.queue, Prefetch: 1, Arguments: amqp.Table{streamOffset: offset}})
	if err != nil {
		return err
	}
	defer consumer.Close()
	return use(consumer)
}

// isStream is for RabbitMQ, which tells the type of a queue only by refusing an offset for all other types.
func (p streamPeeker) isStream(ctx context.Context) (bool, error) {
	err := p.consume(ctx, "next", func(*forward.Consumer) error { return nil })
	if client.ClosedWith(err, amqp.PreconditionFailed) {
		return false, nil
	}
	return err == nil, err
}

// hasRabbitMQStreams reports whether a broker is RabbitMQ 3.9 or later. Older ones would ignore the offset, and deliver a message.
func hasRabbitMQStreams(product, version any) bool {
	var major, minor int
	_, _ = fmt.Sscanf(fmt.Sprint(version), "%d.%d", &major, &minor) // an unknown version stays 0
	return product == "RabbitMQ" && (major > 3 || major == 3 && minor >= 9)
}

// firstOffset returns the offset of the oldest message. The stream must have one.
func (p streamPeeker) firstOffset(ctx context.Context) (int64, error) {
	var m forward.Message
	err := p.consume(ctx, "first", func(c *forward.Consumer) error { return c.Receive(&m) })
	return placeOf(&m).offset, err
}

// reportGap tells operators that the stream has dropped the offsets from first to last before the shovel read them.
func (p streamPeeker) reportGap(first, last int64) {
	p.attempt.ReportGap(fmt.Sprintf("retention removed offsets %d to %d of stream %q before they were read", first, last, p.queue))
}
