package broker_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
)

func TestUpgradeGivesNoSubscriptionADeliveryLimit(t *testing.T) {
	t.Parallel()
	const file = `{"queues":[{"vhost":"/","name":"jms.durable::s","durable":true}],
		"policies":[{"vhost":"/","name":"p","pattern":"","definition":{"delivery-limit":3}}]}`
	cluster := &grouptest.Cluster{Outdated: true}
	f := openWith(t, broker.Config{Cluster: cluster})
	limited := func() bool {
		q := f.host().QueueNamed("jms.durable::s")
		f.host().LockQueues()
		defer f.host().UnlockQuiet()
		return q.Rules().DeliveryLimit == 3
	}
	f.define(file, nil)
	want(t, "limited beside an older node", limited(), false)
	wantError(t, f.host().SetPolicy(policy.Policy{Name: "new", Definition: amqp.Table{"jms-destination": true}}), refusal.Precondition,
		"jms-destination needs the cluster's feature level 5; upgrade and start all nodes")
	f.stop()
	cluster.Upgrade()
	f.start()
	f.define(file, nil)
	want(t, "limited after the upgrade", limited(), false)
	f.setPolicy(f.host().Policies(false)[0])
	f.restart()
	f.define(file, nil)
	want(t, "limited after the policy was set again", limited(), true)
}

func TestImportWarnsIfItCannotIgnoreTheTransactionID(t *testing.T) {
	t.Parallel()
	var log brokertest.LockedBuffer
	f := openWith(t, broker.Config{Cluster: &grouptest.Cluster{Outdated: true}, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	f.define(`{"rabbit_version":"3.8.0","vhosts":[{"name":"rabbit"}]}`, nil)
	want(t, "warnings", strings.Count(log.String(), "x-transaction-id"), 1)
}
