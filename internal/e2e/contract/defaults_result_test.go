package contract

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/lane"
)

var resultCases = []defaultsCase{
	{name: "a target that drops its oldest", inCell: resultSparesTheTarget},
	{name: "another broker that drops its oldest", alone: resultSparesAnotherBroker},
	{name: "messages that a move leaves behind", alone: resultNamesLeftovers},
	{name: "a full disk under stdout", alone: resultNeedsItsOutput},
	{name: "a part of a listing", alone: resultRefusesAPartialListing},
}

func sendOrders(c *brokertest.Client, queue string, count int) {
	for n := range count {
		c.SendConfirmed("", queue, brokertest.Persistent(fmt.Sprint("order-", n)))
	}
}

func resultSparesTheTarget(c *cell) {
	c.Declare("orders", brokertest.QueueSpec{Durable: true})
	c.Declare("short", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-max-length": 3}})
	c.SendConfirmed("", "short", brokertest.Persistent("own"))
	sendOrders(c.Client, "orders", 10)
	if output := c.must("queue move orders short --dry-run --json"); c.number(output, "moved") != 2 {
		c.t.Errorf("dry run: %s", output)
	}
	for _, line := range []string{"queue move orders short", "log import --lines --to-queue short " + writeFile(c.t, c.t.TempDir(), "lines", "imported\n")} {
		if output, err := c.do(line); err == nil {
			c.t.Errorf("%s succeeds: %s", line, output)
		}
	}
	c.WantReady("orders", 8)
	c.NewConsumer("short", brokertest.ConsumerSpec{}).WantBodies("own", "order-0", "order-1")
}

func resultSparesAnotherBroker(t *testing.T) {
	from, source := protocolStart(t, nil)
	to, target := protocolStart(t, amqp.Table{"x-max-length-bytes": 21})
	sendOrders(source, "orders", 10)
	if code, output := scopeRun(t, "", "move orders --force --from-url "+from.URL+" --to-url "+to.URL); code != 1 {
		t.Errorf("exit code %d: %s", code, output)
	}
	source.WantReady("orders", 7)
	target.NewConsumer("orders", brokertest.ConsumerSpec{}).WantBodies("order-0", "order-1", "order-2")
}

func resultNamesLeftovers(t *testing.T) {
	from, source := protocolStart(t, nil)
	to, _ := protocolStart(t, nil)
	file := writeFile(t, t.TempDir(), "definitions.json", `{"queues": [{"name": "orders", "vhost": "/", "durable": true}]}`)
	move := "move --definitions " + file + " --from-url " + from.URL + " --to-url " + to.URL
	sendOrders(source, "orders", 3)
	if code, output := scopeRun(t, "", move); code != 0 {
		t.Fatal(output)
	}
	sendOrders(source, "orders", 1)
	source.NewConsumer("orders", brokertest.ConsumerSpec{}).Next()
	source.Declare("newer", brokertest.QueueSpec{Durable: true})
	sendOrders(source, "newer", 2)
	source.Must(source.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "direct"}))
	source.SendConfirmed("later", "k", amqp.Publishing{Headers: amqp.Table{"x-delay": 3600000}})
	code, output := scopeRun(t, "", move)
	for _, want := range []string{"1 message unacked", "'newer' (2)", "'later' (1)"} {
		if code != 1 || !strings.Contains(output, want) {
			t.Errorf("exit code %d, and no %q: %s", code, want, output)
		}
	}
}

func resultNeedsItsOutput(t *testing.T) {
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		lane.Unsupported(t, "this system has no /dev/full")
	}
	defer full.Close()
	b, c := protocolStart(t, nil)
	sendOrders(c, "orders", 10)
	for _, line := range []string{"queue get orders -n 10 --remove", "queue get orders --remove --json", "queue ls", "status", "rabbitmqctl list_queues"} {
		cmd := exec.CommandContext(t.Context(), brokertest.Binary(t), strings.Fields(line)...)
		if cmd.Env, cmd.Stdout = []string{"MILLRACE_DATA=" + b.Dir}, full; cmd.Run() == nil {
			t.Errorf("%s succeeds without its output", line)
		}
	}
	c.WantReady("orders", 10)
}

func resultRefusesAPartialListing(t *testing.T) {
	b, c := protocolStart(t, nil)
	sendOrders(c, "orders", 30)
	listing := writeFile(t, t.TempDir(), "listing.jsonl", b.Operate(t, "log", "queue", "orders", "--json"))
	if code, output := scopeRun(t, "", "log import "+listing+" --url "+b.URL); code != 1 || !strings.Contains(output, "10 of the queue's 30") {
		t.Errorf("exit code %d: %s", code, output)
	}
	c.WantReady("orders", 30)
}
