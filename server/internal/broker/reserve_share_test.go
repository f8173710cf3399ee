package broker_test

import (
	"errors"
	"testing"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

func TestClientStateLeavesMostOfTheReserve(t *testing.T) {
	t.Parallel()
	f, disk := coretest.OpenFull(t)
	c, vh := f.Client(), f.Broker.VHost("/")
	c.Durable("q")
	key := schema.MQTTSession.Key("device")
	store := func(size int) error { return vh.StoreState(broker.StateChange{Key: key, Value: make([]byte, size)}) }
	storeUntilFull := func(size int) (stored int) {
		t.Helper()
		for ; stored < 2000; stored++ {
			if err := store(size); errors.Is(err, wal.ErrFull) {
				break
			} else if err != nil {
				t.Fatal(err)
			}
		}
		return stored
	}
	if err := store(1); err != nil {
		t.Fatal(err)
	}
	disk.Full.Store(true)
	c.Fill("q")
	c.Drop()
	if n := storeUntilFull(2000); n == 0 || n > 10 {
		t.Errorf("stored %d large values on a full disk", n)
	}
	if n := storeUntilFull(50); n < 10 || n > 200 {
		t.Errorf("then stored %d small values", n)
	}
	if err := vh.StoreState(broker.StateChange{Key: key}); err != nil {
		t.Errorf("a removal: %v", err)
	}
	c.Exchange(topology.ExchangeDeclaration{Name: "fits-in-the-reserve", Type: "direct", Durable: true})
	disk.Full.Store(false)
	f.Eventually("room", func() bool { return store(2000) == nil })
}
