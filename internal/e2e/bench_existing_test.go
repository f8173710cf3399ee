package e2e_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestGuideLoadsAnExistingSystem(t *testing.T) {
	t.Parallel()
	needsPika(t)
	m, next := newReaderMachine(t), guideExamples(t, "load-test.md")
	var api string
	if rehearseWithRabbitMQ {
		r := brokertest.StartRabbitMQ(t, brokertest.NeedsRabbitMQ(t))
		api = r.API
		m.swap("localhost:5672", r.Nodes[0].AMQP, "http://localhost:15672", api)
	} else {
		management := m.reserve("localhost:15672")
		api = "http://" + management
		m.serve("millrace serve --segment-size 16MiB --listen " + m.reserve("localhost:5672") + " --http " + management)
	}
	m.swap("python3", "exec "+debianPython, "--duration 3s", "--duration 500ms")
	m.run(next(), "")
	definitions := func() string {
		var d struct{ Exchanges, Queues, Bindings, Policies json.RawMessage }
		apitest.Guest.Call(t, http.MethodGet, api+"/api/definitions", nil, &d)
		return string(d.Exchanges) + string(d.Queues) + string(d.Bindings) + string(d.Policies)
	}
	before := definitions()
	brokertest.StartProcess(t, m.command(next()))

	m.run(next(), "peak backlog")
	m.run("cat burst/timeline.svg", "burst")
	var burst struct{ Results []load.Result }
	text, err := os.ReadFile(filepath.Join(m.dir, "burst", "results.json"))
	check(t, err)
	check(t, json.Unmarshal(text, &burst))
	r := burst.Results[0]
	// The worker takes at most 500 a second, and rejects 125 of the 2,500 on average.
	if s := r.Schedule[1]; r.Published != 2500 || r.PeakBacklog < 500 || s.CatchUp == 0 || s.Behind || r.Return.Own < 60 || r.Return.Own > 200 || r.Failed() {
		t.Errorf("burst %+v, return %+v, published %d, peak %d", s, r.Return, r.Published, r.PeakBacklog)
	}

	m.run(next(), "")
	m.run(next(), "none")
	if after := definitions(); after != before {
		t.Errorf("the definitions were\n%s\nand are now\n%s", before, after)
	}
}

func TestBenchOnAnExistingTopologyWithOneSide(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, t.TempDir())
	c := b.Connect(t)
	c.Declare("orders", brokertest.QueueSpec{Durable: true})
	for args, want := range map[string]string{
		"--to-exchange shop":                            "exchange shop",
		"--from-queue billing":                          "queue billing",
		"--to-exchange amq.topic --watch-queue billing": "queue billing",
		"--to-exchange amq.topic --routing-key typo":    "routed no message",
	} {
		if got := brokertest.Run(t, strings.Fields("bench --messages 1 --url "+b.URL+" "+args)...); got.Code != 1 || !strings.Contains(got.Stderr, want) {
			t.Errorf("%s: %+v", args, got)
		}
	}
	for _, protocol := range []string{"amqp", "amqp1", "amqp010"} {
		over := []string{"--url", b.URL, "--protocol", protocol}
		benchJSON(t, append(over, "--to-exchange", "", "--routing-key", "orders", "--messages", "4", "--window", "2", "--body-template", "n{{.N}}", "--header", "n={{.N}}")...)
		if n := benchJSON(t, append(over, "--from-queue", "orders", "--messages", "2", "--yes")...).Results[0].Delivered; n != 2 {
			t.Errorf("%s: %d delivered", protocol, n)
		}
		brokertest.Eventually(t, "the others are requeued", func() bool {
			q, err := c.QueueDeclarePassive("orders", true, false, false, false, nil)
			return err == nil && q.Messages == 2
		})
		if got := c.WantBodies("orders", "n2", "n3")[1].Headers["n"]; got != int64(3) {
			t.Errorf("%s: header %#v", protocol, got)
		}
	}
}

func TestBenchTakesOnlyTheMessagesThatItReports(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, t.TempDir())
	c := b.Connect(t)
	for i, flags := range []string{
		"--duration 100ms --consumer-time 20ms", "--duration 100ms --consumer-rate 50", "--messages 3 --requeue 50%", "--messages 5 --reject 40% --consumers 2",
		"--duration 100ms --consumer-time 20ms --protocol amqp1", "--duration 100ms --consumer-time 20ms --protocol amqp010",
	} {
		const all = 900 // fewer than the prefetch count
		queue := fmt.Sprint("q", i)
		benchJSON(t, "--url", b.URL, "--publish-only", "--queue-name", queue, "--messages", fmt.Sprint(all), "--size", "16", "--window", "100")
		taken := int(benchJSON(t, strings.Fields("--yes --url "+b.URL+" --from-queue "+queue+" "+flags)...).Results[0].Delivered)
		if taken == all {
			t.Errorf("%s took all messages", flags)
		}
		brokertest.Eventually(t, flags+" leaves the others", func() bool {
			q, err := c.QueueDeclarePassive(queue, true, false, false, false, nil)
			return err == nil && q.Messages == all-taken
		})
	}
}
