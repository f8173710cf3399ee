package policy_test

import (
	"reflect"
	"testing"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

func TestReaderReusesOnlyEqualSettings(t *testing.T) {
	type declaration struct {
		policy.Queue
		args amqp.Table
	}
	quorum := amqp.Table{"x-queue-type": "quorum"}
	all := []declaration{
		{policy.Queue{Name: "a"}, nil},
		{policy.Queue{Name: "jms.durable:a"}, nil},
		{policy.Queue{Name: "b"}, amqp.Table{"x-max-length": int64(1), "other": []any{"x"}}},
		{policy.Queue{Name: "c"}, amqp.Table{"x-max-length": int64(2), "other": []any{"x"}}},
		{policy.Queue{Name: "d", Durable: true}, quorum},
		{policy.Queue{Name: "e"}, quorum},
	}
	for _, first := range all {
		for _, next := range all {
			var r policy.Reader
			r.Read(first.Queue, first.args)
			if got, want := *r.Read(next.Queue, next.args), policy.ParseStored(next.Queue, next.args); !reflect.DeepEqual(got, want) {
				t.Errorf("%s after %s: %+v, want %+v", next.Name, first.Name, got, want)
			}
		}
	}
}

func TestReaderReusesOnlyEqualEffectiveSettings(t *testing.T) {
	var policies policy.Set
	var r policy.Reader
	for limit := range int64(3) {
		if _, err := policies.Put(policy.Policy{Name: "p", Pattern: "^a", Definition: amqp.Table{"max-length": limit}}); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"a1", "a2", "b", "a3"} {
			q := policy.Queue{Name: name}
			want, _ := policies.EffectiveQueue(name, policy.ParseStored(q, nil))
			if got := *r.Effective(&policies, q, nil); !reflect.DeepEqual(got, want) || (got.MaxLength == limit) != (name != "b") {
				t.Errorf("%s with a limit of %d: %+v, want %+v", name, limit, got, want)
			}
		}
	}
}
