package e2e_test

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/schema"
)

func TestOnlyCommittedMessagesAreFoundAndReplayed(t *testing.T) {
	t.Parallel()
	b, api := startManaged(t)
	brokertest.UseHeader(t, b.Dir, "x-transaction-id")
	c := b.Connect(t)
	c.ConfirmMode()
	c.Declare("orders", brokertest.QueueSpec{Durable: true})
	c.Declare("again", brokertest.QueueSpec{Durable: true})
	c.Declare("commit", brokertest.QueueSpec{Durable: true})
	in := func(id, body string) amqp.Publishing {
		return amqp.Publishing{Headers: amqp.Table{"x-transaction-id": id}, MessageId: id, Body: []byte(body), DeliveryMode: amqp.Persistent}
	}
	for _, id := range []string{"open", "dropped", "paid"} {
		c.SendConfirmed("", "orders", in(id, "order "+id))
	}
	c.SendConfirmed("amq.transaction", "rollback", in("dropped", ""))
	c.SendConfirmed("amq.transaction", "commit", in("paid", ""))
	c.SendConfirmed("amq.transaction", "commit", in("paid", ""))
	c.SendMessage("", "orders", in("quick", "order quick")) // may share a batch with its commit
	c.SendConfirmed("amq.transaction", "commit", in("quick", ""))

	admin := apitest.Guest.At(api)
	if found := admin.Must(t, "GET", "/api/search?text=order", nil); strings.Count(found, `"kind":"publish"`) != 2 {
		t.Errorf("the search found\n%s", found)
	}
	admin.Must(t, "POST", "/api/replay/%2F", `{"select":{"since":"1h"},"to_queue":"again"}`)
	c.WantBodies("again", "order paid", "order quick")
	for _, id := range []string{"paid", "quick"} {
		if story := admin.Must(t, "GET", "/api/log/explain?message-id="+id, nil); !strings.Contains(story, `"step":"commit"`) || !strings.Contains(story, `"successor"`) {
			t.Errorf("%s is explained as\n%s", id, story)
		}
	}

	// A client's message that has the bytes of an operator's decision is still a message.
	lookalike := schema.BranchRecord{Kind: schema.BranchCommitted, ID: schema.XID(1, "g", ""), First: 1, Operator: "nobody"}
	c.SendConfirmed("", "commit", brokertest.Persistent(string(lookalike.AppendTo(nil))))
	if audit := brokertest.Run(t, "audit", "--data", b.Dir); audit.Code != 0 || strings.Contains(audit.Stdout, "transaction.") {
		t.Errorf("no operator has decided, but the audit is %+v", audit)
	}
}
