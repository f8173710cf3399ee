package transfer

import (
	"context"
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/republish"
)

// senders has a sender for the destination, and one for each of its other shards that gets messages. The key of the first is "".
type senders map[string]*republish.Sender

// open returns the sender for a shard, and connects it if it is new.
func (all senders) open(ctx context.Context, d *delivery, shard string) (*republish.Sender, error) {
	if all[shard] == nil {
		config := d.config
		if config.Known = d.source.declaration; shard != "" {
			config.Address.VHost = shard
		}
		s, err := republish.Open(ctx, config)
		if errors.Is(err, republish.ErrOtherShard) { // --to-queue names a partition, so all messages go to its shard
			config.Address.VHost, _ = schema.ShardToOpen(err.Error())
			s, err = republish.Open(ctx, config)
		}
		if err != nil {
			return nil, d.explain(err)
		}
		all[shard] = s
	}
	all[shard].ToQueues(d.config.Route.Queues)
	return all[shard], nil
}

// finish finishes the senders, and adds up their results.
func (all senders) finish(ctx context.Context) (sum republish.Result, err error) {
	sum, err = all[""].Finish(ctx)
	for shard, s := range all {
		if shard == "" {
			continue
		}
		r, failure := s.Finish(ctx)
		err, sum.Last = errors.Join(err, failure), 0 // the shards confirm independently
		sum.Add(&r)
	}
	return sum, err
}

// shardOf returns the shard in which the rehearsal has found a message's queue, or "".
func (d *delivery) shardOf(m *archive.Message) string {
	if len(m.Queues) != 1 {
		return ""
	}
	return d.shards[m.Queues[0]]
}

// followRefusal notes the shard that the refusal of a message names. It returns nil if the message can be tried there.
func (d *delivery) followRefusal(m *archive.Message, refusal error) error {
	shard, ok := schema.ShardToOpen(refusal.Error())
	switch r := &d.config.Route; {
	case !ok || r.Queue != "" || !errors.Is(refusal, republish.ErrOtherShard) || len(m.Queues) != 1 || d.shardOf(m) != "":
		return refusal
	case d.config.Progress != "":
		return fmt.Errorf("%w; a progress file covers one shard, which the URL must name", refusal)
	}
	d.shards[m.Queues[0]] = shard
	return nil
}
