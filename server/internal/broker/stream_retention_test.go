package broker_test

import (
	"sync"
	"testing"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestRetentionDoesNotWaitForTheStreamReader(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c, busy, done := f.Client(), make(chan struct{}), make(chan struct{})
	defer close(done)
	f.Succeeds(f.Host().OccupyStreamReader(c.Durable("q"), c.Ch.Session, sync.OnceFunc(func() {
		close(busy)
		<-done
	})))
	<-busy
	c.Stream("s", amqp.Table{"x-max-length-bytes": int64(2), "x-stream-max-segment-size-bytes": int64(2)})
	c.SendConfirmed("s", "a", "b", "c", "d")
	f.Eventually("retention", func() bool { return c.Ready("s") == 2 })
}
