package broker_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestUpgradeGivesNoSubscriptionADeliveryLimit(t *testing.T) {
	t.Parallel()
	const file = `{"queues":[{"vhost":"/","name":"jms.durable::s","durable":true}],
		"policies":[{"vhost":"/","name":"p","pattern":"","definition":{"delivery-limit":3}}]}`
	cluster := &grouptest.Cluster{Outdated: true}
	f := coretest.OpenWith(t, broker.Config{Cluster: cluster})
	limited := func() bool {
		q := f.Host().QueueNamed("jms.durable::s")
		f.Host().LockQueues()
		defer f.Host().UnlockQuiet()
		return q.Rules().DeliveryLimit == 3
	}
	f.Define(file, nil)
	coretest.Want(t, "limited beside an older node", limited(), false)
	coretest.WantError(t, f.Host().SetPolicy(policy.Policy{Name: "new", Definition: amqp.Table{"jms-destination": true}}), refusal.Precondition,
		"jms-destination needs the cluster's feature level 5; upgrade and start all nodes")
	f.Stop()
	cluster.Upgrade()
	f.Start()
	f.Define(file, nil)
	coretest.Want(t, "limited after the upgrade", limited(), false)
	f.SetPolicy(f.Host().Policies(false)[0])
	f.Restart()
	f.Define(file, nil)
	coretest.Want(t, "limited after the policy was set again", limited(), true)
}

func TestImportWarnsIfItCannotIgnoreTheTransactionID(t *testing.T) {
	t.Parallel()
	var log brokertest.LockedBuffer
	f := coretest.OpenWith(t, broker.Config{Cluster: &grouptest.Cluster{Outdated: true}, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	f.Define(`{"rabbit_version":"3.8.0","vhosts":[{"name":"rabbit"}]}`, nil)
	coretest.Want(t, "warnings", strings.Count(log.String(), "x-transaction-id"), 1)
}
