package load

import (
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/benchmarks/internal/compose"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// MQTT has no queue types; mqtt_test.go covers its numbers of consumers.
func TestAHealthyBrokerGetsNoFault(t *testing.T) {
	t.Parallel()
	address, streamHost := startStreamServer(t, smallSegment)
	content, err := compose.New(compose.Spec{Headers: []string{"n={{.N}}", "f=1.5", "b=true"}, Body: `{{.N}}{{range random 0 50}}x{{end}}`})
	if err != nil {
		t.Fatal(err)
	}
	for protocol, over := range map[string]func(*Workload){
		"amqp": func(*Workload) {}, "amqp1": func(w *Workload) { w.AMQP1 = true }, "amqp010": func(w *Workload) { w.AMQP010 = true }, "stream": (*Workload).OverStreams,
	} {
		for _, kind := range []string{"classic", "quorum", "stream"} {
			for variant, change := range map[string]func(*Workload){
				"plain":     func(*Workload) {},
				"backlog":   func(w *Workload) { w.Mode = ModeBacklog },
				"templates": func(w *Workload) { _ = w.UseContent(content) }, // New has tried them
			} {
				for _, consumers := range []int{1, 3} {
					m := ride(t, address)
					w := &m.Workload
					w.Name, w.Reconnect, w.Messages, w.Producers, w.Consumers = fmt.Sprint(protocol, "/", kind, "/", variant, "/", consumers), false, 200, 2, consumers
					w.Arguments, m.StreamHost = amqp.Table{"x-queue-type": kind}, streamHost
					over(w)
					change(w)
					if protocol == "stream" && kind != "stream" || kind == "stream" && variant == "backlog" && (w.AMQP1 || w.AMQP010) {
						continue // the protocol cannot do that
					}
					w.Isolate()
					t.Run(w.Name, func(t *testing.T) {
						want := uint64(200)
						if kind == "stream" {
							want *= uint64(consumers)
						}
						if r, err := lastResult(t, m); err != nil || r.Trouble() != "none" || r.Delivered != want {
							t.Errorf("%d delivered, want %d", r.Delivered, want)
						}
					})
				}
			}
		}
	}
}
