package broker_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/state"
)

func TestUpgradeGivesNoSubscriptionADeliveryLimit(t *testing.T) {
	t.Parallel()
	const file = `{"queues":[{"vhost":"/","name":"jms.durable::s","durable":true}],
		"policies":[{"vhost":"/","name":"p","pattern":"","definition":{"delivery-limit":3}}]}`
	f := coretest.Open(t)
	limited := func() bool {
		q := f.Host().QueueNamed("jms.durable::s")
		f.Host().LockQueues()
		defer f.Host().UnlockQuiet()
		return q.Rules().DeliveryLimit == 3
	}
	old := policy.Policy{Name: "p", ApplyTo: policy.ApplyToAll, Definition: amqp.Table{"delivery-limit": int64(3)}} // as the first releases stored it
	f.Succeeds(f.Host().CommitOnly(&state.Change{Op: schema.PutPolicy, Policy: old}))
	f.Restart()
	f.Define(file, nil)
	coretest.Want(t, "limited after the upgrade", limited(), false)
	f.SetPolicy(f.Host().Policies(false)[0])
	f.Restart()
	f.Define(file, nil)
	coretest.Want(t, "limited after the policy was set again", limited(), true)
}
