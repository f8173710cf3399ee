package broker_test

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
	"github.com/millrace-mq/millrace/tools"
	"github.com/millrace-mq/millrace/tools/command"
)

// verifies returns a function for crash that runs 'millrace log verify' on the folder.
func (f *fixture) verifies() func(folder string) {
	return func(folder string) {
		var out strings.Builder
		root := command.Root("test", tools.LogCommand(tools.Offline{}))
		if code := command.Run(f.Context(), root, command.Streams{Out: &out, Err: &out}, []string{"log", "verify", "--data", folder}); code != 0 {
			f.Errorf("log verify: exit code %d\n%s", code, &out)
		}
	}
}

func TestVerifyAcceptsAnIndexWithMessagesThatLeftWithoutARecord(t *testing.T) {
	t.Parallel()
	f := openWith(t, smallFiles)
	c := f.client()
	c.sendConfirmed(c.durable("stays"), "m")
	c.sendTransient(c.durable("transient"), "a", "b")
	c.sendTransient(c.queue(topology.QueueDeclaration{Name: "priorities", Durable: true, Arguments: amqp.Table{"x-max-priority": int32(3)}}), "c")
	c.send(c.queue(topology.QueueDeclaration{Name: "not durable"}), "d")
	for range 20 { // keeps the files live until the checkpoint is over
		c.sendTransient("transient", strings.Repeat("x", 10_000))
	}
	f.seal()
	for _, name := range []string{"priorities", "not durable", "transient"} {
		c.consume(name, queue.Consumer{Tag: name, NoAck: true})
	}
	c.received(24)
	want(t, "compaction", f.broker.Relocate(), nil)
	f.relocated()
	f.crash(f.verifies())
}

func TestVerifyKnowsThatADefaultQueueTypeIsForLaterQueues(t *testing.T) {
	t.Parallel()
	f := openWith(t, smallFiles)
	f.client().durable("classic")
	host, _ := f.broker.Access().VHost("/")
	host.DefaultQueueType = "quorum"
	want(t, "change", f.broker.ChangeAccess(access.PutVHost{VHost: host}), nil)
	f.restart()
	f.checkpoint()
	f.traffic(200)
	f.seal() // the declaration is now known only from snapshots
	f.client().sendTransient("classic", "dropped by the restart")
	f.restart()
	f.crash(f.verifies())
}
