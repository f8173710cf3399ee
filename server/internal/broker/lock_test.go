package broker_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/invariants"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestRaceBuildsCatchAQuietUnlockAfterScheduledWork(t *testing.T) {
	f := coretest.Open(t)
	holdState(f).Durable("q")
	vh := f.Broker.VHost("/")
	q := vh.QueueNamed("q")
	defer func() {
		if caught := recover() != nil; caught != invariants.Enabled {
			t.Errorf("caught is %v, want %v", caught, invariants.Enabled)
		}
		vh.QueueRules(q) // a later caller is not blamed for that work
	}()
	vh.LockQueues()
	q.Schedule()
	vh.UnlockQuiet()
}
