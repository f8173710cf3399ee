package past_test

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestLossByAPolicyCanBeUndoneAfterAFlood(t *testing.T) {
	afterFloods(t, func(c *coretest.Client, pass func() *coretest.Client) {
		c.SendAged(c.Durable("q"), 2*time.Hour, coretest.Persistent, "acked", "a", "b")
		c.GiveBack("q", queue.Acked)
		c.Send("q", "c")
		c = pass()
		c.F.Policy("^q$", amqp.Table{"max-length": int64(1)})
		c.AwaitReady("q", 1)
		c = pass()
		c.F.DropPolicy("^q$", false)
		coretest.Want(c.F, "partial", c.UndoLast("q", past.Overflow).Partial, false)
		coretest.Want(c.F, "messages", pass().Empty("q"), "a b c")
		coretest.Want(c.F, "messages after their acks", pass().Ready("q"), 0)
	})
}

func TestDryRunOfAPolicyNamesOnlyTheQueuesThatLose(t *testing.T) {
	c := coretest.WithHistory(t)
	c.Send(c.Durable("long"), "a", "b", "c", "d")
	c.Send(c.Durable("short"), "a")
	last := c.F.Broker.Log().Last()
	change, err := c.VHost().PolicyChange(policy.Policy{Name: "cap", Pattern: ".*", Definition: amqp.Table{"max-length": int64(1)}}, false)
	c.F.Succeeds(err)
	losses := c.VHost().PredictPolicies(change)
	if len(losses) != 1 || losses[0].Queue.Name != "long" || losses[0].Dropped != 3 {
		t.Errorf("losses %+v", losses)
	}
	coretest.Want(t, "last record", c.F.Broker.Log().Last(), last)
	coretest.Want(t, "messages", c.Ready("long"), 4)
}

func TestMessagesOfADeletedHostOutlastAFlood(t *testing.T) {
	afterFloods(t, func(c *coretest.Client, pass func() *coretest.Client) {
		f, all := c.F, access.Permission{User: "guest", VHost: "shop", Configure: ".*", Write: ".*", Read: ".*"}
		f.Succeeds(f.Broker.ChangeAccess(coretest.PutHost("shop"), access.SetPermission{Permission: all}))
		shop := f.ClientOf(f.User("guest", "guest"), "shop")
		shop.Send(shop.Durable("orders"), "acked")
		shop.Empty("orders")
		shop.SendConfirmed("orders", "a", "b")
		shop.Disconnect()
		pass()
		f.Succeeds(f.Broker.ChangeAccessBy(access.Author{User: "guest"}, access.DeleteVHost{Name: "shop"}))
		pass()
		bodies := f.Tool("log", "cat", "--data", f.Config.Data, "--vhost", "shop", "--queue", "orders", "--kind", "publish", "-o", "raw", "--separator", ",")
		if !strings.Contains(bodies, "a,b") || strings.Contains(bodies, "acked") {
			f.Errorf("the log has %q", bodies)
		}
		if trail := f.Tool("audit", "--data", f.Config.Data); !strings.Contains(trail, "2 messages") {
			f.Errorf("the audit trail has no count:\n%s", trail)
		}
	})
}

func TestExplainSaysThatOtherQueuesMayHaveGotAKeptMessage(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, withPins)
	c := f.Client()
	f.Policy("^billing$", amqp.Table{"history-time": "7d"})
	c.DurableBound("amq.fanout", "billing", "")
	c.DurableBound("amq.fanout", "shipping", "")
	flood(f)
	c.SendNow("amq.fanout", "", amqp.Properties{DeliveryMode: amqp.Persistent, MessageID: "o-1"}, "order")
	c.Empty("billing")
	c.Empty("shipping")
	flood(f)
	if text := f.Tool("log", "explain", "--data", f.Config.Data, "--message-id", "o-1"); !strings.Contains(text, "other queues may have got it too") {
		t.Error(text)
	}
}
