package broker_test

import (
	"fmt"
	"testing"
)

func TestBindingsOfOneRequestShareTheirSync(t *testing.T) { // MQTT-SUB-06
	t.Parallel()
	f := open(t)
	c := f.client()
	c.durable("q")
	before := f.broker.Synced()
	c.PutOffSyncs()
	for i := range 100 {
		c.bind("amq.topic", "q", fmt.Sprint(i))
	}
	if err := c.UnbindQueue("amq.topic", "q", "0", nil); err != nil || f.broker.Synced() != before {
		t.Errorf("synced from %d to %d meanwhile, %v", before, f.broker.Synced(), err)
	}
	if err := c.AwaitSyncs(); err != nil || f.broker.Synced() != f.broker.LastInLog() {
		t.Errorf("synced to %d of %d, %v", f.broker.Synced(), f.broker.LastInLog(), err)
	}
	if c.bind("amq.topic", "q", "alone"); f.broker.Synced() != f.broker.LastInLog() {
		t.Error("a later binding is not synced")
	}
}
