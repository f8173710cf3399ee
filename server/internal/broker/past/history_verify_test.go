package past_test

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestVerifyAcceptsAnIndexWithMessagesThatLeftWithoutARecord(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, coretest.SmallFiles)
	c := f.Client()
	c.SendConfirmed(c.Durable("stays"), "m")
	c.SendTransient(c.Durable("transient"), "a", "b")
	c.SendTransient(c.Queue(topology.QueueDeclaration{Name: "priorities", Durable: true, Arguments: amqp.Table{"x-max-priority": int32(3)}}), "c")
	c.Send(c.Queue(topology.QueueDeclaration{Name: "not durable"}), "d")
	for range 20 { // keeps the files live until the checkpoint is over
		c.SendTransient("transient", strings.Repeat("x", 10_000))
	}
	f.Seal()
	for _, name := range []string{"priorities", "not durable", "transient"} {
		c.MustConsume(name, queue.Consumer{Tag: name, NoAck: true})
	}
	c.Received(24)
	coretest.Want(t, "compaction", f.Compact(), nil)
	f.Compacted()
	f.Crash(f.Verifies())
}

func TestVerifyKnowsThatADefaultQueueTypeIsForLaterQueues(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, coretest.SmallFiles)
	f.Client().Durable("classic")
	host, _ := f.Broker.Access().VHost("/")
	host.DefaultQueueType = "quorum"
	coretest.Want(t, "change", f.Broker.ChangeAccess(access.PutVHost{VHost: host}), nil)
	f.Restart()
	f.Checkpoint()
	f.Traffic(200)
	f.Seal() // the declaration is now known only from snapshots
	f.Client().SendTransient("classic", "dropped by the restart")
	f.Restart()
	f.Crash(f.Verifies())
}
