package admin_test

import (
	"context"
	"fmt"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
)

// BenchmarkManyQueues is what requests cost that look at all queues, and how much memory they leave behind.
func BenchmarkManyQueues(b *testing.B) {
	sizes := []int{100, 10_000, 100_000}
	if testing.Short() {
		sizes = sizes[:1]
	}
	for _, n := range sizes {
		f := newFixture(b)
		var text strings.Builder
		for i := range n {
			fmt.Fprintf(&text, `,{"name":"q%d","vhost":"/","durable":true,"auto_delete":false,"arguments":{}}`, i)
		}
		f.want(http.StatusNoContent, "POST", "/api/definitions", `{"queues":[`+text.String()[1:]+`]}`)
		for _, path := range []string{"/api/overview", "/api/queues?page=1", "/api/queues?page=1&sort=messages&sort_reverse=true", "/api/queues/%2F/q1", "/api/attention"} {
			b.Run(fmt.Sprintf("queues=%d%s", n, strings.NewReplacer("/api", "", "%2F", "_").Replace(path)), func(b *testing.B) {
				for b.Loop() {
					f.want(http.StatusOK, "GET", path, "")
				}
				b.ReportMetric(float64(b.Elapsed().Microseconds())/1000/float64(b.N), "ms/request")
				var m runtime.MemStats
				runtime.GC()
				runtime.ReadMemStats(&m)
				b.ReportMetric(float64(m.HeapAlloc)/float64(n), "heap-B/queue")
			})
		}
	}
}

// BenchmarkPolicyPlan plans a policy that displaces another on all queues, and drops a message from each. A publisher runs meanwhile.
func BenchmarkPolicyPlan(b *testing.B) {
	queues := 100_000
	if testing.Short() {
		queues = 100
	}
	f := newFixture(b)
	var declared, bound strings.Builder
	for i := range queues {
		fmt.Fprintf(&declared, `,{"name":"q%d","vhost":"/","durable":true,"auto_delete":false,"arguments":{"x-queue-type":"classic"}}`, i)
		fmt.Fprintf(&bound, `,{"source":"amq.fanout","vhost":"/","destination":"q%d","destination_type":"queue","routing_key":""}`, i)
	}
	f.want(http.StatusNoContent, "POST", "/api/definitions", `{"queues":[`+declared.String()[1:]+`]}`)
	f.want(http.StatusNoContent, "POST", "/api/definitions", `{"bindings":[`+bound.String()[1:]+`]}`)
	for range 2 {
		f.want(http.StatusOK, "POST", "/api/exchanges/%2F/amq.fanout/publish", `{"routing_key":"","payload":"x","payload_encoding":"string","properties":{}}`)
	}
	f.want(http.StatusCreated, "PUT", "/api/policies/%2F/old", `{"pattern":"^q","definition":{"message-ttl":86400000}}`)
	for name, plan := range map[string]func(){
		"idle": func() {
			time.Sleep(200 * time.Millisecond) // pause: the publisher's times without a plan
		},
		"plan": func() {
			p := f.stageOf(http.StatusOK, api.PlanPrefix, "PUT", "/api/policies/%2F/cap", `{"pattern":"^q[0-9]+$","definition":{"max-length":1}}`).Plan
			if p.Totals.Lost != queues {
				b.Errorf("%d messages lost", p.Totals.Lost)
			}
		},
	} {
		b.Run(name, func(b *testing.B) {
			var confirms []time.Duration
			var publisher sync.WaitGroup
			ctx, stop := context.WithCancel(b.Context())
			f.fillQueueIn("%2F", "busy", 0)
			publisher.Go(func() {
				for tick := time.Tick(time.Millisecond); ctx.Err() == nil || confirms == nil; <-tick { // pause: a steady publisher
					start := time.Now()
					f.want(http.StatusOK, "POST", "/api/exchanges/%2F/amq.default/publish",
						`{"routing_key":"busy","payload":"x","payload_encoding":"string","properties":{"delivery_mode":2}}`)
					confirms = append(confirms, time.Since(start))
				}
			})
			for b.Loop() {
				plan()
			}
			stop()
			publisher.Wait()
			slices.Sort(confirms)
			b.ReportMetric(float64(confirms[len(confirms)/2].Microseconds()), "p50-µs/confirm")
			b.ReportMetric(float64(confirms[len(confirms)*99/100].Microseconds()), "p99-µs/confirm")
		})
	}
}
