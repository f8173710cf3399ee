package broker_test

import (
	"errors"
	"testing"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/topology"
	"github.com/millrace-mq/millrace/wal"
)

func TestClientStateLeavesMostOfTheReserve(t *testing.T) {
	t.Parallel()
	f, disk := openFull(t)
	c, vh := f.client(), f.broker.VHost("/")
	c.durable("q")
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
	disk.full.Store(true)
	c.fill("q")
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
	c.exchange(topology.ExchangeDeclaration{Name: "fits-in-the-reserve", Type: "direct", Durable: true})
	disk.full.Store(false)
	f.eventually("room", func() bool { return store(2000) == nil })
}
