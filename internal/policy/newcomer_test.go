package policy_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// Some versions of RabbitMQ, and programs written for them, say undefined or nothing where a queue has no type.
func TestTypesAreCalledAsRabbitMQCallsThem(t *testing.T) { // QUEUE-08, QUEUE-18
	q := policy.Queue{VHost: "/", Name: "q", Durable: true, DefaultType: policy.Quorum}
	for name, want := range map[string]policy.Type{
		"undefined": policy.Classic, "": policy.Classic, "classic": policy.Classic, "rabbit_classic_queue": policy.Classic,
		"quorum": policy.Quorum, "rabbit_quorum_queue": policy.Quorum,
	} {
		args := amqp.Table{"x-queue-type": name}
		got, err := policy.ParseQueue(q, args)
		if err != nil || got.Type != want {
			t.Errorf("%q: got %v, %v, want %v", name, got.Type, err, want)
		}
		if err := policy.Equivalent(want, args, q, amqp.Table{"x-queue-type": want.String()}); err != nil {
			t.Errorf("%q is not %v: %v", name, want, err)
		}
		if err := policy.Equivalent(want, amqp.Table{"x-queue-type": want.String()}, q, args); err != nil {
			t.Errorf("%v is not %q: %v", want, name, err)
		}
	}
}

func TestKeysOfPlugInsAndOfNewVersionsAreAccepted(t *testing.T) {
	for name, definition := range map[string]amqp.Table{
		"sharding": {"shards-per-node": int64(2), "routing-key": "1234"},
		"places":   {"member-placement-tag": "ssd"},
	} {
		if err := (policy.Policy{Definition: definition}).Validate(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	retry := policy.Policy{Operator: true, Definition: amqp.Table{
		"delayed-retry-type": "all", "delayed-retry-min": int64(10), "delayed-retry-max": int64(20), "member-placement-tag": "ssd",
	}}
	if err := retry.Validate(); err != nil {
		t.Errorf("operator policy: %v", err)
	}
	if err := (policy.Policy{Definition: amqp.Table{"shards-per-node": int64(-1)}}).Validate(); err == nil {
		t.Error("a negative number of shards is accepted")
	}
}
