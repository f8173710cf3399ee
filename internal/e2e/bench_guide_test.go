package e2e_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

var rehearseWithRabbitMQ = flag.Bool("rehearse.rabbitmq", false, "follow docs/rehearse.md with RabbitMQ 4 instead of a second Millrace")

func TestGuideRehearsesProduction(t *testing.T) {
	t.Parallel()
	m, other, next := newReaderMachine(t), newReaderMachine(t), guideExamples(t, "rehearse.md")
	address := m.reserve("mq-1:5672", "mq-2:5672")
	m.serve("millrace serve --default-user ann --default-pass secret --listen " + address)
	recordShopOrders(t, "amqp://ann:secret@"+address)
	product := "Millrace"
	if *rehearseWithRabbitMQ {
		r := brokertest.StartRabbitMQ(t, needsRabbitMQ4(t))
		m.swap("localhost:5672", r.Nodes[0].AMQP, "http://localhost:15672", r.API, "--duration 5s", "--duration 1s")
		product = "RabbitMQ 4"
	} else {
		other.serve("millrace serve --segment-size 16MiB --listen " + m.reserve("localhost:5672") + " --http " + m.reserve("localhost:15672"))
		m.swap("--duration 5s", "--duration 50ms --rate 64000")
	}
	m.env = []string{"MILLRACE_SEGMENT_SIZE=16MiB"}
	m.run(next(), "rabbitmq is "+product)
	m.run(`grep -cE '^\| (millrace|rabbitmq) \| [0-9,]+ \| [0-9.,]+× ' limits/report.md`, "2")
	m.run("cat limits/latency.svg", "bound: 100 ms")

	var report struct {
		RecordedRate float64 `json:"recorded_rate"`
		Limits       []struct {
			Rate, Speed float64
			Complete    bool
		}
	}
	text, err := os.ReadFile(filepath.Join(m.dir, "limits", "results.json"))
	check(t, err)
	check(t, json.Unmarshal(text, &report))
	t.Logf("%+v", report)
	for i := range 2 {
		if l := report.Limits[i]; !l.Complete || l.Rate == 0 || math.Abs(l.Speed*report.RecordedRate-l.Rate) > 1 {
			t.Errorf("broker %d has no limit, or its speed does not match its rate", i)
		}
	}

	m.swap("--duration 1m", "--duration 100ms")
	m.run(next(), "none")
}

// recordShopOrders publishes JSON orders with keys and headers, some of which reach two queues.
func recordShopOrders(t *testing.T, url string) {
	conn, err := amqp.Dial(url)
	check(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	check(t, err)
	check(t, ch.ExchangeDeclare("shop", "topic", true, false, false, false, nil))
	for queue, key := range map[string]string{"orders": "order.#", "billing": "order.paid"} {
		_, err := ch.QueueDeclare(queue, true, false, false, false, nil)
		check(t, err)
		check(t, ch.QueueBind(queue, key, "shop", false, nil))
	}
	check(t, ch.Confirm(false))
	for i := range 200 {
		order := brokertest.Persistent(fmt.Sprintf(`{"order": %d, "note": "%900s"}`, i, "fragile"))
		order.ContentType, order.Headers = "application/json", amqp.Table{"customer": int32(i % 7)}
		confirm, err := ch.PublishWithDeferredConfirm("shop", []string{"order.new", "order.paid"}[i%2], false, false, order)
		check(t, err)
		confirm.Wait()
	}
}
