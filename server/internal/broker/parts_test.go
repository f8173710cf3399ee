package broker_test

import (
	"reflect"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/broker"
)

// An embedded field would let front ends reach the store without going through the broker.
func TestBrokerEmbedsNothing(t *testing.T) {
	for field := range reflect.TypeFor[broker.Broker]().Fields() {
		if field.Anonymous {
			t.Errorf("Broker embeds %s", field.Type)
		}
	}
}
