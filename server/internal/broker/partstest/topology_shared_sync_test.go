package partstest_test

import (
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestBindingsOfOneRequestShareTheirSync(t *testing.T) { // MQTT-SUB-06
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Durable("q")
	before := f.Broker.Synced()
	c.PutOffSyncs()
	for i := range 100 {
		c.Bind("amq.topic", "q", fmt.Sprint(i))
	}
	if err := c.UnbindQueue("amq.topic", "q", "0", nil); err != nil || f.Broker.Synced() != before {
		t.Errorf("synced from %d to %d meanwhile, %v", before, f.Broker.Synced(), err)
	}
	if err := c.AwaitSyncs(); err != nil || f.Broker.Synced() != f.Broker.Log().Last() {
		t.Errorf("synced to %d of %d, %v", f.Broker.Synced(), f.Broker.Log().Last(), err)
	}
	c.Bind("amq.topic", "q", "alone")
	if f.Broker.Synced() != f.Broker.Log().Last() {
		t.Error("a later binding is not synced")
	}
}
