package shoveltest_test

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server"
)

func TestEveryAckModeSetsALargeMessageAside(t *testing.T) {
	t.Parallel()
	near, far := newSite(t, server.Config{}), newSite(t, server.Config{MaxMessageSize: 1000})
	fits, large := strings.Repeat("a", 1000), strings.Repeat("b", 1001)
	eachWay(func(q string, between func(_, _, _, _ string) object) {
		t.Log(q)
		far.fill(q)
		near.fill(q, fits, large, "after")
		near.setShovel("guest", between("amqp://", q, far.uri("guest"), q))
		far.take(q, fits, "after")
		near.take("set-aside.s", large)
	})
}

func TestSettingAsideNeedsNoPermissionAndGivesNone(t *testing.T) {
	t.Parallel()
	near, far := newSite(t, server.Config{MaxMessageSize: 10}), newSite(t, server.Config{})
	near.addUser("maker", "policymaker")
	near.API().Call(t, "PUT", "/api/permissions/%2F/maker", object{"configure": "^$", "write": "^amq.fanout$", "read": "^$"}, nil)
	near.fill("to")
	near.Bind("to", "", "amq.fanout", nil)
	far.fill("from")
	far.SendConfirmed("", "from", amqp.Publishing{Body: []byte("transient and large"), Expiration: "600000", Headers: amqp.Table{"own": "header"}})
	far.fill("from", "after")
	far.addUser("maker", "")
	near.setShovel("maker", object{"src-uri": far.uri("maker"), "dest-queue": nil, "dest-exchange": "amq.fanout"})
	near.take("to", "after")
	near.awaitForwarded(1)
	near.WantReady("to", 0)

	near = near.restart()
	owner := (&brokertest.Broker{URL: near.uri("maker")}).Connect(t)
	if _, _, err := owner.Get("set-aside.s", false); err == nil {
		t.Error("the owner has read the queue without a permission")
	}
	near.API().Call(t, "POST", "/api/queues/%2F/set-aside.s/messages/retry", object{}, nil)
	if got := near.WantBodies("to", "transient and large")[0].Headers; len(got) != 2 || got["own"] != "header" || got["x-original-expiration"] != "600000" {
		t.Errorf("headers after the retry: %v", got)
	}
}

func TestAFullSetAsideQueueKeepsTheMessageAtItsSource(t *testing.T) {
	t.Parallel()
	near, far := newSite(t, server.Config{MaxMessageSize: 5}), newSite(t, server.Config{})
	near.API().Call(t, "PUT", "/api/policies/%2F/short", object{"pattern": "^set-aside", "definition": object{"max-length": 1}}, nil)
	far.fill("from", "large 1", "large 2", "after")
	near.setShovel("guest", object{"src-uri": far.uri("guest")})
	near.awaitCause(`queue "set-aside.s": it is full`)
	near.take("set-aside.s", "large 1", "large 2")
	near.take("to", "after")
}

func TestSettingAsideKeepsToTheStorageLimit(t *testing.T) {
	t.Parallel()
	near, far := newSite(t, server.Config{MaxMessageSize: 5}), newSite(t, server.Config{})
	near.fill("other", "12345")
	near.API().Call(t, "PUT", "/api/vhost-limits/%2F/max-stored-bytes", object{"value": 4}, nil)
	far.fill("from", "too large")
	near.setShovel("guest", object{"src-uri": far.uri("guest")})
	near.awaitCause("has reached max-stored-bytes")
}

func TestAFullQueueCausesNoRepeatsInItsNeighbour(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	s.API().Call(t, "PUT", "/api/policies/%2F/short", object{"pattern": "^full", "definition": object{"max-length": 1, "overflow": "reject-publish"}}, nil)
	s.fill("full", "old")
	s.fill("roomy")
	s.Bind("full", "", "amq.fanout", nil)
	s.Bind("roomy", "", "amq.fanout", nil)
	s.fill("from", "1", "2")
	s.setShovel("guest", object{"dest-protocol": "amqp10", "dest-queue": nil, "dest-address": "/exchanges/amq.fanout"})
	s.awaitCause("rejected")
	s.take("full", "old", "1", "2")
	s.take("roomy", "1", "2")
}
