package federation

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// The name of a link's queue at the upstream contains this broker's cluster name. The link stores the name once it has the queue, and keeps
// it when the cluster is renamed. Otherwise the backlog would stay in the old queue, which would also grow for ever.

// formerQueueTimeout is how long a renamed link waits for another consumer to leave its queue. After that, the consumer is not its own old
// connection. It belongs to the broker from whose backup this one was made.
const formerQueueTimeout = 30 * time.Second

func (l exchangeLink) queueKey() string { return schema.ShovelProgress.Key(l.Key.ID() + "/upstream") }

// useFormerQueue points a site at the queue that the link had under an earlier name, if the upstream still has it.
func (l exchangeLink) useFormerQueue(ctx context.Context, s *site) error {
	former := *l.declared
	if former == "" || former == s.queue {
		return nil
	}
	ticker := time.NewTicker(time.Second / 4)
	defer ticker.Stop()
	for deadline := time.Now().Add(formerQueueTimeout); time.Now().Before(deadline); {
		queue, err := s.findQueue(former)
		if queue == nil {
			return err
		}
		if queue.ConsumerCount == 0 {
			s.queue = queue.Queue
			return nil
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return fmt.Errorf("queue '%s' at the upstream is in use: %w", former, ctx.Err())
		}
	}
	return nil
}

func (l exchangeLink) loadQueueName() error {
	name, err := l.host.LoadState(l.queueKey())
	*l.declared = string(name)
	return err
}

// storeQueueName notes the queue that the link has.
func (l exchangeLink) storeQueueName(name string) error {
	if *l.declared == name {
		return nil
	}
	*l.declared = name
	return l.host.StoreState(broker.StateChange{Key: l.queueKey(), Value: []byte(name)})
}
