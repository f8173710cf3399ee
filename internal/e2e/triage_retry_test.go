package e2e_test

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestTeamRetriesItsOwnLettersAfterTheirOriginalsAreGone(t *testing.T) {
	in := newIncident(t)
	in.send("dead", amqp.Table{"x-death": []any{amqp.Table{"queue": "a", "reason": "rejected"}}}, "forged")
	original := in.run("log explain "+in.run("queue messages dead", `record (\d+)`), `it was message (\d+)`)
	in.Kill()
	in.run("log compact", "")
	in.run("log explain "+original, "no longer in the log|not in the log")
	in.Broker = brokertest.Start(t, in.Dir, incidentFlags...)
	in.c = in.Connect(t)
	as := in.user("team", "management")
	in.run("rabbitmqctl set_permissions team ^$ ^(a|dead)$ ^(a|dead)$", "")
	in.run("queue retry dead"+as, `amq.default.*\(1 of them\).*queue 'b'.*4 messages would be retried.*1 message would be left.*4 messages would be left`)
	in.run("queue retry dead --yes"+as, "4 messages retried.*1 message left in place.*4 messages left in place")
	in.c.WantBodies("a", "a0", "a1", "a2", "a3")
}

func TestRetryTakesALimitARateAndATimeRange(t *testing.T) {
	in := newIncident(t)
	in.run("queue retry dead --until 1h --yes", "^0 messages retried")
	in.run("queue retry dead --since 2999-01-01 --yes", "^0 messages retried")
	in.run("queue delete a", "") // its letters stay, and must not use up the limit
	apply := in.run("queue retry dead --since 1h --limit 3 --rate 10", `3 messages would be retried.*To apply: millrace ([^\n]*--since \d{4}-[^\n]*)`)
	began := time.Now()
	undo := in.run(apply, "^3 messages retried"+undoRecord)
	if took := time.Since(began); took < 200*time.Millisecond {
		t.Errorf("3 messages at 10 a second took %v", took)
	}
	in.c.WantReady("b", 3)
	in.run("undo --yes "+undo, "3 messages restored")
}

func TestErrorsOfFrameworksReturnOnlyToTheQueueThatFailed(t *testing.T) {
	in := newIncident(t)
	in.declare("errors", nil)
	check(t, in.c.ExchangeDeclare("b", "fanout", true, false, false, false, nil))
	in.c.Bind("a", "", "b", nil)
	in.c.Bind("b", "", "b", nil)
	in.c.Bind("a", "order.*", "amq.topic", nil)
	in.c.Bind("b", "order.paid", "amq.topic", nil)
	for _, key := range []string{"order.created", "order.paid"} {
		in.send("errors", amqp.Table{"x-original-exchange": "amq.topic", "x-original-routingKey": key, "x-exception-message": "timeout"}, key)
	}
	in.send("errors", amqp.Table{"MT-Fault-InputAddress": "rabbitmq://localhost/b?bind=true", "MT-Fault-ExceptionType": "MtError"}, "mt")
	in.send("errors", amqp.Table{"NServiceBus.FailedQ": "a", "NServiceBus.ExceptionInfo.ExceptionType": "NsbError"}, "nsb")
	in.run("queue groups errors", `b +MtError +1 .*a +NsbError +1 .*a +timeout +1 .*exchange amq.topic, key order.paid +timeout +1 `)
	in.run(in.run("queue retry errors", "choose one of a, b.*3 messages would be retried"+applyCommand), "^3 messages retried")
	in.run("queue retry errors --to b --yes", "^1 message retried")
	for _, d := range []amqp.Delivery{in.c.WantBodies("a", "order.created", "nsb")[0], in.c.WantBodies("b", "mt", "order.paid")[1]} {
		if d.Exchange != "amq.topic" || d.RoutingKey != string(d.Body) {
			t.Errorf("%s came from exchange %q with key %q", d.Body, d.Exchange, d.RoutingKey)
		}
	}

	in.send("errors", amqp.Table{"x-original-exchange": "", "x-original-routingKey": "order.paid", "x-death": []any{amqp.Table{"queue": "b"}}}, "again")
	in.run("queue retry errors --yes", "^1 message retried")
	in.c.WantBodies("b", "again")
}

func TestEditIsShownWithItsEditor(t *testing.T) {
	in := newIncident(t)
	in.user("tenant", "management")
	for _, as := range []string{"", in.user("ops", "management")} {
		record := in.run("queue messages dead", `record (\d+)`)
		in.run("queue retry dead --yes --record "+record+" --body-file "+writeTestFile(t, "body", "fixed")+as, "retried with edited body")
	}
	in.killAndLoseIndex()
	in.run("audit", "to a; edited: body.*ops.*to a; edited: body")
	check(t, in.c.Fetch("a").Reject(false))
	in.c.WantReady("dead", 7)
	in.run("log explain "+in.run("queue messages dead --text fixed", `record (\d+)`), `bytes\nEdited by user \S*operator\S*: a retry changed the body`)
	explain := "log explain " + in.run("queue messages a", `record (\d+)`)
	in.run(explain, `bytes\nEdited by user ops[^\n]*\n\n`)
	in.run(explain+in.as("tenant"), `bytes\nEdited: `)
}

func TestAttentionLeadsFromAFillingDeadLetterQueueToItsSource(t *testing.T) {
	in := newIncident(t)
	brokertest.Eventually(t, "a finding", func() bool {
		for range 100 {
			in.c.Send("", "b", "order")
			check(t, in.c.Fetch("b").Reject(false))
		}
		return in.run("attention", "no.consumer|$") != ""
	})
	in.run("attention", `from\s+queue\s+"b"\s+\(rejected\).*millrace\s+queue\s+groups\s+dead`)
}
