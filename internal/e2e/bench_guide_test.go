package e2e_test

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
)

// rehearseWithRabbitMQ makes the guides use RabbitMQ, where the quick size has a second Millrace.
var rehearseWithRabbitMQ = !testsize.IsQuick()

func TestGuideRehearsesProduction(t *testing.T) {
	t.Parallel()
	m, other, next := newReaderMachine(t), newReaderMachine(t), guideExamples(t, "rehearse.md")
	address := m.reserve("mq-1:5672", "mq-2:5672")
	m.serve("millrace serve --default-user ann --default-pass secret --listen " + address)
	product, source, sourceAPI := "Millrace", "", ""
	if rehearseWithRabbitMQ {
		r := brokertest.StartRabbitMQ(t, brokertest.NeedsRabbitMQ(t))
		m.swap("localhost:5672", r.Nodes[0].AMQP, "http://localhost:15672", r.API, "--duration 5s", "--duration 1s")
		product, source, sourceAPI = "RabbitMQ 4", r.Nodes[0].AMQP, r.API
	} else {
		management := m.reserve("localhost:15672")
		source, sourceAPI = m.reserve("localhost:5672"), "http://"+management
		other.serve("millrace serve --segment-size 16MiB --listen " + source + " --http " + management)
		m.swap("--duration 5s", "--duration 50ms --rate 64000")
	}
	m.swap("rabbit:5672", source, "http://rabbit:15672", sourceAPI)
	recordByFederation(m, next, "amqp://ann:secret@"+source+"/shop")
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

// recordByFederation plays a production broker with JSON orders, some of which reach two queues, while the reader records them.
func recordByFederation(m *readerMachine, next func() string, url string) {
	t := m.t
	for _, put := range [][2]string{
		{"vhosts/shop", "{}"},
		{"users/ann", `{"password":"secret","tags":"administrator"}`},
		{"permissions/shop/ann", `{"configure":".*","write":".*","read":".*"}`},
	} {
		m.run(fmt.Sprintf("curl -fsS -u guest:guest -X PUT -H 'Content-Type: application/json' http://rabbit:15672/api/%s -d '%s'", put[0], put[1]), "")
	}
	conn, err := amqp.Dial(url)
	check(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	check(t, err)
	check(t, ch.ExchangeDeclare("orders", "topic", true, false, false, false, nil))
	for queue, key := range map[string]string{"orders": "order.#", "billing": "order.paid"} {
		_, err := ch.QueueDeclare(queue, true, false, false, false, nil)
		check(t, err)
		check(t, ch.QueueBind(queue, key, "orders", false, nil))
	}
	m.run(next(), "")
	m.await(`curl -fsS -u ann:secret http://rabbit:15672/api/exchanges/shop/orders/bindings/source | jq length`, "4") // with those of the link
	check(t, ch.Confirm(false))
	for i := range 200 {
		order := brokertest.Persistent(fmt.Sprintf(`{"order": %d, "note": "%900s"}`, i, "fragile"))
		order.ContentType, order.Headers = "application/json", amqp.Table{"customer": int32(i % 7)}
		confirm, err := ch.PublishWithDeferredConfirm("orders", []string{"order.new", "order.paid"}[i%2], false, false, order)
		check(t, err)
		confirm.Wait()
	}
	m.await("millrace queue messages billing --json -n 200 | wc -l", "100")
	m.run(next(), "")
	if q, err := ch.QueueDeclarePassive("orders", true, false, false, false, nil); err != nil || q.Messages != 200 {
		t.Errorf("production has %d of its 200 orders: %v", q.Messages, err)
	}
}
