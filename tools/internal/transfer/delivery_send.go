package transfer

import (
	"cmp"
	"context"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/republish"
)

// orderedSending passes planned messages to their senders in the order of delivery.
type orderedSending struct {
	dueOrder
	config         *republish.Config
	stash          stash
	firstPostponed segment.LSN // 0 if none was
}

// send takes the next message in log order.
func (o *orderedSending) send(ctx context.Context, sender *republish.Sender, m *archive.Message) error {
	if err := o.advance(m); err != nil {
		return err
	}
	toQueues := o.config.Route.Queues // each of several joined archives has its own route
	if m.Ready.IsZero() {
		sender.ToQueues(toQueues)
		return sender.Send(ctx, m)
	}
	if err := o.requireQueues(sender, m); err != nil {
		return err
	}
	at, err := o.stash.put(m)
	if err != nil {
		return err
	}
	o.firstPostponed = cmp.Or(o.firstPostponed, m.LSN)
	o.postpone(m, func() error {
		m, err := o.stash.take(at)
		if err := cmp.Or(err, context.Cause(ctx)); err != nil {
			return err
		}
		sender.ToQueues(toQueues)
		return sender.Send(ctx, m)
	})
	return nil
}

// requireQueues declares a message's missing queues now, while the source knows their arguments.
func (o *orderedSending) requireQueues(sender *republish.Sender, m *archive.Message) error {
	switch route := &o.config.Route; {
	case route.Queue != "":
		return sender.Require(route.Queue)
	case route.Queues:
		for _, name := range m.Queues {
			if err := sender.Require(name); err != nil {
				return err
			}
		}
	}
	return nil
}
